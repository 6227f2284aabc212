// Rejects a call whose outcome is already known, if its cleanup takes too long. The cleanup continues in the background.
// Invariant: the caller never leaves while its work runs, and no work starts after it has left.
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
   * @param {Promise<T>} call including its cleanup
   * @returns {Promise<T>}
   */
  race(call) {
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      call.then(resolve, reject);
    });
  }

  /**
   * Does nothing if a rejection is already scheduled.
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
