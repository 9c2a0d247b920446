/**
 * Clients change a user, a function library, a setting and a policy at any node, and log in (P16).
 *
 * - The changes of each entry are linearizable together with the revisions that `sim/monitors/state-monitor.ts` has
 *   seen. So an acknowledged change is never lost, a failed one never takes effect, and none takes effect twice.
 * - Once a change that revokes a password is acknowledged, only a member that it names as missed accepts that password, or one whose disk
 *   is lost afterwards.
 * - Without faults, and after healing, every change succeeds.
 *
 * Each change that writes a value has a unique marker, by which the oracle finds that value in a revision.
 */

import { bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import type { PolicyDone } from '../../src/node/api/api.ts';
import { MAXMEMORY_METADATA_KEY } from '../../src/node/api/eviction.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import type { Coverage } from '../monitors/coverage.ts';
import type { StateMonitor } from '../monitors/state-monitor.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import type { Model } from '../oracles/linearizability/model.ts';
import { type Operation, search } from '../oracles/linearizability/search.ts';
import type { Finding } from '../oracles/oracle.ts';
import { INCONCLUSIVE } from '../oracles/oracle.ts';
import { finalTimeoutMsOf, type Plan, type StateChange } from '../plans/plan-types.ts';
import type { Machine, SimulatedNode } from '../world/cluster.ts';
import { type CommandLine, type Reply, SERVER_CONTEXT, sendPipeline } from '../world/resp.ts';
import type { Micros } from '../world/schedule.ts';
import type { Trace } from '../world/trace.ts';
import type { Client } from './client.ts';

const [user, library, prefix] = ['alice', 'library', 'state:'];

type Entry = 'user' | 'library' | 'setting' | 'policy';

/** An operation on an entry, whose value is the numbers of the changes that it shows. `found` is undefined if the outcome is unknown. */
type Action =
  | { readonly kind: 'read' | 'set' | 'add'; readonly value: string }
  | { readonly kind: 'create' | 'delete'; readonly value: string; readonly found?: boolean };

const effects: Readonly<Record<StateChange['kind'], readonly [Entry, Action['kind']]>> = {
  'add-password': ['user', 'add'],
  'reset-password': ['user', 'set'],
  'delete-user': ['user', 'delete'],
  'load-library': ['library', 'create'],
  'replace-library': ['library', 'set'],
  'delete-library': ['library', 'delete'],
  'set-setting': ['setting', 'set'],
  'set-policy': ['policy', 'set'],
};

function joined(numbers: readonly string[]): string {
  return numbers
    .filter((number) => number !== '')
    .sort()
    .join('+');
}

const entryModel: Model<string, Action> = {
  initial: '',
  step(state, action) {
    switch (action.kind) {
      case 'read':
        return action.value === state ? state : undefined;
      case 'set':
        return action.value;
      case 'add':
        return joined([...state.split('+'), action.value]);
      default:
        if (action.found === (state === '')) return undefined;
        return action.kind === 'delete' ? '' : state || action.value;
    }
  },
  isRead: ({ kind }) => kind === 'read',
  text: (action) =>
    `${action.kind} ${action.value || '-'}${'found' in action ? ` found=${action.found}` : ''}`,
};

interface Change {
  readonly number: number;
  readonly kind: StateChange['kind'];
  readonly machine: Machine;
  readonly sentAt: Micros;
  answeredAt: Micros;
  /** `unknown` also while there is no reply. `local`: refused because of the node's own copy of the state, which may be stale. */
  outcome: 'ok' | 'fail' | 'unknown' | 'local';
  error?: string;
  /** True during the call that starts it. */
  isExecuting?: boolean;
  /** Whether the user or library existed. */
  found?: boolean;
  missed: readonly string[];
}

const passwordOf = (number: number): string => `password-${number}`;
/** Far more than any plan stores, so the limit has no effect. */
const sizeLimitOf = (number: number): string => String(7e12 + number);
/** In milliseconds. It is no whole number of seconds, which a policy's text would abbreviate. */
const ttlOf = (number: number): number => 7_000_000 + number;

function markerOf({ kind, number }: Change): string {
  const [entry] = effects[kind];
  if (entry === 'user') return SERVER_CONTEXT.sha256(bytesOf(passwordOf(number)));
  if (entry === 'library') return `(version ${number})`;
  return entry === 'setting' ? sizeLimitOf(number) : `TTL=${ttlOf(number)}ms`;
}

function commandOf({ kind, number }: Change): CommandLine {
  const source = `#!lua name=${library}\nredis.register_function('f', function() return '(version ${number})' end)`;
  if (kind === 'add-password') return ['ACL', 'SETUSER', user, 'on', `>${passwordOf(number)}`];
  if (kind === 'reset-password') return ['ACL', 'SETUSER', user, 'on', 'resetpass', `>${passwordOf(number)}`];
  if (kind === 'delete-user') return ['ACL', 'DELUSER', user];
  if (kind === 'delete-library') return ['FUNCTION', 'DELETE', library];
  return ['FUNCTION', 'LOAD', ...(kind === 'replace-library' ? ['REPLACE'] : []), source];
}

export class StateChanges {
  readonly #client: Client;
  readonly #trace: Trace;
  readonly #plan: Plan;
  readonly #monitor: StateMonitor;
  readonly #random: Prng;
  readonly #changes: Change[] = [];
  readonly #findings: Finding[] = [];
  #logins = 0;

  /** @param plan must have `stateChanges` */
  constructor(client: Client, trace: Trace, plan: Plan, monitor: StateMonitor) {
    this.#client = client;
    this.#trace = trace;
    this.#plan = plan;
    this.#monitor = monitor;
    this.#random = new Prng(plan.seed ^ 0x57a8);
  }

  /** Returns the time of the last change. */
  begin(startMs: number): number {
    const client = this.#client;
    const { machines } = client.cluster;
    const planned = this.#plan.stateChanges!;
    for (const { atMs, node, kind } of planned) {
      client.at(startMs + atMs, () => {
        const machine = [...machines.slice(node), ...machines].find(({ ready }) => ready);
        if (machine !== undefined) this.#send(machine, kind);
      });
    }
    return planned.at(-1)?.atMs ?? 0;
  }

  #send(machine: Machine, kind: StateChange['kind']): Change {
    const { schedule, cluster } = this.#client;
    const number = this.#changes.length + 1;
    const change: Change = {
      number,
      kind,
      machine,
      sentAt: schedule.now,
      answeredAt: Infinity,
      outcome: 'unknown',
      missed: [],
    };
    this.#changes.push(change);
    this.#trace.log(schedule.now, () => `← change ${number}: ${kind} at ${machine.id}`);
    cluster.input(machine, (node) => {
      change.isExecuting = true;
      this.#execute(node, change);
      change.isExecuting = false;
    });
    return change;
  }

  #execute(node: SimulatedNode, change: Change): void {
    const { kind, number } = change;
    const done: PolicyDone = (error, result) => {
      change.missed = result?.missed ?? [];
      if (error === undefined) this.#answered(change, 'ok');
      else this.#answered(change, error.outcome === 'unknown' ? 'unknown' : 'fail', error.message);
    };
    // A cache depends on its size limit.
    const setting = this.#plan.eviction === undefined ? MAXMEMORY_METADATA_KEY : 'unused-setting';
    // This is all that CONFIG SET does. Its parameters belong to the process, which is not simulated.
    if (kind === 'set-setting') node.setMetadata(new Map([[setting, bytesOf(sizeLimitOf(number))]]), done);
    else if (kind === 'set-policy')
      node.setPolicy(prefix, { ...node.policyOf(prefix), ttlMs: ttlOf(number) }, done);
    else
      sendPipeline(node, [
        { commands: [commandOf(change)], done: ([reply]) => this.#replied(change, reply!) },
      ]);
  }

  #replied(change: Change, reply: Reply): void {
    const [, action] = effects[change.kind];
    const text = reply instanceof ErrorReply ? reply.text : String(reply);
    change.missed = /not yet known to (.*);/.exec(text)?.[1]?.split(', ') ?? [];
    if (!(reply instanceof ErrorReply)) {
      if (action === 'create' || action === 'delete') change.found = action === 'delete' && reply !== 0;
      this.#answered(change, 'ok');
    } else if (reply.code === 'MISSED') this.#answered(change, 'ok');
    else if (/already exists|Library not found/.test(text)) {
      change.found = action === 'create';
      this.#answered(change, change.isExecuting ? 'local' : 'ok');
    } else this.#answered(change, reply.code === 'UNKNOWN' ? 'unknown' : 'fail', reply.text);
  }

  #answered(change: Change, outcome: Change['outcome'], error?: string): void {
    const { schedule } = this.#client;
    if (change.answeredAt < Infinity) this.#report(`${describe(change)} was answered twice`);
    Object.assign(change, { answeredAt: schedule.now, outcome, error });
    this.#trace.log(
      schedule.now,
      () => `→ change ${change.number}: ${outcome} ${error ?? `missed [${change.missed}]`}`,
    );
    if (outcome !== 'ok' || (change.kind !== 'reset-password' && change.kind !== 'delete-user')) return;
    const { present, topology } = this.#client.cluster;
    // A removed process may be the only one that runs later, and its topology would then pass for the latest.
    const removed = new Set(present.filter(({ id }) => topology?.has(id) === false).map(({ node }) => node));
    for (const delayUs of [0, this.#random.below(1_000_000), this.#random.below(5_000_000)])
      schedule.after(delayUs, () => this.#logIn(change, removed));
  }

  /** Tries at each node a password that the change has revoked, because it was set before that change was sent. */
  #logIn(revocation: Change, removed: ReadonlySet<unknown>): void {
    const { cluster } = this.#client;
    const revoked = this.#changes.findLast(
      ({ kind, outcome, answeredAt }) =>
        kind.endsWith('-password') && outcome === 'ok' && answeredAt < revocation.sentAt,
    );
    if (revoked === undefined) return;
    for (const machine of cluster.present.filter(({ ready }) => ready)) {
      const done = ([reply]: readonly Reply[]): void => {
        const isExcused = revocation.missed.includes(machine.id) || machine.lostDataAt >= revocation.sentAt;
        // A node that has just left is no member, and refuses requests until its process exits.
        const isMember = cluster.topology?.has(machine.id) === true && !removed.has(machine.node);
        if (reply === 'OK' && isMember && !isExcused && !this.#monitor.isExcused)
          this.#report(
            `${machine.id} accepts password ${revoked.number}, although ${describe(revocation)} did not miss it`,
          );
      };
      // From another address each time, or the node would delay the attempts.
      const address = `10.0.${++this.#logins >> 8}.${this.#logins & 255}:1`;
      const commands = [['AUTH', user, passwordOf(revoked.number)]];
      cluster.input(machine, (node) => sendPipeline(node, [{ commands, done }], { address }));
    }
  }

  #report(text: string): void {
    this.#findings.push({ oracle: 'P16', text });
  }

  /** Call it after recovery. Sets a last password, with which a client must then be able to log in at every node. */
  finish(): void {
    const client = this.#client;
    const { present } = client.cluster;
    const origin = this.#random.pick(present);
    const timeoutUs = finalTimeoutMsOf(this.#plan) * 1000;
    const beganAt = client.schedule.now;
    const isComplete = ({ outcome, missed }: Change): boolean => outcome === 'ok' && missed.length === 0;
    let last: Change;
    // A change has the node's own timeout, which may be very short, so it is repeated for as long as other requests may take.
    do {
      last = this.#send(origin, 'add-password');
      do client.advance(5);
      while (last.answeredAt === Infinity && client.schedule.now < beganAt + 2 * timeoutUs);
    } while (!isComplete(last) && client.schedule.now < beganAt + timeoutUs);
    if (!isComplete(last)) {
      this.#report(
        `after healing, ${describe(last)} ended with: ${last.error ?? `${last.outcome}, missed [${last.missed}]`}`,
      );
      return;
    }
    for (const machine of present) {
      const { error } = client.call(machine, ['AUTH', user, passwordOf(last.number)]);
      if (error !== undefined)
        this.#report(`after healing, ${machine.id} refuses the latest password: ${error.text}`);
    }
  }

  /** Call it once the state has converged. */
  check(coverage: Coverage): Finding[] {
    for (const change of this.#changes) {
      coverage.tally(`changes of the cluster state: ${change.outcome}`);
      if (
        change.outcome !== 'ok' &&
        change.outcome !== 'local' &&
        isFaultFree(this.#plan) &&
        this.#plan.churn === undefined
      )
        this.#report(`in a fault-free run, ${describe(change)} ended with: ${change.error ?? 'no reply'}`);
    }
    const { isExcused } = this.#monitor;
    for (const entry of ['user', 'library', 'setting', 'policy'] as const) {
      coverage.count('state', !isExcused);
      if (!isExcused) this.#checkOrder(entry);
    }
    return this.#findings;
  }

  #checkOrder(entry: Entry): void {
    const changes = this.#changes.filter(({ kind }) => effects[kind][0] === entry);
    const operations = [
      ...changes.filter(({ outcome }) => outcome === 'ok' || outcome === 'unknown').map(operationOf),
      ...this.#readsOf(changes),
    ];
    const { verdict } = search(entryModel, operations);
    if (verdict === 'linearizable') return;
    if (verdict === 'unknown') {
      this.#findings.push({
        oracle: INCONCLUSIVE,
        text: `P16: the order of the changes of the ${entry} is undecided`,
      });
      return;
    }
    const lines = operations
      .sort((a, b) => a.invoke - b.invoke)
      .map((one) => `${one.invoke / 1000}–${one.return / 1000} ms ${entryModel.text(one.action)}`);
    this.#report(`the order of the changes of the ${entry} is ${verdict}:\n${lines.join('\n')}`);
  }

  /**
   * Returns a read for each revision, and one for the final state. A revision was chosen after some node had applied the previous one,
   * and before any had applied it.
   */
  #readsOf(changes: readonly Change[]): Operation<Action>[] {
    const { revisions, finalContent } = this.#monitor;
    const markers = changes.map((change) => ({ number: String(change.number), marker: markerOf(change) }));
    const readOf = (content: string, from: Micros, until: Micros): Operation<Action> => {
      const value = joined(
        markers.filter(({ marker }) => content.includes(marker)).map(({ number }) => number),
      );
      return { invoke: Math.min(from, until), return: until, action: { kind: 'read', value } };
    };
    const { now } = this.#client.schedule;
    return [
      ...revisions.map(({ content, at }, index) => readOf(content, revisions[index - 1]?.at ?? 0, at)),
      readOf(finalContent, now, now),
    ];
  }
}

function operationOf({ kind, number, sentAt, answeredAt, outcome, found }: Change): Operation<Action> {
  const action = { kind: effects[kind][1], value: String(number), ...(found === undefined ? {} : { found }) };
  return { invoke: sentAt, return: outcome === 'ok' ? answeredAt : Infinity, action };
}

function describe({ number, kind, machine, sentAt }: Change): string {
  return `change ${number} (${kind} at ${machine.id}, ${sentAt / 1000} ms)`;
}
