// Keeps background work out of the async context of requests, and therefore out of their traces.
// Invariant: a task that starts here, and everything it awaits, runs in the context in which the library was loaded.
'use strict';
const { AsyncResource } = require('#host').asyncHooks;

const background = new AsyncResource('pg-lease');

/**
 * @template T
 * @param {() => T} task
 */
const inBackground = (task) => background.runInAsyncScope(task);

exports.inBackground = inBackground;
