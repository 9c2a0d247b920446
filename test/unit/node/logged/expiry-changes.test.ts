/** A command that changes only the expiry loses to a concurrent change of the value, between sites and within one. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { KIND_STRING, rowKind } from '../../../../src/rows/row.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';
import { cutBetween } from '../../../support/pumped-faults.ts';
import { AvailableSites, us } from '../../../support/pumped-sites.ts';

const renewals = ['EXPIRE % 500', 'PEXPIRE % 500000', 'PERSIST %', 'GETEX % EX 500', 'GETEX % PERSIST'];
/** Each change, and the reply to GET afterwards. */
const changes = [
  ['DEL %', '$-1|'],
  ['GETDEL %', '$-1|'],
  ['SET % new', '$3|new|'],
  ['APPEND % er', '$5|older|'],
] as const;
const cases = renewals.flatMap((renewal) =>
  changes.map(([change, expected]) => ({ renewal, change, expected })),
);

function ask(
  cluster: CommandCluster,
  at: string,
  command: string,
  key: string,
  mayLackReplica = false,
): string {
  const reply = cluster.client(at).askAndWait(command.replace('%', key));
  assert.doesNotMatch(
    reply,
    mayLackReplica ? /^-(?!TRYAGAIN this command depends)/ : /^-/,
    `${command} at ${at}`,
  );
  return reply;
}

/** Sets a key for each case, and returns functions that run the commands of all cases at a node. */
function prepare(cluster: CommandCluster) {
  const run = (
    at: string,
    commandOf: (each: (typeof cases)[number]) => string,
    mayLackReplica = false,
  ): string[] => {
    const replies = cases.map((each, index) =>
      ask(cluster, at, commandOf(each), `key${index}`, mayLackReplica),
    );
    cluster.advance(20);
    return replies;
  };
  run('n1', () => 'SET % old EX 1000');
  const assertChanged = (): void => {
    const expected = cases.map((each) => each.expected);
    for (const at of ['n1', 'n4'])
      assert.deepEqual(
        run(at, () => 'GET %'),
        expected,
      );
  };
  return { run, assertChanged };
}

function heal(cluster: CommandCluster, milliseconds = 12_000): void {
  cluster.healAll();
  cluster.advance(milliseconds, 50);
}

describe('between sites', () => {
  it('a change of the value wins over a later change of the expiry', () => {
    const cluster = new AvailableSites();
    const { run, assertChanged } = prepare(cluster);
    cluster.isolateSite(us);
    run('n1', ({ change }) => change);
    run('n4', ({ renewal }) => renewal);
    heal(cluster);
    assertChanged();
  });

  it('the later of two expiries wins, and an increment of an older number does not change a string', () => {
    const cluster = new AvailableSites();
    for (const command of ['SET a text EX 100', 'SET b 5']) cluster.ask('n1', command);
    cluster.advance(100);
    cluster.isolateSite(us);
    const steps = ['n1 PERSIST a', 'n4 EXPIRE a 900', 'n1 SET b text', 'n1 EXPIRE b 900', 'n4 INCR b'];
    for (const step of steps) {
      cluster.ask(step.slice(0, 2), step.slice(3));
      cluster.advance(10);
    }
    heal(cluster);
    for (const at of ['n1', 'n4']) {
      assert.equal(cluster.ask(at, 'MGET a b'), '*2|$4|text|$4|text');
      for (const key of ['a', 'b']) assert.match(cluster.ask(at, `TTL ${key}`), /^:8\d\d$/);
    }
  });

  it('EXPIRE of a collection does not undo its deletion', () => {
    const cluster = new AvailableSites();
    cluster.ask('n1', 'HSET h f v');
    cluster.advance(100);
    cluster.isolateSite(us);
    cluster.ask('n1', 'DEL h');
    cluster.advance(10);
    assert.equal(cluster.ask('n4', 'EXPIRE h 900'), ':1');
    heal(cluster);
    for (const at of ['n1', 'n4']) assert.equal(cluster.ask(at, 'EXISTS h'), ':0');
  });
});

describe('in one site with a network partition', () => {
  function partitioned(options: ConstructorParameters<typeof CommandCluster>[0] = {}) {
    const limits = { horizonMarginMs: 8000 };
    const cluster = new CommandCluster({
      policy: 'PA/EC',
      nodes: 5,
      partitionCount: 8,
      limits,
      ...options,
    }).settled(11_000, 50);
    const prepared = prepare(cluster);
    for (const id of ['n4', 'n5']) cutBetween(cluster, id, 'n1', 'n2', 'n3');
    cluster.advance(5000, 50);
    return { cluster, ...prepared };
  }
  /** The side that changes a key may have no replica of it, and so cannot read it. */
  const blind = ({ expected }: (typeof cases)[number]): string =>
    expected === '$-1|' ? 'SET % gone PX 1' : `SET % ${expected.split('|')[1]}`;

  for (const [changer, renewer] of [
    ['n4', 'n1'],
    ['n1', 'n4'],
  ] as const) {
    it(`a change at ${changer} wins over a later renewal at ${renewer}`, () => {
      const { cluster, run, assertChanged } = partitioned();
      run(changer, blind);
      assert.ok(run(renewer, ({ renewal }) => renewal, true).includes(':1|'));
      heal(cluster);
      assertChanged();
    });
  }

  it('mutant expiry-ignores-partition is found', async () => {
    const { cluster, run, assertChanged } = partitioned(await nodesWithMutant('expiry-ignores-partition'));
    run('n4', blind);
    run('n1', ({ renewal }) => renewal);
    heal(cluster);
    assert.throws(assertChanged, /old/);
  });

  it('a renewal is stored as a plain row again once all hints are delivered', () => {
    const { cluster } = partitioned();
    const key = cluster.keyOf('n1');
    const isPlainAfterRenewal = (): boolean => {
      for (const command of ['SET % v', 'EXPIRE % 900']) ask(cluster, 'n1', command, key);
      cluster.advance(100);
      return rowKind(cluster.stored('n1', key)!) === KIND_STRING;
    };
    heal(cluster, 2000);
    assert.equal(isPlainAfterRenewal(), false);
    cluster.advance(15_000, 50);
    assert.equal(isPlainAfterRenewal(), true);
  });
});
