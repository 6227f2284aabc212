// Rejects a call that is bound to fail if its cleanup takes too long. The cleanup continues in the background.
// Invariant: a call never rejects while its callback is running, and no callback starts after the call has rejected.
'use strict';
const { Alarm, now } = require('./clock.js');

class EarlyRejection {
  /** Whether the call was rejected before its cleanup had finished. */
  hasHappened = false;
  /** @type {(error: unknown) => void} */
  #reject = () => {};
  /** @type {Alarm | undefined} */
  #alarm;

  /**
   * Returns the promise for the caller.
   *
   * @template T
   * @param {Promise<T>} call The whole call, including its cleanup.
   * @returns {Promise<T>}
   */
  race(call) {
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      call.then(resolve, reject);
    });
  }

  /**
   * Rejects the call after the timeout, unless a rejection is already scheduled.
   *
   * @param {unknown} error
   * @param {number} timeout
   */
  schedule(error, timeout) {
    if (this.#alarm) return;
    this.#alarm = new Alarm(() => {
      this.hasHappened = true;
      this.#reject(error);
    });
    this.#alarm.set(now() + timeout);
  }

  cancel() {
    this.#alarm?.clear();
    this.#alarm = undefined;
  }
}

exports.EarlyRejection = EarlyRejection;
