/**
 * The leader's block device completes no write, so its fsync hangs while its writes to the page cache go on. The test is
 * skipped where no loop device can be mounted, which needs Linux and root.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { Disk } from '../../bench/failover/disk.ts';
import { Nodes } from '../released/nodes.ts';
import { ExactLoad } from '../support/exact-load.ts';
import { DURE } from '../support/process.ts';
import { delay, until } from '../support/wait.ts';

const names = ['n1', 'n2', 'n3'];
// A busy machine may stall a node for a second, which would be a second fault.
const settings = { partitions: 16, limits: { requestTimeoutMs: '10s', silenceMaxMs: '3s' } };

it('a leader whose disk hangs is replaced and not ready, and the clients of the others get no error', async (context) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-hung-'));
  const nodes = new Nodes(directory, names, settings);
  const load = new ExactLoad([{ database: 0, prefix: '', hasTransactions: true }]);
  const disks = new Map<string, Disk>();
  context.after(async () => {
    // A process cannot be killed while it waits for the disk.
    for (const disk of disks.values()) await disk.resume();
    await load.detachAll();
    await nodes.end();
    for (const disk of disks.values()) disk.unmount();
    rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  });
  try {
    for (const name of names) disks.set(name, new Disk(join(directory, `disk-${name}`)));
  } catch (error) {
    context.skip(`no loop device can be mounted here: ${(error as Error).message}`);
    return;
  }
  for (const [name, disk] of disks) symlinkSync(disk.directory, nodes.dataOf(name));

  /** Three nodes are one group, and the master of slot 0 is its leader. */
  async function leaderAt(name: string): Promise<string | undefined> {
    const port = Number(/:(\d+)@.* connected 0-/.exec(await nodes.ask(name, 'CLUSTER', 'NODES'))?.[1]);
    return names.find((each) => nodes.redisPort(each) === port);
  }
  /** A node whose event loop waits for the disk does not answer, which a probe also counts as not ready. */
  const isReady = (name: string): Promise<boolean> =>
    fetch(nodes.url(name, '/health/ready'), { signal: AbortSignal.timeout(10_000) }).then(
      ({ ok }) => ok,
      () => false,
    );
  const poll = (holds: () => Promise<boolean>, what: string): Promise<void> =>
    until(async () => (await holds()) || delay(50, false), what, 60_000);

  await nodes.startAll(DURE);
  for (const name of names) await poll(() => isReady(name), `${name} is ready`);
  for (const name of names) load.attach(nodes.redisPort(name));
  await load.progress();

  const victim = (await leaderAt('n1'))!;
  const others = names.filter((name) => name !== victim);
  await load.detach(nodes.redisPort(victim));
  await disks.get(victim)!.hang();
  for (const name of others)
    await poll(
      async () => others.includes((await leaderAt(name))!),
      `${name} has another leader than ${victim}`,
    );
  await poll(async () => !(await isReady(victim)), `${victim} is not ready`);
  await load.progress();
  for (const name of others) assert.ok(await isReady(name), `${name} stays ready`);

  await disks.get(victim)!.resume();
  await poll(() => isReady(victim), `${victim} is ready again`);
  load.attach(nodes.redisPort(victim));
  await load.progress();
  await load.detachAll();
  context.diagnostic(await load.verify(nodes.redisPort(victim)));
});
