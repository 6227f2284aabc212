// Converts the options oncePer, start, retryAfter and within to SQL intervals.
// Invariant: a string is passed on as it is, unless the server would read it differently from many people.
'use strict';
const { interval } = require('./timeouts.js');

const MINUTES = /^m(in(ute)?s?)?$/i;

/**
 * Returns what to write instead of an ambiguous interval, or undefined for any other string. The Python library has
 * the same rules.
 *
 * @param {string} text
 */
function adviceFor(text) {
  if (/\d,\d/.test(text)) return "write a decimal point instead of the comma, as in '1.5 hours'";
  if (text.startsWith('P')) return undefined; // ISO 8601 has its own rules, which the server enforces.
  const parts = [...text.matchAll(/(\.?\d[\d.:-]*)\s*([a-z]*)/gi)].map(([, number, unit]) => ({ number, unit }));
  for (const [i, { number, unit }] of parts.entries()) {
    const previousUnit = parts[i - 1]?.unit ?? '';
    if (unit === 'M' && !/^h/i.test(previousUnit) && !/^s/i.test(parts[i + 1]?.unit ?? ''))
      return `write '${number} month' or '${number} min'`;
    if (number.split(':').length === 2 && MINUTES.test(unit))
      return "write a time as '00:01:30', or with units as in '1min 30s'";
    // The server reads a bare number as seconds, which is right after minutes, or as days before a time such as 02:00.
    const isClear = parts.length === 1 || MINUTES.test(previousUnit) || parts[i + 1]?.number.includes(':');
    if (unit === '' && Number(number) > 0 && !isClear) return "give each number a unit, as in '1h 30min'";
  }
  return undefined;
}

/**
 * @param {string} option
 * @param {unknown} time
 */
function intervalOf(option, time) {
  if (typeof time === 'number' && Number.isFinite(time)) return interval(time);
  // The server would read a string of digits as seconds, not milliseconds.
  if (typeof time !== 'string' || !Number.isNaN(Number(time)))
    throw new TypeError(`${option} must be a number of milliseconds, or an interval such as '1 day'`);
  const advice = adviceFor(time);
  if (advice) throw new RangeError(`${option} '${time}' is ambiguous: ${advice}`);
  return time;
}

exports.intervalOf = intervalOf;
