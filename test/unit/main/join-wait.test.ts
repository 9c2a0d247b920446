/** What a joining node logs while its join waits for a member that is down. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { MemberView } from '../../../src/node/api/api.ts';
import { JoinWait } from '../../../src/node/cluster/topology/join-wait.ts';
import type { LogFields } from '../../../src/ports/log.ts';
import { advanceEpoch, applyRequest } from '../../../src/topology/changes.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { pumpedMember } from '../../support/pumped-cluster.ts';

/** A cluster of three that admits a fourth node. The members in `down` are dead, and have not settled the epoch. */
class JoiningCluster {
  readonly node = new FakeNode(3);
  readonly lines: LogFields[] = [];
  readonly wait: JoinWait;
  down: readonly string[] = [];

  constructor(id: string) {
    const member = pumpedMember('n4');
    this.node.topology = applyRequest(this.node.topology, { kind: 'join', member }, 7, 1000).topology;
    this.wait = new JoinWait(id, {
      write: (level, event, fields) => {
        assert.deepEqual([level, event], ['warn', 'join-blocked']);
        this.lines.push(fields!);
      },
    });
  }

  /** Checks ten times per second, from second `from` to second `to`. */
  poll(from: number, to: number): void {
    const { topology } = this.node;
    const members = topology.members.map(({ id }) => {
      const isDown = this.down.includes(id);
      return { id, live: !isDown, settledEpoch: isDown ? topology.epoch - 1 : topology.epoch } as MemberView;
    });
    for (let at = from * 1000; at < to * 1000; at += 100) {
      this.wait.check({ topology, members: () => members }, at);
    }
  }
}

describe('a joining node whose join is blocked', () => {
  it('logs the members that it waits for after five seconds, and again every minute', () => {
    const joining = new JoiningCluster('n4');
    joining.down = ['n3'];
    joining.poll(0, 5);
    assert.equal(joining.lines.length, 0);
    joining.poll(5, 65);
    assert.equal(joining.lines.length, 1);
    const [line] = joining.lines;
    assert.deepEqual([line!.waitsFor, line!.phase, line!.sinceMs], ['n3', 'enrol', 5000]);
    assert.match(
      String(line!.action),
      /^start n3 again; .*"dure node remove n3", or cancel .*"dure node cancel"$/,
    );
    joining.poll(65, 130);
    assert.equal(joining.lines.length, 3);
    // That member returns and two others fail, which is logged only after the minute.
    joining.down = [];
    joining.poll(130, 131);
    joining.down = ['n1', 'n2'];
    joining.poll(131, 184);
    assert.equal(joining.lines.length, 3);
    joining.poll(184, 186);
    assert.equal(joining.lines[3]!.waitsFor, 'n1,n2');
  });

  it('logs nothing while no member is down or once it has joined, and an existing member never logs', () => {
    const joining = new JoiningCluster('n4');
    joining.poll(0, 10);
    const existing = new JoiningCluster('n1');
    existing.down = ['n3'];
    existing.poll(0, 10);
    assert.equal(joining.lines.length + existing.lines.length, 0);
    // In the second-to-last epoch, the join can no longer be cancelled.
    joining.node.topology = advanceEpoch(advanceEpoch(joining.node.topology));
    joining.down = ['n3'];
    joining.poll(10, 16);
    assert.doesNotMatch(String(joining.lines[0]!.action), /cancel/);
    joining.node.topology = advanceEpoch(joining.node.topology);
    joining.poll(16, 100);
    assert.equal(joining.lines.length, 1);
  });
});
