// Rejects a call that is bound to fail if its cleanup takes too long. The cleanup continues in the background.
// Invariant: a call never rejects while its callback is running, and no callback starts after the call has rejected.
'use strict';
const { Alarm, now } = require('./clock.js');
const { hasRunOptions } = require('./runs.js');

class EarlyRejection {
  /** Whether the call was rejected before its cleanup had finished. */
  hasHappened = false;
  /** @type {((error: unknown) => void) | undefined} Rejects the caller's promise, if that is possible. */
  reject;
  /** @type {Alarm | undefined} */
  #alarm;

  /**
   * Rejects the call after the timeout, unless a rejection is already scheduled.
   *
   * @param {unknown} error
   * @param {number} timeout
   */
  schedule(error, timeout) {
    if (this.#alarm || !this.reject) return;
    this.#alarm = new Alarm(() => {
      this.hasHappened = true;
      this.reject?.(error);
    });
    this.#alarm.set(now() + timeout);
  }

  cancel() {
    this.#alarm?.clear();
    this.#alarm = undefined;
  }
}

/**
 * Starts a call, and returns the promise for its caller. Only a signal or a failed run leads to an early rejection.
 * Other calls return their own promise, because a second one would cost a tenth of their CPU time.
 *
 * @template T
 * @param {any} options The caller's options, which `start` has not validated yet.
 * @param {(rejection: EarlyRejection) => Promise<T>} start Performs the whole call, including its cleanup.
 * @returns {Promise<T>}
 */
function withEarlyRejection(options, start) {
  const rejection = new EarlyRejection();
  if (!options?.signal && !hasRunOptions(options ?? {})) return start(rejection);
  return new Promise((resolve, reject) => {
    rejection.reject = reject;
    start(rejection).then(resolve, reject);
  });
}

exports.EarlyRejection = EarlyRejection;
exports.withEarlyRejection = withEarlyRejection;
