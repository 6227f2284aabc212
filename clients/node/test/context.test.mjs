// Which request's trace gets the library's statements and events, with the context manager of OpenTelemetry.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ROOT_CONTEXT, context, createContextKey } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import pg from 'pg';

import { Lost } from 'pg-lease';
import { lose } from 'pg-lease/testing';

import { breakLease, database, db, open, renewed, sql, until } from './server.mjs';

context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
const REQUEST = createContextKey('request');
const currentRequest = () => context.active().getValue(REQUEST);

/** Handles a request, which is finished when the promise settles. */
function handle(handler) {
  const request = { isFinished: false };
  return context.with(ROOT_CONTEXT.setValue(REQUEST, request), handler).finally(() => (request.isFinished = true));
}

/** Returns a Leases object and its spans. Like the instrumentation of pg, it reads the context in query(). */
function openTraced(t, settings) {
  const spans = [];
  const trace = (text) => spans.push({ text, request: currentRequest(), isLate: currentRequest()?.isFinished });
  class Client extends pg.Client {
    query(statement, ...rest) {
      trace(statement.text);
      return super.query(statement, ...rest);
    }
  }
  const onEvent = ({ kind }) => trace(`event ${kind}`);
  return [open(t, () => new Client({ database, ...settings }), { onEvent })[0], spans];
}

/** Returns the different requests that have a span with this text. */
const requestsOf = (spans, pattern) => [
  ...new Set(spans.filter(({ text }) => pattern.test(text)).map(({ request }) => request)),
];
const lateSpans = (spans) => spans.filter(({ isLate }) => isLate).map(({ text }) => text);

test("renewals and events belong to no request, and a request's try and release belong to it", async (t) => {
  const [own, spans] = openTraced(t);
  const leader = await handle(() => own.acquire('traced leader', { ttl: 3000 }));
  await handle(() => own.run('traced order', () => {}));
  await renewed('traced leader');
  await handle(() => leader.release());
  assert.deepEqual(requestsOf(spans, /lease_renew\w*\(|^event/), [undefined]);
  assert.equal(requestsOf(spans, /lease_(try|release_nowait)\(\$/).filter(Boolean).length, 3);
  assert.deepEqual(lateSpans(spans), []);
});

test('a release that outlasts its request leaves the trace', async (t) => {
  const [own, spans] = openTraced(t);
  await db.query('BEGIN');
  await handle(() => own.run('traced fence', (lease) => lease.fence(db)));
  await db.query('COMMIT');
  await until("SELECT state = 'free' FROM leases WHERE name = 'traced fence'");
  assert.deepEqual(lateSpans(spans), []);
});

test('the record of a failure that outlasts its request leaves the trace', async (t) => {
  const [own, spans] = openTraced(t);
  const work = () => db.query('BEGIN; LOCK dist_lock_run').then(() => Promise.reject(new RangeError()));
  const request = handle(() => own.run('traced failure', { once: 'key', ttl: 3000 }, work));
  await assert.rejects(request, RangeError);
  await db.query('COMMIT');
  await own.end();
  assert.equal(await sql("SELECT state FROM lease_runs WHERE name = 'traced failure'"), 'failed');
  assert.deepEqual(lateSpans(spans), []);
});

test('each batch of a long queue belongs to a request that still waits', async (t) => {
  const [own, spans] = openTraced(t);
  await Promise.all(Array.from({ length: 1000 }, (_, i) => handle(() => own.run(`traced ${i}`, () => {}))));
  assert.ok(requestsOf(spans, /_each\(/).every(Boolean));
  assert.deepEqual(lateSpans(spans), []);
});

/** Resolves to what a listener on the lease's signal returns. */
const onAbort = (lease, listener) =>
  new Promise((resolve) => lease.signal.addEventListener('abort', () => resolve(listener())));

test("a listener on the lease's signal belongs to its own request, unlike the renewal that finds the loss", async (t) => {
  const [own, spans] = openTraced(t);
  async function loseInRequest(name) {
    let seen;
    const run = own.run(name, { ttl: 3000 }, async (lease) => {
      [seen] = await Promise.all([onAbort(lease, currentRequest), breakLease(name)]);
    });
    await assert.rejects(run, Lost);
    assert.equal(seen, currentRequest());
  }
  await Promise.all(['traced loss', 'other traced loss'].map((name) => handle(() => loseInRequest(name))));
  assert.deepEqual(requestsOf(spans, /lease_renew\w*\(|^event/), [undefined]);
});

test("close() in a listener on the lease's signal waits for the callback", async (t) => {
  const [own] = open(t, { database });
  const steps = [];
  let closed;
  const run = own.run('closed by listener', async (lease) => {
    closed = onAbort(lease, () => own.close()).then(() => steps.push('closed'));
    lose(own, lease.name);
    await sql('SELECT pg_sleep(0.2)');
    steps.push('stopped');
  });
  await assert.rejects(run, Lost);
  await closed;
  assert.deepEqual(steps, ['stopped', 'closed']);
});
