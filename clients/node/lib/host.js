// All that the library takes from Node.js and pg. Bundlers use host.mjs instead, because an ES module has no require().
// The timers are not the globals, which a test may replace by fake ones.
'use strict';
exports.asyncHooks = require('node:async_hooks');
exports.crypto = require('node:crypto');
exports.events = require('node:events');
exports.os = require('node:os');
exports.perfHooks = require('node:perf_hooks');
exports.timers = require('node:timers');
exports.util = require('node:util');
exports.pg = require('pg');
