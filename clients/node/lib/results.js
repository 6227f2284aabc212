// Waits for the work that a callback has returned, and rejects work that has not started.
// Invariant: every promise that is found has settled before the job ends, even if another one has rejected.
'use strict';
const { isMap, isPromise, isSet } = require('#host').util.types;

const LAZY_ITERATORS = ['Generator', 'AsyncGenerator', 'Iterator Helper'];
const LAZY_ITERATOR =
  'the callback returned a generator, which would run without the lease: consume it inside the callback';
const OBSERVABLE =
  'the callback returned an Observable, which does nothing without a subscriber: ' +
  'return lastValueFrom(observable, { defaultValue: undefined })';

/**
 * Recognizes the protocol that RxJS and similar libraries share. A Redis client, for example, has only subscribe().
 *
 * @param {any} value
 */
const isObservable = (value) =>
  ('@@observable' in value || /** @type {any} */ (Symbol).observable in value) && typeof value.subscribe === 'function';

/**
 * Does not compare with Object.prototype, because Jest runs its tests in another realm.
 *
 * @param {object} value
 */
const isPlainObject = (value) => Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null;

/**
 * Returns the parts of a result that may be work. An object is often mere data, so its getters are not called, and its
 * properties count only if they are real promises or arrays: awaiting a query builder would execute it.
 *
 * @param {object} result
 * @returns {Iterable<unknown>}
 */
function partsOf(result) {
  if (isSet(result) || isMap(result)) return result.values();
  if (!isPlainObject(result) || isObservable(result)) return [result];
  const values = Object.values(Object.getOwnPropertyDescriptors(result)).map(({ value }) => value);
  return values.filter((value) => isPromise(value) || Array.isArray(value));
}

/**
 * Waits for the promises in a result, such as that of `items.map(async ..)`, and then throws the first error. Below the
 * result itself, it searches only arrays, because other objects can lead to all of the application's state.
 *
 * @param {object} result
 */
async function settleParts(result) {
  /** @type {Promise<unknown>[]} */
  const pending = [];
  /** @type {unknown[]} */
  const errors = [];
  const seen = new Set();
  /** @param {any} value */
  const visit = (value) => {
    if (typeof value !== 'object' || value === null || seen.has(value)) return;
    if (Array.isArray(value)) {
      seen.add(value);
      value.forEach(visit);
    } else if (typeof value.then === 'function') {
      const visited = Promise.resolve(value).then(visit);
      pending.push(visited.catch((error) => errors.push(error)));
    } else if (LAZY_ITERATORS.includes(value[Symbol.toStringTag])) errors.push(new TypeError(LAZY_ITERATOR));
    else if (isObservable(value)) errors.push(new TypeError(OBSERVABLE));
  };
  for (const part of partsOf(result)) visit(part);
  for (const promise of pending) await promise; // The list grows if a promise resolves to more of them.
  if (errors.length > 0) throw errors[0];
}

/**
 * @param {unknown} result The callback's return value, after it has been awaited.
 * @returns {Promise<void> | undefined} Undefined if the result cannot contain work.
 */
const settle = (result) => (typeof result === 'object' && result !== null ? settleParts(result) : undefined);

exports.settle = settle;
