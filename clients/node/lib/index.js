// What the package exports. It is CommonJS, so that import and require() give the same classes, also in Jest.
'use strict';
const { Lost } = require('./errors.js');
const { Leases } = require('./leases.js');

exports.Leases = Leases;
exports.Lost = Lost;
