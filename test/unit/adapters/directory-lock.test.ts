import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import fs, {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, describe, it } from 'node:test';
import {
  LockedError,
  lockDirectory,
  lockDirectoryWithRetry,
  lockOwner,
} from '../../../src/adapters/storage/directory-lock.ts';
import { TestProcess } from '../../support/process.ts';
import { until } from '../../support/wait.ts';

/** Only Linux reports the state of a process. */
const skip = !existsSync('/proc/self/stat');

/** Runs a program as the first process of a container. */
const unshare = ['unshare', '--map-root-user', '--pid', '--net', '--mount-proc', '--kill-child'];
const noNamespaces =
  spawnSync(unshare[0]!, [...unshare.slice(1), 'true']).status === 0 ? false : 'NO NAMESPACES (unshare)';

const contenderProgram = `
  import { LockedError, lockDirectory } from '${new URL('../../../src/adapters/storage/directory-lock.ts', import.meta.url)}';
  process.stdin.on('data', () => {
    try {
      lockDirectory(process.argv[1]);
      gc();
      console.log('locked');
    } catch (error) {
      console.log(error instanceof LockedError ? 'refused' : error.message);
    }
  });
  console.log('ready');`;
const running = new Set<TestProcess>();

/** A process that tries to lock a directory whenever `outcomes` asks, and keeps the lock. */
function contender(directory: string, prefix: readonly string[] = []): TestProcess {
  const node = [process.execPath, '--expose-gc', '--input-type=module', '--eval', contenderProgram];
  const started = new TestProcess([...prefix, ...node, directory]);
  running.add(started);
  return started;
}

/** Makes all contenders try at the same moment, and returns their outcomes. */
async function outcomes(contenders: readonly TestProcess[]): Promise<string[]> {
  const allAnswered = (): boolean => contenders.every(({ stdout }) => stdout.endsWith('\n'));
  await until(allAnswered, 'the processes are ready');
  for (const each of contenders) {
    each.stdout = '';
    each.child.stdin!.write('\n');
  }
  await until(allAnswered, 'the processes have tried');
  return contenders.map(({ stdout }) => stdout.trim());
}

async function kill(started: TestProcess): Promise<void> {
  running.delete(started);
  started.child.kill('SIGKILL');
  await started.finished(60_000);
}

describe('lockDirectory', () => {
  afterEach(() => Promise.all([...running].map(kill)));
  const root = mkdtempSync(join(tmpdir(), 'dure-lock-'));
  after(() => rmSync(root, { recursive: true }));

  it('has one holder at a time, and names it in the error', () => {
    const directory = join(root, 'deep', 'one');
    const unlock = lockDirectory(directory);
    assert.throws(
      () => lockDirectory(directory),
      (error) => error instanceof LockedError && error.message.includes(`in use by process ${process.pid}`),
    );
    unlock();
    assert.deepEqual(readdirSync(directory), ['lock.db']);
    lockDirectory(directory)();
  });

  it('is taken over from a process that has exited, and from one whose pid was reused', async () => {
    const directory = join(root, 'stale');
    const child = spawn(process.execPath, ['-e', ''], { stdio: 'ignore' });
    await new Promise((done) => child.once('exit', done));
    lockDirectory(directory)();
    writeFileSync(join(directory, 'lock'), `${child.pid} whenever\n`);
    lockDirectory(directory)();
    if (existsSync('/proc/self/stat')) {
      writeFileSync(join(directory, 'lock'), `${process.ppid} an-earlier-boot:1\n`);
      lockDirectory(directory)();
    }
    const unlock = lockDirectory(directory);
    assert.equal(readFileSync(join(directory, 'lock'), 'utf8').split(' ')[0], String(process.pid));
    unlock();
  });

  it('is taken over when the file is damaged', () => {
    const directory = join(root, 'damaged');
    lockDirectory(directory)();
    for (const text of ['nonsense', '', '\0'.repeat(50), `${process.pid}`]) {
      writeFileSync(join(directory, 'lock'), text);
      assert.equal(lockOwner(directory), undefined);
      lockDirectory(directory)();
    }
    for (const text of [
      'x',
      'nonsense'.repeat(1000),
      '\0'.repeat(4096),
      `SQLite format 3\0${'x'.repeat(5000)}`,
    ]) {
      writeFileSync(join(directory, 'lock.db'), text);
      const unlock = lockDirectory(directory);
      rmSync(join(directory, 'lock'));
      assert.throws(() => lockDirectory(directory), LockedError);
      unlock();
    }
  });

  it('is held by the kernel until kill -9, even without the pid file', async () => {
    const directory = join(root, 'killed');
    const holder = contender(directory);
    assert.deepEqual(await outcomes([holder]), ['locked']);
    rmSync(join(directory, 'lock'));
    assert.throws(() => lockDirectory(directory), /in use by another process/);
    await kill(holder);
    lockDirectory(directory)();
  });

  it('stays held after a second attempt by the same process', async () => {
    const directory = join(root, 'twice');
    const unlock = lockDirectory(directory);
    assert.throws(() => lockDirectory(directory), LockedError);
    rmSync(join(directory, 'lock'));
    assert.deepEqual(await outcomes([contender(directory)]), ['refused']);
    unlock();
  });

  it('excludes a process in other pid and network namespaces', { skip: noNamespaces }, async () => {
    const directory = join(root, 'containers');
    const first = contender(directory, unshare);
    assert.deepEqual(await outcomes([first]), ['locked']);
    assert.deepEqual(await outcomes([contender(directory, unshare)]), ['refused']);
    assert.throws(() => lockDirectory(directory), /possibly in another container/);
    await kill(first);
    (await lockDirectoryWithRetry(directory))();
  });

  it('goes to exactly one of several processes that find it stale together', async () => {
    const directory = join(root, 'race');
    const contenders = Array.from({ length: 4 }, () => contender(directory));
    while (contenders.length > 1) {
      const found = await outcomes(contenders);
      assert.equal(found.filter((outcome) => outcome === 'locked').length, 1, found.join());
      await kill(contenders.splice(found.indexOf('locked'), 1)[0]!);
    }
  });

  it('works on a path that is too long for SQLite, and under another name of the directory', async () => {
    const parent = join(root, 'long');
    const directory = join(parent, ...Array.from({ length: 4 }, () => 'd'.repeat(200)));
    const unlock = lockDirectory(directory);
    rmSync(join(directory, 'lock'));
    symlinkSync(directory, join(root, 'short'));
    assert.deepEqual(await outcomes([contender(join(root, 'short'))]), ['refused']);
    const files = readdirSync(parent, { recursive: true, withFileTypes: true }).filter((entry) =>
      entry.isFile(),
    );
    assert.deepEqual(
      files.map(({ name }) => name),
      ['lock.db'],
    );
    unlock();
    lockDirectory(directory)();
  });

  it('notices a running node of an earlier release, which has only the pid file', () => {
    const directory = join(root, 'earlier');
    const unlock = lockDirectory(directory);
    const [pid, start] = readFileSync(join(directory, 'lock'), 'utf8').split(' ');
    unlock();
    writeFileSync(join(directory, 'lock'), `${pid} ${start}\n`);
    assert.equal(lockOwner(directory), process.pid);
    assert.throws(() => lockDirectory(directory), new RegExp(`in use by process ${pid}`));
    rmSync(join(directory, 'lock'));
    lockDirectory(directory)();
  });

  it('is not kept by a reused process id where start times are unknown', (context) => {
    const { readFileSync: read } = fs;
    context.mock.method(fs, 'readFileSync', (path: string, encoding: 'utf8') => {
      if (path.startsWith('/proc/')) throw new Error('no /proc, as on macOS and Windows');
      return read(path, encoding);
    });
    syncBuiltinESMExports();
    try {
      const directory = join(root, 'no-proc');
      const unlock = lockDirectory(directory);
      const record = readFileSync(join(directory, 'lock'), 'utf8');
      assert.match(record, / unknown/);
      assert.equal(lockOwner(directory), process.pid);
      unlock();
      // A crash leaves the file, and the id now belongs to a process without the lock.
      writeFileSync(join(directory, 'lock'), record);
      assert.equal(lockOwner(directory), undefined);
      lockDirectory(directory)();
    } finally {
      context.mock.restoreAll();
      syncBuiltinESMExports();
    }
  });

  it('is not held by a zombie process', { skip }, async () => {
    const directory = join(root, 'uncollected');
    // After `exec`, the parent is a program that never reaps the child.
    const parent = spawn('sh', ['-c', 'sleep 200 & echo $!; exec sleep 200'], {
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    try {
      const [line] = await once(parent.stdout, 'data');
      const pid = Number(String(line));
      const fields = () => readFileSync(`/proc/${pid}/stat`, 'utf8').split(' ');
      // Until then, the shell would reap the child.
      await until(
        () => readFileSync(`/proc/${parent.pid}/comm`, 'utf8') === 'sleep\n',
        'the shell is replaced',
      );
      process.kill(pid, 'SIGKILL');
      await until(() => fields()[2] === 'Z', 'the child is a zombie');
      const boot = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
      lockDirectory(directory)();
      writeFileSync(join(directory, 'lock'), `${pid} ${boot}:${fields()[21]}\n`);
      assert.equal(lockOwner(directory), undefined);
    } finally {
      parent.kill('SIGKILL');
    }
  });
});
