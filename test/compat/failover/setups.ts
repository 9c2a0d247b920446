/**
 * Turns the setups of docs/coding/connecting.md into running programs. The code under a setup's heading replaces the line
 * `SETUP` of a driver in this folder. Only its addresses are changed.
 */

import assert from 'node:assert/strict';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { textOf } from '../../support/guide.ts';
import { run, TestProcess } from '../../support/process.ts';
import { CLIENT_ENV, type Client, PHP, reference } from '../../support/tools.ts';

export const MANUAL: string = textOf('docs/coding/connecting.md');

interface Setup {
  readonly driver: string;
  /** The number of concurrent calls: 1 for a client that has neither a pool nor a pipeline. */
  readonly callers: number;
  readonly needs?: Client;
  /** Returns the command line that runs the program in `file`. */
  readonly command: (file: string) => readonly string[] | Promise<readonly string[]>;
}

async function compileGo(file: string): Promise<string[]> {
  const cwd = join(file, '..');
  // Outside module mode, Go resolves an import that ends in a major version only for a module inside GOPATH.
  writeFileSync(join(cwd, 'go.mod'), 'module driver\n');
  const env = { ...CLIENT_ENV, GOPATH: `${join(cwd, '../..')}:${CLIENT_ENV.GOPATH}` };
  const { code, stderr } = await run([reference('go'), 'build', '-o', 'driver'], { cwd, env });
  assert.equal(code, 0, stderr);
  return [join(cwd, 'driver')];
}

function withNodeModules(file: string): string[] {
  symlinkSync(
    fileURLToPath(new URL('../../../node_modules', import.meta.url)),
    join(file, '../node_modules'),
  );
  return [process.execPath, file];
}

const javaScript: Setup = { driver: 'driver.mjs', callers: 4, command: withNodeModules };
const go: Setup = { driver: 'driver.go', callers: 4, needs: 'go-redis', command: compileGo };

/** By their headings in the manual. */
export const SETUPS: Readonly<Record<string, Setup>> = {
  ioredis: javaScript,
  'node-redis': javaScript,
  'redis-py': { driver: 'driver.py', callers: 4, needs: 'redis-py', command: (file) => ['python3', file] },
  'go-redis': go,
  'go-redis-sentinel': go,
  Jedis: {
    driver: 'Driver.java',
    callers: 4,
    needs: 'Jedis',
    // The optimising compiler would take CPU time from the nodes.
    command: (file) => ['java', '-XX:TieredStopAtLevel=1', file],
  },
  'redis-rb': { driver: 'driver.rb', callers: 1, needs: 'redis-rb', command: (file) => ['ruby', file] },
  phpredis: { driver: 'phpredis.php', callers: 1, needs: 'phpredis', command: (file) => [...PHP, file] },
  Predis: { driver: 'predis.php', callers: 1, needs: 'Predis', command: (file) => [...PHP, file] },
  HAProxy: { ...javaScript, needs: 'HAProxy' },
};

export interface Ports {
  /** The Redis port of the first node. The other nodes follow it. */
  readonly firstNode: number;
  readonly proxy: number;
}

export function withAddresses(code: string, { firstNode, proxy }: Ports): string {
  const node = /dure(\d)(\W+(?:port\W+)?)6371( check port 8371)?/g;
  return code.replace(new RegExp(`${node.source}|\\b6379\\b`, 'g'), (_, number, separator, check) => {
    if (number === undefined) return String(proxy);
    const port = firstNode + Number(number) - 1;
    return `127.0.0.1${separator}${port}${check ? ` check port ${port + 2000}` : ''}`;
  });
}

/** Starts the processes of a setup, with their files under `directory`. The last process is the driver. */
export async function startSetup(name: string, ports: Ports, directory: string): Promise<TestProcess[]> {
  const section = MANUAL.split(/^#+ /m).find((text) => text.startsWith(`${name}\n`)) ?? '';
  const blocks = [...section.matchAll(/^```\w+\n(.*?)^```$/gms)].map(([, code]) =>
    withAddresses(code!, ports),
  );
  assert.equal(blocks.length, name === 'HAProxy' ? 2 : 1, `the code blocks of ${name}`);
  assert.doesNotMatch(blocks.join(''), /dure\d/, `an address of ${name} was not replaced`);

  const { driver, command } = SETUPS[name]!;
  const cwd = join(directory, 'src', name);
  mkdirSync(cwd, { recursive: true });
  const file = join(cwd, driver);
  writeFileSync(
    file,
    textOf(`test/compat/failover/${driver}`).replace(/^.* SETUP$/m, () => blocks.at(-1)!),
  );
  const commands = [await command(file)];
  if (name === 'HAProxy') {
    writeFileSync(join(cwd, 'haproxy.cfg'), blocks[0]!);
    commands.unshift(['haproxy', '-db', '-f', 'haproxy.cfg']);
  }
  return commands.map((argv) => new TestProcess(argv, { cwd, env: CLIENT_ENV }));
}
