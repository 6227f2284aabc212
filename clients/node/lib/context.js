// Keeps background work out of the async context of requests, which holds their traces, for example.
// Invariant: a task that is started here, and all that it awaits, has the context in which the library was loaded.
'use strict';
const { AsyncResource } = require('#host').asyncHooks;

const background = new AsyncResource('pg-lease');

/**
 * @template T
 * @param {() => T} task
 */
const inBackground = (task) => background.runInAsyncScope(task);

exports.inBackground = inBackground;
