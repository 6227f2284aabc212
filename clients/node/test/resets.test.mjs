// How the library ends a connection whose statement gets no response.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { test } from 'node:test';
import { TLSSocket } from 'node:tls';

import { database, open, state } from './server.mjs';

const CANCEL_REQUEST_LENGTH = 16;
const REQUEST = 'req -x509 -newkey ed25519 -nodes -subj /CN=localhost -keyout - -out -';
const pem = execFileSync('openssl', REQUEST.split(' '), { stdio: 'pipe' });

/**
 * Starts a relay to the server that swallows the first statement with this text. Returns the settings for it, and a
 * promise of whether that statement's connection was 'reset' or 'closed'.
 */
async function startRelay(t, text, isTls) {
  const { promise: ending, resolve } = Promise.withResolvers();
  let hasSwallowed = false;
  const forward = (near) => {
    const far = connect(process.env.PGPORT, process.env.PGHOST).on('error', () => {});
    far.pipe(near);
    near.on('error', () => {}).on('close', () => far.destroy());
    near.on('data', function pass(data) {
      if (hasSwallowed || !data.includes(text)) return far.write(data);
      hasSwallowed = true;
      near.off('data', pass);
      near.on('error', ({ code }) => code === 'ECONNRESET' && resolve('reset')).on('end', () => resolve('closed'));
    });
  };
  const startTls = (near) =>
    near.once('data', (request) => {
      if (request.length === CANCEL_REQUEST_LENGTH) return near.end();
      near.write('S', () => forward(new TLSSocket(near, { isServer: true, key: pem, cert: pem })));
    });
  const relay = createServer(isTls ? startTls : forward).listen(0, '127.0.0.1');
  t.after(() => relay.close());
  await once(relay, 'listening');
  const settings = { database, host: '127.0.0.1', port: relay.address().port };
  return [{ ...settings, ssl: isTls && { rejectUnauthorized: false } }, ending];
}

test('only a connection with an unanswered acquisition is reset', { concurrency: true }, async (t) => {
  const cases = [
    ['an attempt', '.lease_try(', false, 'reset'],
    ['an attempt over TLS', '.lease_try(', true, 'reset'],
    ['a check of a run', '.lease_run_check(', false, 'closed'],
  ];
  const check = ([name, text, isTls, expected]) =>
    t.test(name, async (t) => {
      const [settings, ending] = await startRelay(t, text, isTls);
      const [own] = open(t, settings);
      assert.equal(await own.run(name, { ttl: 2000, once: 'key' }, () => {}), true);
      assert.equal(await ending, expected);
      assert.equal(await state(name), 'free, released');
    });
  await Promise.all(cases.map(check));
});
