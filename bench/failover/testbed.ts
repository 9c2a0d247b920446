/**
 * Three machines for the faults that signals cannot cause. Each is a network namespace with a port on one bridge, and has
 * a `Disk`. The benchmark and its clients are on the bridge itself, in namespaces of their own, so nothing is reachable from
 * outside, and the network and mounts of the host stay as they are. It needs Linux, root and iproute2.
 */

import { execFile, execFileSync, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { scratchDirectory } from '../support/scratch.ts';
import type { Machine } from '../systems/machine.ts';
import { Disk } from './disk.ts';

const subnet = '10.99.0';
const ownNamespaces = ['--net', '--mount'];

function run(...argv: readonly string[]): void {
  execFileSync(argv[0]!, argv.slice(1), { stdio: 'pipe' });
}

/** Restarts the benchmark in namespaces of its own, unless it has them, and creates the bridge there. */
export function enterNamespaces(): void {
  // A new network namespace has no interface that is up.
  if (Object.keys(networkInterfaces()).length > 0) {
    if (spawnSync('unshare', [...ownNamespaces, 'true']).status !== 0)
      throw new Error(
        'the rows disk and link need Linux and root: run as root, or choose others with --rows',
      );
    const [node, main, ...flags] = process.argv as [string, string, ...string[]];
    process.execve!(
      '/usr/bin/env',
      ['env', 'unshare', ...ownNamespaces, node, main, 'failover', ...flags],
      process.env,
    );
  }
  run('ip', 'link', 'set', 'lo', 'up');
  run('ip', 'link', 'add', 'name', 'switch', 'up', 'type', 'bridge');
  run('ip', 'address', 'add', `${subnet}.254/24`, 'dev', 'switch');
}

export class Testbed {
  readonly machines: Machine[] = [];
  readonly disks: Disk[] = [];
  /** Undoes the setup, in reverse order. */
  readonly #cleanups: (() => void)[] = [];

  /** Only one may exist at a time, after `enterNamespaces`. */
  constructor() {
    // The scratch directory can be deleted only after this.
    const onExit = (): void => this.close();
    process.prependOnceListener('exit', onExit);
    this.#cleanups.push(() => process.off('exit', onExit));
    const directory = scratchDirectory();
    for (let at = 0; at < 3; at++) this.#addMachine(directory, at);
  }

  #addMachine(directory: string, at: number): void {
    const namespace = join(directory, `network${at}`);
    const launcher = ['nsenter', `--net=${namespace}`];
    const host = `${subnet}.${at + 1}`;
    writeFileSync(namespace, '');
    run('unshare', `--net=${namespace}`, 'true');
    this.#cleanups.push(() => run('umount', '--lazy', namespace));
    // A fixed hardware address keeps the clients' ARP cache right for the next testbed.
    const inside = ['name', 'eth0', 'address', `02:00:00:00:00:0${at + 1}`, 'netns', namespace];
    run(
      'ip',
      'link',
      'add',
      'name',
      `port${at}`,
      'up',
      'master',
      'switch',
      'type',
      'veth',
      'peer',
      ...inside,
    );
    this.#cleanups.push(() => run('ip', 'link', 'delete', `port${at}`));
    run(...launcher, 'ip', 'address', 'add', `${host}/24`, 'dev', 'eth0');
    for (const device of ['lo', 'eth0']) run(...launcher, 'ip', 'link', 'set', device, 'up');
    const disk = new Disk(join(directory, `disk${at}`));
    this.#cleanups.push(() => disk.unmount());
    this.disks.push(disk);
    this.machines.push({ host, launcher, dataDirectory: disk.directory });
  }

  /** Silently drops all packets between two machines: isolated ports of a bridge reach only the other ports. */
  async cutLink(one: number, other: number): Promise<void> {
    // Not `run`, which would pause the clients.
    for (const at of [one, other])
      await promisify(execFile)('ip', ['link', 'set', `port${at}`, 'type', 'bridge_slave', 'isolated', 'on']);
  }

  close(): void {
    for (const cleanup of this.#cleanups.splice(0).reverse()) cleanup();
  }
}
