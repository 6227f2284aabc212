// The package's entry point. It is CommonJS, so that import and require() return the same classes, even in Jest.
'use strict';
const { Lost, NotAcquired } = require('./errors.js');
const { Leases } = require('./leases.js');

exports.Leases = Leases;
exports.Lost = Lost;
exports.NotAcquired = NotAcquired;
