/** `dure start` restarts itself once with a V8 flag (`src/main/bin.mjs`): it must keep its environment and never loop. */

import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { run } from '../support/process.ts';

const bin = fileURLToPath(new URL('../../src/main/bin.mjs', import.meta.url));

/** Node.js flags that report each restart, end a loop, and pass `environment` (JavaScript) to the real `execve`. */
function withExecve(environment: string): string[] {
  const program = `
    import { writeSync } from 'node:fs';
    const { execve } = process;
    process.execve = (path, argv, given) => {
      if (argv.includes('--title=restarted')) process.exit(99);
      writeSync(1, 'restart');
      execve(path, [path, '--title=restarted', ...argv.slice(1)], ${environment});
    };`;
  return ['--import', `data:text/javascript,${encodeURIComponent(program)}`];
}

describe('the restart of dure start', { skip: process.platform === 'win32' }, () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-bin-'));
  after(() => rmSync(directory, { recursive: true, maxRetries: 3 }));

  /** Starts with one mistake in a flag and one in a variable, so that it ends at once and shows what it received. */
  async function restartsOnce(node: readonly string[]): Promise<string> {
    const env = { NODE_OPTIONS: '', DURE_REPLICAS: 'many' };
    const { code, stdout, stderr } = await run([...node, bin, 'start', '--partitions', '3'], {
      env,
      cwd: directory,
    });
    assert.deepEqual({ code, stdout }, { code: 2, stdout: 'restart' }, stderr);
    assert.match(stderr, /--partitions/);
    return stderr;
  }

  it('keeps the environment', async () => {
    assert.match(await restartsOnce([process.execPath, ...withExecve('given')]), /DURE_REPLICAS/);
  });

  it('happens only once even if the environment is lost', async () => {
    await restartsOnce([process.execPath, ...withExecve('{}')]);
  });
});

describe('the compile cache', { skip: process.platform !== 'linux' }, () => {
  const home = mkdtempSync(join(tmpdir(), 'dure-home-'));
  after(() => rmSync(home, { recursive: true, maxRetries: 3 }));
  const versionAt = (path: string) =>
    run(['env', '-i', `HOME=${path}`, process.execPath, bin, '--version'], { cwd: home });

  it('is kept in the home directory', async () => {
    assert.equal((await versionAt(home)).code, 0);
    assert.equal(readdirSync(join(home, '.cache', 'dure')).length, 1);
  });

  it('is omitted where no directory can be created', async () => {
    assert.equal((await versionAt('/proc')).code, 0);
  });
});
