/** How a node joins a cluster, and how it learns the epochs that it missed, against HTTP servers on fake nodes. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import { loadConfig, type NodeConfig } from '../../../src/main/config/config.ts';
import { EXIT } from '../../../src/main/exit-codes.ts';
import { joinCluster, topologyWarnings } from '../../../src/main/process/joining.ts';
import { queryMembers } from '../../../src/main/process/member-query.ts';
import { StartError } from '../../../src/main/process/start-error.ts';
import type { MemberView, TopologyDone, TopologyRequest } from '../../../src/node/api/api.ts';
import type { Log } from '../../../src/ports/log.ts';
import { place } from '../../../src/ring/placement.ts';
import { Topology, type TopologyMember } from '../../../src/topology/topology.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { withHttpApi } from '../../support/http-api.ts';
import { freePortBase } from '../../support/ports.ts';

const quick = { pauseMsMax: 50 };
/** For tests in which no member admits the node. */
const brief = { ...quick, noResponseMsMax: 1500 };
/** A busy machine responds late. */
const timeoutMs = 60_000;
/** A port at which nothing listens. */
const closedPort = await freePortBase(1);

/** Admits every node that asks. */
class AdmittingNode extends FakeNode {
  /** The number of join requests. */
  requestCount = 0;
  /** Acknowledges a join without applying it. */
  dropsJoins = false;

  override changeTopology(request: TopologyRequest, done: TopologyDone): void {
    this.requestCount++;
    const { dropsJoins } = this;
    super.changeTopology(request, (error, topology) => {
      if (error === undefined && request.kind === 'join' && !dropsJoins) this.admit(request.member);
      done(error, error === undefined ? this.topology : topology);
    });
  }

  /** The admitted nodes are live. */
  override members(): readonly MemberView[] {
    const [own] = super.members();
    return this.topology.members.map((member) => ({ ...own!, ...member }));
  }

  admit(member: TopologyMember): void {
    const { read, members } = this.topology;
    const all = [...members, member];
    const table = place(read, all, { partitionCount: read.partitionCount, replicaCount: read.replicaCount });
    this.topology = new Topology({
      epoch: this.topology.epoch + 1,
      phase: 'copy',
      members: all,
      read,
      other: table,
      change: { kind: 'join', id: 1, nodes: [member.id], gone: [], epoch: table.epoch, beganAt: 0 },
    });
  }
}

function joiningConfig(values: Readonly<Record<string, unknown>>): NodeConfig {
  const { config, problems } = loadConfig({
    values: { nodeId: 'n4', clusterName: 'fake', ports: { resp: 9, peer: 10, http: 11 }, ...values },
  });
  assert.deepEqual(problems, []);
  return config!;
}

/** Returns a log that appends `event fields` to `lines`. */
function logTo(lines: string[]): Log {
  return { write: (_level, event, fields) => lines.push(`${event} ${JSON.stringify(fields)}`) };
}

async function refusal(joined: Promise<unknown>): Promise<string> {
  const error = await joined.then(
    () => assert.fail('the node joined'),
    (thrown: unknown) => thrown,
  );
  assert.ok(error instanceof StartError, String(error));
  assert.equal(error.exitCode, EXIT.failed);
  return error.message;
}

describe('a joining node', () => {
  it('tries each address in turn, skips dead ones, and receives its topology', async () => {
    const node = new AdmittingNode();
    await withHttpApi(
      async ({ port }) => {
        const lines: string[] = [];
        const config = joiningConfig({
          join: [`127.0.0.1:${closedPort}`, `127.0.0.1:${port}`],
          zone: 'b',
          weight: 2,
        });
        const { topology } = await joinCluster(config, logTo(lines), quick);
        assert.deepEqual(topology.member('n4'), { ...config.self });
        assert.equal(topology.phase, 'copy');
        assert.equal(topology.partitionCount, 1024);
        assert.match(lines.join(), /joined .*"epoch":2/);
        // As after a crash: the node is already a member, so it requests no change.
        assert.equal((await joinCluster(config, logTo([]), quick)).topology.epoch, 2);
        assert.equal(node.requestCount, 1);
      },
      {},
      node,
    );
  });

  it('retries while the cluster is busy, and logs what it waits for', async () => {
    const node = new AdmittingNode();
    await withHttpApi(
      async ({ port }) => {
        const busy = (): CodedError =>
          new CodedError('unavailable', 'fail', 'the join of n9 is under way; nothing was done');
        node.failures.push(busy(), busy());
        node.dropsJoins = true;
        const lines: string[] = [];
        const log: Log = {
          write(level, event, fields) {
            logTo(lines).write(level, event, fields);
            if (lines.at(-1)!.includes('then cancelled')) node.dropsJoins = false;
          },
        };
        const joined = await joinCluster(joiningConfig({ join: [`127.0.0.1:${port}`] }), log, quick);
        assert.equal(joined.topology.has('n4'), true);
        assert.match(lines[0]!, /^joining .*the join of n9 is under way/);
        assert.ok(lines.some((line) => line.includes('then cancelled')));
        assert.ok(node.requestCount > 3);
      },
      {},
      node,
    );
  });

  it('discovers other members through one that cannot admit it', async () => {
    const node = new AdmittingNode();
    await withHttpApi(
      async ({ port }) => {
        const other = new AdmittingNode();
        const failing = (): CodedError =>
          new CodedError('quorum-unreachable', 'fail', 'too few members answer');
        other.failures.push(failing());
        // This node lists the admitting node among its members.
        const { members, read } = other.topology;
        other.topology = Topology.bootstrap([{ ...members[0]!, httpPort: port }, ...members.slice(1)], read);
        await withHttpApi(
          async (second) => {
            const joined = await joinCluster(
              joiningConfig({ join: [`127.0.0.1:${second.port}`] }),
              logTo([]),
              quick,
            );
            assert.equal(joined.topology.has('n4'), true);
            assert.deepEqual([node.requestCount, other.requestCount], [1, 1]);
          },
          {},
          other,
        );
      },
      {},
      node,
    );
  });

  it('gives up on an error that a retry cannot fix', async () => {
    await withHttpApi(
      async ({ port }) => {
        const join = [`127.0.0.1:${port}`];
        assert.match(
          await refusal(joinCluster(joiningConfig({ join }), logTo([]), quick)),
          /node n4: .*password/,
        );
        const result = await joinCluster(joiningConfig({ join, password: 'secret' }), logTo([]), quick);
        assert.equal(result.topology.has('n4'), true);
        // Another node has this id, at another address.
        const duplicate = joiningConfig({ join, password: 'secret', ports: { peer: 77 } });
        const message = await refusal(joinCluster(duplicate, logTo([]), quick));
        assert.match(message, /duplicate id: the cluster has a running node n4, at 127.0.0.1:10/);
      },
      { password: 'secret' },
      new AdmittingNode(),
    );
    await withHttpApi(
      async ({ port, node }) => {
        // A late response causes a retry, so queue several refusals.
        for (let i = 0; i < 10; i++)
          node.failures.push(new CodedError('invalid', 'fail', 'n4 has the address of n1'));
        const message = await refusal(
          joinCluster(joiningConfig({ join: [`127.0.0.1:${port}`] }), logTo([]), quick),
        );
        assert.match(message, /n4 has the address of n1/);
      },
      {},
      new AdmittingNode(),
    );
  });

  it('gives up if no member responds for too long, or only another cluster does', async () => {
    const lines: string[] = [];
    const config = joiningConfig({ join: [`127.0.0.1:${closedPort}`] });
    assert.match(await refusal(joinCluster(config, logTo(lines), brief)), /nothing listens there/);
    assert.equal(lines.length, 1, 'a repeated message is logged once');
    assert.doesNotMatch(lines[0]!, /clusterName/);
    await withHttpApi(async ({ port }) => {
      const otherCluster = joiningConfig({ join: [`127.0.0.1:${port}`], clusterName: 'other' });
      const result: string[] = [];
      const log: Log = {
        write: (level, event, fields) => result.push(`${level} ${event} ${JSON.stringify(fields)}`),
      };
      const message = await refusal(joinCluster(otherCluster, log, brief));
      assert.match(message, /belongs to cluster "fake"\nFix the configuration.*set clusterName to "fake"/);
      // Waiting cannot fix a wrong cluster name, so this is a warning.
      assert.match(result[0]!, /^warn joining .*belongs to cluster .*set clusterName to \\"fake\\"/);
    });
  });
});

describe('a restarting node', () => {
  it('asks the other addresses for their epoch, and ignores another cluster name', async () => {
    const node = new AdmittingNode();
    await withHttpApi(
      async ({ port }) => {
        const addresses = [`127.0.0.1:${closedPort}`, `127.0.0.1:${port}`];
        const query = async (values: Record<string, unknown>) => {
          const { answers, silent } = await queryMembers(joiningConfig(values), addresses, timeoutMs);
          return { epochs: answers.map(({ topology }) => topology.epoch), silent };
        };
        assert.deepEqual(await query({}), { epochs: [1], silent: [] });
        node.admit(joiningConfig({}).self);
        assert.deepEqual(await query({}), { epochs: [2], silent: [] });
        assert.deepEqual(await query({ clusterName: 'other' }), { epochs: [], silent: [addresses[1]] });
        assert.deepEqual(await query({ ports: { http: port } }), { epochs: [], silent: [] }, 'not itself');
      },
      {},
      node,
    );
  });

  it('warns about differences between its configuration and the topology', () => {
    const config = joiningConfig({ zone: 'b', weight: 3 });
    const node = new AdmittingNode();
    node.admit({ ...config.self, zone: 'a', weight: 1 });
    const warnings = topologyWarnings(config, node.topology).join('\n');
    assert.match(
      warnings,
      /zone of this node is b in the configuration and a in the topology, which takes precedence/,
    );
    assert.match(warnings, /weight of this node is 3 .*"dure node weight" changes it/);
    const members = ['n4', 'n8'].map((id, i) => {
      return { id, respPort: 9 + i * 10, peerPort: 10 + i * 10, httpPort: 11 + i * 10, zone: 'a' };
    });
    const bootstrapped = joiningConfig({ members, ports: {} });
    assert.match(
      topologyWarnings(bootstrapped, node.topology).join(),
      /members lists n8, not in the cluster/,
    );
  });
});
