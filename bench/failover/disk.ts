/**
 * A disk that can hang: ext4 on a loop device, whose image lies in a second file system. Freezing that one stops the device
 * from completing any write, as a failing disk or a lost network volume does. Reads and writes of the page cache go on, and
 * fsync blocks, with all that waits for the journal. It needs Linux, root, and the programs of util-linux and e2fsprogs.
 */

import assert from 'node:assert/strict';
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** The images are sparse, so they take only the space that is written. */
const diskBytes = 4 * 2 ** 30;

function mountImage(image: string, bytes: number, directory: string): void {
  writeFileSync(image, '');
  truncateSync(image, bytes);
  mkdirSync(directory);
  execFileSync('mkfs.ext4', ['-q', '-F', '-T', 'largefile', '-E', 'lazy_journal_init=1', image], {
    stdio: 'pipe',
  });
  execFileSync('mount', ['-o', 'loop,noinit_itable', image, directory], { stdio: 'pipe' });
}

export class Disk {
  /** An empty folder on the disk. */
  readonly directory: string;
  readonly #mount: string;
  readonly #backing: string;
  /** While the disk hangs: the process that resumes it when its input closes, and so also if this process is killed. */
  #freezer: ChildProcess | undefined = undefined;

  /** @param folder is created, and gets the images and mount points */
  constructor(folder: string) {
    mkdirSync(folder);
    this.#backing = join(folder, 'backing');
    this.#mount = join(folder, 'mount');
    this.directory = join(this.#mount, 'data');
    try {
      mountImage(join(folder, 'image'), 2 * diskBytes, this.#backing);
      mountImage(join(this.#backing, 'image'), diskBytes, this.#mount);
    } catch (error) {
      this.unmount();
      throw error;
    }
    mkdirSync(this.directory);
  }

  /** Resolves once the device completes no more writes. */
  async hang(): Promise<void> {
    assert.equal(this.#freezer, undefined, 'the disk does not hang yet');
    // fsfreeze takes any path, and would freeze the machine's own file system.
    assert.notEqual(statSync(this.#backing).dev, statSync(dirname(this.#backing)).dev, 'the disk is mounted');
    const script = 'fsfreeze --freeze "$0" || exit; echo frozen; read -r _; fsfreeze --unfreeze "$0"';
    // Detached, so that Ctrl-C does not end it.
    const freezer = spawn('sh', ['-c', script, this.#backing], {
      stdio: ['pipe', 'pipe', 'inherit'],
      detached: true,
    });
    await new Promise((resolve, reject) => {
      freezer.stdout.once('data', resolve);
      freezer.once('close', () => reject(new Error(`fsfreeze could not freeze ${this.#backing}`)));
    });
    this.#freezer = freezer;
  }

  /** Does nothing unless the disk hangs. */
  async resume(): Promise<void> {
    const freezer = this.#freezer;
    if (freezer === undefined) return;
    this.#freezer = undefined;
    freezer.stdin!.end();
    await once(freezer, 'exit');
  }

  /** Synchronous, so that it can run when the process exits. The devices are freed once no process uses them. */
  unmount(): void {
    if (this.#freezer !== undefined) spawnSync('fsfreeze', ['--unfreeze', this.#backing]);
    for (const directory of [this.#mount, this.#backing]) spawnSync('umount', ['--lazy', directory]);
  }
}
