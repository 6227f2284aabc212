// Imports everything that the library needs from Node.js and pg. Bundlers use host.mjs instead, because an ES module
// has no require(). The timers come from node:timers, because an application's tests may replace the global ones.
'use strict';
exports.asyncHooks = require('node:async_hooks');
exports.crypto = require('node:crypto');
exports.events = require('node:events');
exports.os = require('node:os');
exports.perfHooks = require('node:perf_hooks');
exports.timers = require('node:timers');
exports.util = require('node:util');
exports.pg = require('pg');
