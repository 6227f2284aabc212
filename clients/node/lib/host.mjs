// The variant of host.js for bundlers, which package.json selects through the "module" condition.
export { default as asyncHooks } from 'node:async_hooks';
export { default as crypto } from 'node:crypto';
export { default as events } from 'node:events';
export { default as os } from 'node:os';
export { default as perfHooks } from 'node:perf_hooks';
export { default as timers } from 'node:timers';
export { default as util } from 'node:util';
// For 'pg' itself, Next.js would load the ES module of pg asynchronously, which the library's require() cannot await.
// @ts-expect-error: @types/pg does not know this path
export { default as pg } from 'pg/lib/index.js';
