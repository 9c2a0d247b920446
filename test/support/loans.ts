/** A pumped cluster for tests of loans. */

import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import type { Group } from '../../src/node/logged/layout.ts';
import type { Leader } from '../../src/node/logged/leader/leader.ts';
import { type LoanKey, loanKeyOf } from '../../src/node/logged/loan-key.ts';
import { slotOf, WIDE_SLOT } from '../../src/ring/slots.ts';
import type { PumpedOptions } from './pumped-cluster.ts';
import { awaitReply, CommandCluster, type PumpedClient } from './pumped-commands.ts';
import { replicaOf } from './pumped-logs.ts';

const names = Array.from({ length: 1000 }, (_, number) => `key${number}`);

type Answer = ReturnType<PumpedClient['send']>;

export interface LoanFixture {
  readonly cluster: CommandCluster;
  /** The wide leader's node. */
  readonly wide: string;
  readonly wideGroup: Group;
  /** The leader of `far`. It is no member of the wide group. */
  readonly owner: string;
  readonly ownerGroup: Group;
  /** A key of the wide group. */
  readonly near: string;
  /** A key of which `wide` has no replica. Most requests for it have been for that key alone, and its value is 8. */
  readonly far: string;
  /** A key of the owner in another partition. */
  readonly beside: string;
  /** A key of a third group, of which `wide` has a replica. */
  readonly local: string;
  loanKeyOfKey(key: string): LoanKey;
  at(id: string): PumpedClient;
  /** Sends the commands as a transaction. */
  send(id: string, ...commands: string[]): Answer;
  /** Sends a transaction that increments `near` and `far`. */
  sendBoth(id?: string): Answer;
  wait(answer: Answer): string;
  /** Lends the partition of `far` until the delivery of `sendBoth`, without advancing the time. */
  lendBriefly(): void;
  /** Holds back the wide leader's deliveries, until the returned function is called. */
  holdDeliveries(t: TestContext): () => void;
  /** Returns true if `owner` knows of a committed loan. */
  isLent(): boolean;
  leaderAt(id: string, group: Group): Leader;
}

/** Starts five nodes. */
export function beginLoans(options: PumpedOptions = {}): LoanFixture {
  const cluster = new CommandCluster({ nodes: 5, ...options }).settled(50, 50);
  const { layout, lane } = cluster.node('n1').groups.environment;
  const groupOf = (slot: number) => layout.ownerOf(lane('cluster').plans.of(slot))!;
  const wideGroup = groupOf(WIDE_SLOT);
  const wide = wideGroup.candidates[0]!;
  const near = names.find((key) => groupOf(slotOf(key)) === wideGroup)!;
  const far = names.find((key) => {
    const { members, candidates } = groupOf(slotOf(key));
    return !members.includes(wide) && !wideGroup.members.includes(candidates[0]!);
  })!;
  const ownerGroup = groupOf(slotOf(far));
  const owner = ownerGroup.candidates[0]!;
  const loanKeyOfKey = (key: string) => loanKeyOf(lane('cluster'), slotOf(key));
  const beside = names.find(
    (key) => groupOf(slotOf(key)) === ownerGroup && loanKeyOfKey(key) !== loanKeyOfKey(far),
  )!;
  const local = names.find(
    (key) => groupOf(slotOf(key)) !== wideGroup && groupOf(slotOf(key)).members.includes(wide),
  )!;
  const at = (id: string) => cluster.client(id);
  for (let count = 0; count < 8; count++) at(owner).askAndWait(`INCR ${far}`);
  cluster.advance(50);
  const send = (id: string, ...commands: string[]) => at(id).send('MULTI', ...commands, 'EXEC');
  const wait = (answer: Answer) => awaitReply(cluster, answer);
  const sendBoth = (id = wide) => send(id, `INCR ${near}`, `INCR ${far}`);
  const isLent = () => replicaOf(cluster, owner, far).state.loans.size > 0;
  const leaderAt = (id: string, group: Group) => cluster.node(id).groups.members.get(group.id)!.leader!;
  const lendBriefly = () => {
    for (let count = 0; count < 4; count++) at(owner).askAndWait(`INCR ${far}`);
    assert.match(wait(sendBoth()), /^\*2\|:/);
    cluster.pump();
  };
  const holdDeliveries = (t: TestContext) => {
    const { environment } = leaderAt(wide, wideGroup).draft;
    const control = environment.control.bind(environment);
    const held: (() => void)[] = [];
    const mock = t.mock.method(environment, 'control', ((group, request, done, options) => {
      if (request.type === 'deliver') held.push(() => control(group, request, done, options));
      else control(group, request, done, options);
    }) as typeof control);
    return () => {
      mock.mock.restore();
      for (const deliver of held) deliver();
    };
  };
  return {
    lendBriefly,
    holdDeliveries,
    cluster,
    wide,
    wideGroup,
    owner,
    ownerGroup,
    near,
    far,
    beside,
    local,
    loanKeyOfKey,
    at,
    send,
    sendBoth,
    wait,
    isLent,
    leaderAt,
  };
}

/** Returns the members of the owner of `far` that are not in the wide group, with its leader last. */
export function outsiders({ ownerGroup, wideGroup, owner }: LoanFixture): string[] {
  const outside = ownerGroup.members.filter((id) => !wideGroup.members.includes(id));
  return outside.toSorted((a, b) => Number(a === owner) - Number(b === owner));
}
