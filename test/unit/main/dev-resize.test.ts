/** How `dure dev` lets a node go: against an HTTP door over a node in memory that takes the change, and turns its pages. */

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

/** So long a page stands, milliseconds. */
const pageMs = 100;

/** Begins every change it is asked for, and then turns the page as it is told to. */
class Host extends FakeNode {
  readonly #turns: ((topology: Topology) => Topology)[];

  constructor(turns: ((topology: Topology) => Topology)[]) {
    super(3);
    this.#turns = turns;
  }

  override changeTopology(request: TopologyRequest, done: TopologyDone): void {
    this.topology = applyRequest(this.topology, request, 7, 1000).topology;
    this.#turnLater();
    done(undefined, this.topology);
  }

  #turnLater(): void {
    const turn = this.#turns.shift();
    if (turn === undefined) return;
    setTimeout(() => {
      this.topology = turn(this.topology);
      this.#turnLater();
    }, pageMs);
  }
}

function handOf(number: number, httpPort: number): Child {
  const { member, joined } = nodeSpecOf(number, 6371, false);
  const spec = { member: { ...member, httpPort }, joined };
  const node = { ...member, httpPort, argv: [], config: '' } as unknown as Child['node'];
  const over = Promise.resolve();
  const is = { pid: 1, isReady: true, hasExited: false, departed: undefined };
  return { spec, node, ...is, settled: over, ended: over };
}

/** Makes a crew of three one of two. @returns whether it came to that, and what was written */
async function shrink(turns: ((topology: Topology) => Topology)[]): Promise<{ done: boolean; text: string }> {
  const host = new Host(turns);
  const written: string[] = [];
  let done: boolean | undefined;
  await withHttpApi(
    async ({ port }) => {
      const hands = [1, 2, 3].map((number) => handOf(number, port));
      const supervisor: ResizeOptions['supervisor'] = {
        get children(): readonly Child[] {
          return host.topology.members.length === 3 ? hands : hands.slice(0, 2);
        },
        isStopping: false,
        addNode: (): ReturnType<Supervisor['addNode']> => assert.fail('nobody is to come'),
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

describe('dure dev that becomes smaller', () => {
  it('is done when the node is a member no more', async () => {
    const { done, text } = await shrink([advanceEpoch, advanceEpoch]);
    assert.match(text, /n3 leaves, and transfers its data to the other nodes\.\n.*leave of n3: done after /s);
    assert.equal(done, true);
  });

  it('says that the node stays when somebody cancels its leaving', async () => {
    const { done, text } = await shrink([(topology) => cancelChange(topology).topology]);
    assert.match(
      text,
      /n3 stays: its decommissioning was cancelled\. To decommission it again: dure node leave n3\n$/,
    );
    assert.equal(done, false);
  });
});
