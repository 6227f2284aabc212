// Waits for the promises in an array that a callback has returned, and refuses work that it cannot wait for.
// Invariant: every promise that is found has settled before the job ends, even if another one has rejected.
'use strict';
const { isPromise } = require('#host').util.types;

/** An iterator helper, such as the result of `set.values().map(..)`, is a built-in generator. */
const GENERATORS = ['Generator', 'AsyncGenerator', 'Iterator Helper'];
const GENERATOR =
  'the callback returned a generator, which would run without the lease: consume it inside the callback';
const OBSERVABLE =
  'the callback returned an Observable, whose work may be unfinished: ' +
  'return lastValueFrom(observable, { defaultValue: undefined })';
const THENABLE =
  'the callback returned an array with a query or another thenable, which may or may not have run: ' +
  'await it inside the callback, and do not return it';

/**
 * Recognizes RxJS's Observable by the methods that its class defines itself, because a bundler may rename the class.
 * Subclasses such as Subject only inherit them.
 *
 * @param {object | null} prototype
 */
const isObservable = (prototype) =>
  prototype !== null && ['lift', 'pipe', 'subscribe'].every((method) => Object.hasOwn(prototype, method));

/**
 * Waits for the promises in a result, such as that of `items.map(async ..)`, and then throws the first error. It never
 * calls another thenable, because a query builder would execute its query again.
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
    } else if (isPromise(value)) {
      const visited = Promise.resolve(value).then(visit);
      pending.push(visited.catch((error) => errors.push(error)));
    } else if (typeof value.then === 'function') errors.push(new TypeError(THENABLE));
    else if (GENERATORS.includes(value[Symbol.toStringTag])) errors.push(new TypeError(GENERATOR));
    else if (isObservable(Object.getPrototypeOf(value))) errors.push(new TypeError(OBSERVABLE));
  };
  visit(result);
  for (const promise of pending) await promise; // The list grows if a promise resolves to more of them.
  if (errors.length > 0) throw errors[0];
}

/**
 * @param {unknown} result The callback's return value, after it has been awaited.
 * @returns {Promise<void> | undefined} Undefined if the result cannot contain work.
 */
const settle = (result) => (typeof result === 'object' && result !== null ? settleParts(result) : undefined);

exports.settle = settle;
