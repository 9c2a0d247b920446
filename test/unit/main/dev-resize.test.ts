/**
 * How `dure dev` decommissions a node, against an HTTP server on a fake node that accepts the change and advances its
 * epochs.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { nodeSpecOf } from '../../../src/main/dev/node-specs.ts';
import { Resize, type ResizeOptions } from '../../../src/main/dev/resize.ts';
import type { Child, Supervisor } from '../../../src/main/dev/supervisor.ts';
import type { TopologyDone, TopologyRequest } from '../../../src/node/api/api.ts';
import { advanceEpoch, applyRequest, cancelChange } from '../../../src/topology/changes.ts';
import type { Topology } from '../../../src/topology/topology.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { withHttpApi } from '../../support/http-api.ts';

/** The duration of each epoch. */
const epochMs = 100;

/** Accepts every change, and then applies the given transitions, one per epoch. */
class AdvancingNode extends FakeNode {
  readonly #transitions: ((topology: Topology) => Topology)[];

  constructor(transitions: ((topology: Topology) => Topology)[]) {
    super(3);
    this.#transitions = transitions;
  }

  override changeTopology(request: TopologyRequest, done: TopologyDone): void {
    this.topology = applyRequest(this.topology, request, 7, 1000).topology;
    this.#advanceLater();
    done(undefined, this.topology);
  }

  #advanceLater(): void {
    const transition = this.#transitions.shift();
    if (transition === undefined) return;
    setTimeout(() => {
      this.topology = transition(this.topology);
      this.#advanceLater();
    }, epochMs);
  }
}

function childOf(number: number, httpPort: number): Child {
  const { member, joined } = nodeSpecOf(number, 6371, false);
  const spec = { member: { ...member, httpPort }, joined };
  const node = { ...member, httpPort, argv: [], config: '' } as unknown as Child['node'];
  const resolved = Promise.resolve();
  const state = { pid: 1, isReady: true, hasExited: false, departed: undefined };
  return { spec, node, ...state, settled: resolved, ended: resolved };
}

/**
 * Shrinks three nodes to two.
 * @returns whether it succeeded, and its output
 */
async function shrink(
  transitions: ((topology: Topology) => Topology)[],
): Promise<{ done: boolean; text: string }> {
  const host = new AdvancingNode(transitions);
  const written: string[] = [];
  let done: boolean | undefined;
  await withHttpApi(
    async ({ port }) => {
      const children = [1, 2, 3].map((number) => childOf(number, port));
      const supervisor: ResizeOptions['supervisor'] = {
        get children(): readonly Child[] {
          return host.topology.members.length === 3 ? children : children.slice(0, 2);
        },
        isStopping: false,
        addNode: (): ReturnType<Supervisor['addNode']> => assert.fail('no node is added'),
        markJoined: () => {},
      };
      const out = { write: (text: string) => written.push(text) };
      done = await new Resize({ supervisor, login: undefined, out }).to(2);
    },
    {},
    host,
  );
  return { done: done!, text: written.join('') };
}

describe('shrinking dure dev', () => {
  it('succeeds when the node is no longer a member', async () => {
    const { done, text } = await shrink([advanceEpoch, advanceEpoch]);
    assert.match(text, /n3 leaves, and transfers its data to the other nodes\.\n.*leave of n3: done after /s);
    assert.equal(done, true);
  });

  it('reports that the node stays if its decommissioning is cancelled', async () => {
    const { done, text } = await shrink([(topology) => cancelChange(topology).topology]);
    assert.match(
      text,
      /n3 stays: its decommissioning was cancelled\. To decommission it again: dure node leave n3\n$/,
    );
    assert.equal(done, false);
  });
});
