/**
 * A machine starts with the disk of its namesake in another cluster, as when a volume of staging is mounted in production. That
 * cluster has the same name, members and configuration, but other rows, users and policies, and a recent flush.
 *
 * The foreign process takes the machine's place on the network. For the clients and all other oracles the machine is down, so they
 * notice whatever the foreign process changes. Here it is checked that none of its data arrives, and that an empty
 * node that has met a member of its own cluster does not join the other.
 */

import { type ByteString, byteString } from '../../src/base/bytes.ts';
import { withChecksum } from '../../src/base/checksummed-record.ts';
import { NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import { IDENTITY_BYTES, identityKey } from '../../src/node/cluster/identity/identity.ts';
import { DISK_RECORD_WAIT_MS } from '../../src/node/cluster/identity/peer-records.ts';
import { affiliationKey, stateKey, UNNAMED_CLUSTER } from '../../src/node/cluster/state/state-store.ts';
import type { ClusterId } from '../../src/ports/cluster-check.ts';
import type { Finding } from '../oracles/oracle.ts';
import { Client } from '../workloads/client.ts';
import {
  Cluster,
  type ClusterConfig,
  type Machine,
  type NodeFactory,
  type SimulatedNode,
} from '../world/cluster.ts';
import { DISK_PROFILE_IDLE, type DiskSnapshot } from '../world/disk.ts';
import { type Micros, Schedule } from '../world/schedule.ts';
import { Trace } from '../world/trace.ts';
import { FOREIGN_DISKS, type PlanFault } from './faults.ts';

/** Part of the name of every foreign key, user and policy. */
const mark = 'staging';

const restartUs = 200_000;

export class ForeignDisks {
  readonly #schedule: Schedule;
  readonly #cluster: Cluster;
  readonly #config: ClusterConfig;
  readonly #factory: NodeFactory;
  /** Runs the foreign processes. */
  readonly #strangers: Cluster;
  readonly #foreignIds: Set<ClusterId> = new Set();
  /** For each process, when it first met a peer with data, and the peers that last introduced themselves with its own cluster. */
  readonly #met: WeakMap<SimulatedNode, { readonly at: Micros; readonly members: Set<string> }> =
    new WeakMap();
  readonly #violations: Set<string> = new Set();

  constructor(
    schedule: Schedule,
    trace: Trace,
    cluster: Cluster,
    config: ClusterConfig,
    factory: NodeFactory,
  ) {
    this.#schedule = schedule;
    this.#cluster = cluster;
    this.#config = { ...config, seed: config.seed ^ 0x57a6 };
    this.#factory = factory;
    this.#strangers = new Cluster(schedule, trace, this.#config, factory, cluster.network);
    cluster.handshakeListeners.push((node, peer, introduction) => {
      if (introduction.kind === 'empty') return;
      const isOwn = introduction.kind === 'member' && !this.#foreignIds.has(introduction.clusterId);
      const { members } = this.#met.getOrInsert(node, { at: schedule.now, members: new Set() });
      if (isOwn) members.add(peer);
      else members.delete(peer);
    });
    cluster.writeListeners.push((machine, batch) => {
      for (const { key, value } of batch) if (value !== undefined) this.#checkWrite(machine, key, value);
    });
  }

  #checkWrite(machine: Machine, key: ByteString, value: Uint8Array): void {
    if (key.includes(mark) || (key === stateKey && byteString(value).includes(mark)))
      this.#violations.add(
        `${machine.id} has stored ${JSON.stringify(key)} with data of the foreign cluster`,
      );
    if (
      key !== affiliationKey ||
      ![UNNAMED_CLUSTER, ...this.#foreignIds].some((id) => byteString(value).includes(id))
    )
      return;
    const problem = this.#whyNotJoin(machine);
    if (problem !== undefined) {
      this.#violations.add(`${machine.id} has joined the foreign cluster, although ${problem}`);
      return;
    }
    // An empty node that reaches only the foreign one cannot tell that it is foreign. The operator then empties its disk again.
    const { incarnation, index } = machine;
    this.#schedule.after(0, () => {
      if (machine.incarnation !== incarnation) return;
      this.#cluster.wipe(index);
      this.#schedule.after(restartUs, () => this.#cluster.start(index));
    });
  }

  #whyNotJoin({ node }: Machine): string | undefined {
    const met = this.#met.get(node!);
    if (met !== undefined && met.members.size > 0) return 'it had met a member of its own';
    const waitedMs = (this.#schedule.now - (met?.at ?? 0)) / 1000;
    // This member has been silent, or the node would have met it.
    const silent = this.#cluster.present.find(
      ({ id, lostDataAt, hasForeignDisk }) => lostDataAt < 0 && !hasForeignDisk && node!.topology.has(id),
    );
    return silent !== undefined && waitedMs < DISK_RECORD_WAIT_MS / 2
      ? `it had not waited for ${silent.id}`
      : undefined;
  }

  /** Kills the machine's process, and starts one on a foreign disk. */
  insert({ node, amount }: PlanFault): void {
    const machine = this.#cluster.machines[node]!;
    // Until the cluster is founded, its nodes would rightly join the foreign one.
    if (!this.#cluster.isFounded || machine.state !== 'present' || machine.hasForeignDisk) return;
    machine.hasForeignDisk = true;
    this.#cluster.crash(node);
    this.#strangers.machines[node]!.state = 'present';
    this.#strangers.restore(node, this.#makeDisk(node, FOREIGN_DISKS[amount]!));
    this.#strangers.start(node);
  }

  /** Kills the foreign process. The machine has its own disk again, and is down. */
  remove(node: number): void {
    this.#strangers.retire(node, false);
    this.#cluster.machines[node]!.hasForeignDisk = false;
  }

  /** Runs the foreign cluster apart from this one, and returns the disk of one node. */
  #makeDisk(node: number, kind: (typeof FOREIGN_DISKS)[number]): DiskSnapshot {
    const schedule = new Schedule();
    const trace = new Trace();
    const config: ClusterConfig = {
      ...this.#config,
      // Its flush is later than all that this cluster has written so far.
      clocks: this.#config.clocks.map(() => ({ skewMs: this.#schedule.now / 1000, driftPpm: 0 })),
      network: { delayMinUs: 100, delayMeanUs: 50, tailShare: 0, delayTailUs: 0, queueFramesMax: 10_000 },
      disk: DISK_PROFILE_IDLE,
      tickUs: 20_000,
      optionsOf: (index) => ({ ...this.#config.optionsOf(index), limits: NODE_LIMITS_DEFAULT }),
    };
    const foreign = new Cluster(schedule, trace, config, this.#factory);
    const client = new Client(schedule, trace, foreign);
    const machine = foreign.machines[node]!;
    for (const { index } of foreign.present) foreign.start(index);
    foreign.awaitReady();
    client.advance(100);
    const calls = [
      ['FLUSHALL'],
      ['MSET', ...[1, 2, 3, 4, 5, 6].flatMap((number) => [`${mark}:${number}`, 'v'])],
      ['ACL', 'SETUSER', mark, 'on', 'nopass', '+@all'],
      ['DURE.POLICY', 'SET', `${mark}-cache:`, 'PC/EC', 'TTL=1h'],
    ].map((command) => client.call(machine, command));
    for (const { text, error, outcome } of calls)
      if (outcome !== 'ok') this.#violations.add(`in the foreign cluster, ${text} failed: ${error?.text}`);
    if (kind === 'later-epoch')
      foreign.input(machine, (one) =>
        one.changeTopology({ kind: 'weight', id: one.id, weight: 2 }, () => {}),
      );
    client.advance(100);
    this.#foreignIds.add(machine.node!.cluster.id!);
    if (kind === 'unnamed') {
      machine.storage!.store([
        ...[stateKey, affiliationKey].map((key) => ({ key, value: undefined })),
        {
          key: identityKey,
          value: withChecksum(machine.storage!.get(identityKey)!.slice(0, IDENTITY_BYTES)),
        },
      ]);
      client.advance(10);
    }
    return machine.disk.snapshot();
  }

  check(): Finding[] {
    return [...this.#violations, ...this.#strangers.faults].map((text) => ({ oracle: 'P16', text }));
  }
}
