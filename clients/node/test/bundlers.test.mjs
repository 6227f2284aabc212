// Programs that esbuild or Next.js has bundled.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { buildSync } from 'esbuild';

import { state } from './server.mjs';

const library = fileURLToPath(new URL('..', import.meta.url));

const ESBUILD_MODES = {
  'an ES module': { format: 'esm', external: ['pg'] },
  CommonJS: { format: 'cjs', external: ['pg'] },
  'CommonJS with pg inside': { format: 'cjs' },
};

for (const [mode, options] of Object.entries(ESBUILD_MODES))
  test(`esbuild, ${mode}: the bundle releases a lease at the end of "await using"`, async () => {
    const contents = `import { Leases, Lost } from 'pg-lease';
      import { lose } from 'pg-lease/testing';
      const leases = new Leases({ log() {} });
      async function main() {
        await using lease = await leases.acquire('${mode}');
        lose(leases, lease.name);
        lease.check();
      }
      main().catch((error) => console.log(error instanceof Lost));`;
    const stdin = { contents, resolveDir: library };
    const built = buildSync({ stdin, bundle: true, platform: 'node', target: 'node26', write: false, ...options });
    const type = `--input-type=${options.format === 'esm' ? 'module' : 'commonjs'}`;
    const input = built.outputFiles[0].text;
    assert.equal(execFileSync(process.execPath, [type], { cwd: library, input, encoding: 'utf8' }), 'true\n');
    assert.equal(await state(mode), 'free, released');
  });

const ROUTE = `import pg from 'pg';
  import { Leases } from 'pg-lease';
  const leases = new Leases(new pg.Pool());
  export async function POST(request) {
    return Response.json(await leases.run(await request.text(), () => {}));
  }`;

/** Returns the folder of an application with one route. It lies below the library, and so finds Next.js and pg. */
function makeApplication(t) {
  const folder = mkdtempSync(`${library}.next-application-`);
  t.after(() => rmSync(folder, { recursive: true, maxRetries: 5 }));
  for (const part of ['package.json', 'lib'])
    cpSync(library + part, `${folder}/node_modules/pg-lease/${part}`, { recursive: true });
  mkdirSync(`${folder}/app`);
  writeFileSync(`${folder}/app/route.js`, ROUTE);
  writeFileSync(`${folder}/package.json`, '{}');
  return folder;
}

async function addressOf(server) {
  for await (const line of createInterface({ input: server.stdout }))
    if (line.includes('Local:')) return line.match(/http:\/\/[\d.:]+/)[0];
  assert.fail('the server has ended');
}

const NEXT_BUNDLERS = { turbopack: {}, webpack: { skip: !process.env.LONG && 'needs LONG=1' } };

for (const [bundler, condition] of Object.entries(NEXT_BUNDLERS))
  test(`Next.js, ${bundler}: a route is built, and takes a lease`, condition, async (t) => {
    const next = `${library}node_modules/next/dist/bin/next`;
    const options = {
      cwd: makeApplication(t),
      env: { ...process.env, NEXT_TELEMETRY_DISABLED: '1' },
      stdio: ['ignore', 'pipe', 'inherit'],
    };
    execFileSync(process.execPath, [next, 'build', `--${bundler}`], options);
    const server = spawn(process.execPath, [next, 'start', '--hostname=127.0.0.1', '--port=0'], options);
    const exited = once(server, 'exit');
    try {
      const response = await fetch(await addressOf(server), { method: 'POST', body: bundler });
      assert.equal(await response.text(), 'true');
      assert.equal(await state(bundler), 'free, released');
    } finally {
      server.kill('SIGKILL');
      await exited;
    }
  });
