// A waiter's place in the server's queue, which sets the pace of its polls. See "Places" in doc/internals/waiting.md.
// Invariant: a longer pause is a multiple of every shorter one, so the polls of a process are due together.
'use strict';
const { nextMultipleOf, now } = require('./clock.js');
const { MAX_POLL_PAUSE, MIN_POLL_PAUSE, POLL_AGE_DIVISOR, POLL_INTERVAL } = require('./timeouts.js');

class Place {
  #position = 1;
  #movedAt = now();

  /** @param {string | null | undefined} reported A poll's position, which is 0 or NULL if no place could be kept. */
  notePosition(reported) {
    const position = Number(reported) || 1;
    if (position !== this.#position) this.#movedAt = now();
    this.#position = position;
  }

  /** Returns when to poll again, which is sooner near the front of the queue, and while the queue moves. */
  nextPoll() {
    const age = now() - this.#movedAt;
    const wanted = this.#position * Math.min(Math.max(age / POLL_AGE_DIVISOR, MIN_POLL_PAUSE), POLL_INTERVAL);
    let step = MAX_POLL_PAUSE;
    while (step > wanted && step / 2 >= MIN_POLL_PAUSE) step /= 2;
    return nextMultipleOf(step);
  }
}

exports.Place = Place;
