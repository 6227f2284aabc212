// A counting semaphore for async tasks.
// Invariant: urgent tasks get their slots first, and otherwise tasks get them in order of arrival.
'use strict';
const { sleep } = require('./clock.js');

/** @typedef {Set<(hasSlot: boolean) => void>} Queue */

class Slots {
  #free;
  /** @type {Queue} */
  #urgent = new Set();
  /** @type {Queue} */
  #ordinary = new Set();

  /** @param {number} count */
  constructor(count) {
    this.#free = count;
  }

  get hasFree() {
    return this.#free > 0;
  }

  /** Takes a slot if one is free. */
  tryAcquire() {
    return this.hasFree && this.#free-- > 0;
  }

  /**
   * Waits in the queue after tryAcquire() has failed. Returns whether the task got a slot.
   *
   * @param {number} until
   * @param {import('./clock.js').Stop} [stop]
   */
  async wait(until, stop, isUrgent = false) {
    const queue = isUrgent ? this.#urgent : this.#ordinary;
    let hasSlot = false;
    let wake = () => {};
    /** @param {boolean} isGranted */
    const notify = (isGranted) => {
      queue.delete(notify);
      hasSlot = isGranted;
      wake();
    };
    queue.add(notify);
    await sleep(until, stop, (end) => (wake = end));
    queue.delete(notify);
    return hasSlot;
  }

  release() {
    const [next] = this.#urgent.size > 0 ? this.#urgent : this.#ordinary;
    if (next) next(true);
    else this.#free++;
  }

  /** Wakes all waiting tasks without giving them a slot. */
  wakeAll() {
    for (const notify of [...this.#urgent, ...this.#ordinary]) notify(false);
  }
}

exports.Slots = Slots;
