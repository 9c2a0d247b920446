/**
 * A fake cluster as the autoscaler's `MetricsPoller` sees it: members that share a load, and topology changes that the
 * test advances epoch by epoch.
 */

import type { Reading } from '../../src/autoscale/samples.ts';
import type { ClusterSnapshot } from '../../src/autoscaler/metrics-poller.ts';
import type { TopologyMemberJson, TopologyResponse } from '../../src/http/api/topology-json.ts';
import { NO_REBALANCING } from '../../src/node/api/rebalance-stats.ts';

type Change = NonNullable<TopologyResponse['change']>;

export class FakeTopology {
  members: string[];
  epoch = 1;
  phase: TopologyResponse['phase'] = 'steady';
  change: Change | undefined;
  /** Operations per second, of all clients. */
  load = 0;
  /** The site of each member. Only the members of the first site get load. */
  siteOf: Record<string, string> = {};
  /** If true, no node responds. */
  isUnreachable = false;
  readonly down: Set<string> = new Set();
  /** What the nodes report about automatic replacement. */
  replacements: Pick<TopologyResponse, 'replaced' | 'vacancies'> = {};
  /** Nodes asked to leave, in order. */
  readonly leaves: string[] = [];
  #now = 0;
  readonly #operations: Map<string, number> = new Map();

  constructor(members: readonly string[]) {
    this.members = [...members];
  }

  /** Advances time, during which the members execute the load. */
  advance(ms: number): void {
    this.#now += ms;
    const loaded = this.members.filter((id) => this.siteOf[id] === this.siteOf[this.members[0]!]);
    for (const id of loaded) {
      const share = (this.load / loaded.length) * (ms / 1000);
      this.#operations.set(id, (this.#operations.get(id) ?? 0) + share);
    }
  }

  /** Begins a topology change. */
  begin(kind: Change['kind'], nodes: readonly string[]): void {
    this.epoch++;
    this.phase = 'copy';
    const beganAt = '2026-11-21T12:00:00.000Z';
    this.change = { kind, id: this.epoch, nodes, gone: [], epoch: this.epoch, beganAt };
  }

  /** Moves the current change to its next epoch. */
  advanceEpoch(): void {
    const { change } = this;
    if (this.phase === 'steady' || change === undefined) return;
    this.epoch++;
    if (this.phase === 'copy') {
      this.phase = 'switch';
      return;
    }
    this.phase = 'steady';
    const { kind, nodes } = change;
    if (kind === 'join') this.members.push(...nodes);
    else if (kind !== 'weight') this.members = this.members.filter((id) => !nodes.includes(id));
  }

  leave(id: string): Promise<void> {
    this.leaves.push(id);
    if (this.phase !== 'steady') return Promise.reject(new Error('a change is under way (HTTP 409)'));
    this.begin('leave', [id]);
    return Promise.resolve();
  }

  poll(): Promise<ClusterSnapshot> {
    if (this.isUnreachable) {
      const problems = ['127.0.0.1:1: nothing listens there'];
      return Promise.resolve({ topology: undefined, topologies: new Map(), readings: new Map(), problems });
    }
    const all = [
      ...this.members,
      ...(this.change?.kind === 'join' && this.phase !== 'steady' ? this.change.nodes : []),
    ];
    const members = all.map((id): TopologyMemberJson => {
      const address = { host: '127.0.0.1', respPort: 1, peerPort: 1, httpPort: 1 };
      const shares = { primaries: 1, replicas: 1 };
      const place = { zone: 'z', weight: 1, ...(id in this.siteOf ? { site: this.siteOf[id]! } : {}) };
      return { id, state: 'owning', ...place, ...address, ...shares, live: !this.down.has(id) };
    });
    const { epoch, phase, change } = this;
    const sites = [...new Set(Object.values(this.siteOf))].map((name) => ({ name, role: 'full' as const }));
    const topology: TopologyResponse = {
      node: this.members[0]!,
      cluster: 'c',
      ...this.replacements,
      epoch,
      phase,
      partitions: 64,
      replicas: 3,
      ...(change === undefined ? {} : { change }),
      ...(sites.length === 0 ? {} : { sites }),
      members,
      zones: [],
      moves: { ...NO_REBALANCING, epoch, partitions: 20, partitionsDone: 5, waitsFor: [...this.down] },
    };
    const topologies = new Map([[topology.node, topology]]);
    return Promise.resolve({ topology, topologies, readings: this.#readings(all), problems: [] });
  }

  #readings(all: readonly string[]): Map<string, Reading> {
    const live = all.filter((id) => !this.down.has(id));
    return new Map(
      live.map((id): [string, Reading] => {
        const operations = this.#operations.get(id) ?? 0;
        const uptimeSeconds = this.#now / 1000;
        return [
          id,
          { uptimeSeconds, operations, cpuSeconds: 0, saturatedSeconds: 0, storedBytes: 0, latency: [] },
        ];
      }),
    );
  }
}
