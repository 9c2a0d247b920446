/** A pumped cluster for topology changes, which checks the invariants of epochs after every step. */

import assert from 'node:assert/strict';
import { byteString } from '../../src/base/bytes.ts';
import type { TopologyDone, TopologyRequest } from '../../src/node/api/api.ts';
import type { NodeId } from '../../src/ports/transport.ts';
import { encodeTopology } from '../../src/topology/codec.ts';
import type { Topology } from '../../src/topology/topology.ts';
import { PumpedCluster, type PumpedOptions } from './pumped-cluster.ts';
import type { Call } from './watched-calls.ts';

export class TopologyCluster extends PumpedCluster {
  /** The encoding of each epoch that any node has adopted. */
  readonly bytesByEpoch: Map<number, string> = new Map();
  readonly encoded: WeakMap<Topology, string> = new WeakMap();
  /** If true, the epochs of running members may differ by at most one. */
  checksEpochGap = true;

  constructor(options: PumpedOptions = {}) {
    super(options);
    this.advance(1000);
  }

  /** Lets nodes be several epochs behind, as after a lost disk or a forced epoch. */
  allowGaps(): void {
    this.checksEpochGap = false;
  }

  ask(id: NodeId, request: TopologyRequest): Call<TopologyDone> {
    const call = this.call<TopologyDone>(`${request.kind} at ${id}`);
    this.node(id).changeTopology(request, call.done);
    return call;
  }

  /** Requests a change, waits for the reply, and asserts that the change has begun. */
  mustBegin(id: NodeId, request: TopologyRequest): Topology {
    const call = this.answered(this.ask(id, request));
    assert.equal(call.error, undefined, call.error?.message);
    return call.value as Topology;
  }

  /** Lets time pass until a call is answered. */
  answered<T>(call: Call<T>, ms = 12_000): Call<T> {
    this.until(() => call.isDone, 'the change is answered', ms);
    return call;
  }

  until(condition: () => boolean, what: string, ms = 12_000): void {
    for (let passed = 0; !condition(); passed += 20) {
      assert.ok(passed < ms, `${what} within ${ms} ms`);
      this.advance(20, 20);
    }
  }

  epochs(): number[] {
    return this.ids.map((id) => this.node(id).topology.epoch);
  }

  /** Lets time pass until all running nodes have the same steady epoch. */
  untilSteady(ms = 12_000): Topology {
    const running = (): Topology[] =>
      [...this.machines.values()]
        .filter((machine) => machine.running)
        .map((machine) => machine.node.topology);
    const isSteady = (): boolean => {
      const [first, ...others] = running();
      return first?.phase === 'steady' && others.every(({ epoch }) => epoch === first.epoch);
    };
    this.until(isSteady, 'all nodes have the same steady epoch', ms);
    return running()[0]!;
  }

  override pump(): void {
    while (this.step()) {
      // `step` checks the invariants.
    }
  }

  /** Ends the pending iterations, and delivers one frame in each direction. Returns false if nothing happened. */
  step(): boolean {
    let moved = this.connect();
    moved = this.endIterations() || moved;
    moved = this.deliverOneEach() || moved;
    this.checkInvariants();
    return moved;
  }

  private checkInvariants(): void {
    // The base constructor pumps before this class's fields are initialized.
    if (this.bytesByEpoch === undefined) return;
    const epochs: number[] = [];
    for (const { node, running, id } of this.machines.values()) {
      if (!running) continue;
      const { topology } = node;
      const bytes = this.bytesOf(topology);
      const known = this.bytesByEpoch.get(topology.epoch);
      assert.ok(
        known === undefined || known === bytes,
        `${id} has the same epoch ${topology.epoch} as the others`,
      );
      this.bytesByEpoch.set(topology.epoch, bytes);
      if (topology.has(id)) epochs.push(topology.epoch);
    }
    if (!this.checksEpochGap) return;
    assert.ok(
      Math.max(...epochs) - Math.min(...epochs) <= 1,
      `epochs ${epochs.join(', ')} differ by at most one`,
    );
  }

  private bytesOf(topology: Topology): string {
    const known = this.encoded.get(topology);
    if (known !== undefined) return known;
    const bytes = byteString(encodeTopology(topology));
    this.encoded.set(topology, bytes);
    return bytes;
  }
}
