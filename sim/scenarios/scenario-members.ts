/**
 * Topology changes in scenarios: the requests, and the expectations about the topology.
 *
 * An admitted machine is started with the latest topology, a process that learns it is no longer a member is
 * stopped, and a lost machine is powered off before its removal is requested. A starting process knows only
 * what is on its disk, unless the `fetch-topology` setting lets it fetch the topology from its peers, as real nodes do
 * over HTTP.
 */

import type { TopologyRequest } from '../../src/node/api/api.ts';
import { slotOf } from '../../src/ring/slots.ts';
import type { Table } from '../../src/ring/table.ts';
import type { TopologyMember } from '../../src/topology/topology.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import { unsettledTopology } from '../world/inspection.ts';
import { groupsOf } from '../world/leaders.ts';
import type { Schedule } from '../world/schedule.ts';
import { answerOnce, ScenarioError, type ScenarioRequest, takeAfter } from './scenario-syntax.ts';

/** Poll interval, in microseconds. */
const pollIntervalUs = 50_000;

/**
 * Verbs of topology requests. `remove` is one only if a node follows; otherwise it deletes a key under policy
 * `siblings`.
 */
const MEMBER_VERBS: ReadonlySet<string> = new Set([
  'join',
  'leave',
  'remove',
  'replace',
  'weight',
  'rebalance',
  'cancel',
  'site',
]);

export class ScenarioMembers {
  readonly #schedule: Schedule;
  readonly #cluster: Cluster;
  readonly #members: readonly TopologyMember[];
  /** The partition table at bootstrap. */
  readonly #bootstrapTable: Table;

  constructor(
    schedule: Schedule,
    cluster: Cluster,
    members: readonly TopologyMember[],
    bootstrapTable: Table,
    fetchesTopology: boolean,
  ) {
    this.#schedule = schedule;
    this.#cluster = cluster;
    this.#members = members;
    this.#bootstrapTable = bootstrapTable;
    if (fetchesTopology) cluster.fetchTopology = () => cluster.topology;
    schedule.after(pollIntervalUs, () => this.#poll());
  }

  /** The read table of the latest topology of any process. */
  get table(): Table {
    return this.#cluster.topology?.read ?? this.#bootstrapTable;
  }

  #poll(): void {
    this.#schedule.after(pollIntervalUs, () => this.#poll());
    const { topology, machines } = this.#cluster;
    if (topology === undefined) return;
    for (const machine of machines) {
      const { state, index, id, node } = machine;
      if (state === 'unborn' && topology.has(id)) this.#cluster.admit(index, topology);
      else if (state === 'present' && node?.topology.has(id) === false) this.#cluster.retire(index, false);
    }
  }

  isRequest([verb, first]: readonly string[]): boolean {
    return MEMBER_VERBS.has(verb!) && (verb !== 'remove' || this.#members.some(({ id }) => id === first));
  }

  /**
   * Sends a request such as `join d at a`, `leave c at a`, `remove c b at a`, `replace c by d at a`,
   * `weight b 2 at a`, `site eu at a`, `rebalance at a` or `cancel at a`.
   */
  send(tokens: readonly string[], machine: Machine): ScenarioRequest {
    const request: ScenarioRequest = { answer: undefined };
    const what = this.#requestOf(tokens.slice(0, tokens.indexOf('at')));
    this.#cluster.input(machine, (node) =>
      node.changeTopology(what, (error) => answerOnce(request, error, 'ok')),
    );
    return request;
  }

  #requestOf(given: readonly string[]): TopologyRequest {
    const tokens = [...given];
    const by = takeAfter(tokens, 'by');
    const [verb, first, second] = tokens;
    switch (verb) {
      case 'join':
        return { kind: 'join', member: this.#member(first) };
      case 'leave':
        return { kind: 'leave', id: this.#member(first).id };
      case 'weight':
        return { kind: 'weight', id: this.#member(first).id, weight: Number(second) };
      case 'rebalance':
        return { kind: 'rebalance' };
      case 'site':
        return { kind: 'site', name: first!, role: 'full' };
      case 'remove':
        return { kind: 'remove', ids: tokens.slice(1).map((id) => this.#lost(id)) };
      case 'replace':
        return { kind: 'replace', id: this.#lost(first), member: this.#member(by) };
      default:
        return { kind: 'cancel' };
    }
  }

  /** Powers a machine off, as an operator must before removing it, and returns its id. */
  #lost(id: string | undefined): string {
    const member = this.#member(id);
    this.lose(member.id);
    return member.id;
  }

  /** Destroys a machine and its disk permanently. */
  lose(id: string | undefined): void {
    const index = this.#members.indexOf(this.#member(id));
    if (this.#cluster.machines[index]!.state === 'present') this.#cluster.retire(index, true);
  }

  /** Accepts the loss that a node reports, as `dure node accept-loss` does. */
  acceptLoss(machine: Machine): void {
    const loss = machine.node && groupsOf(machine.node).lostMajorities.status();
    if (loss === undefined) throw new ScenarioError(`${machine.id} reports no lost majority`);
    this.#cluster.input(machine, (node) => node.acceptLoss(loss.disks, () => {}));
  }

  /** Gives a running process the latest topology, as if it had fetched it over HTTP. */
  refreshTopology(machine: Machine): void {
    const { topology } = this.#cluster;
    if (topology !== undefined) this.#cluster.input(machine, (node) => node.learnTopology(topology));
  }

  /**
   * Checks an expectation such as `steady`, `epoch 4`, `phase copy`, `members a+b` or `a owns k`. Returns the
   * reason why it fails, undefined if it holds, or null if it is not about the topology.
   */
  checkExpectation([first, second, third]: readonly string[]): string | undefined | null {
    const { topology } = this.#cluster;
    if (first === 'steady') {
      const starting = this.#cluster.present.find((machine) => !machine.ready);
      return starting === undefined ? unsettledTopology(this.#cluster)[0] : `${starting.id} is not ready`;
    }
    if (first === 'epoch') {
      const late = this.#cluster.present.find(({ node }) => node && node.topology.epoch !== Number(second));
      return late === undefined ? undefined : `${late.id} is at epoch ${late.node!.topology.epoch}`;
    }
    if (first === 'phase') return topology?.phase === second ? undefined : `the phase is ${topology?.phase}`;
    if (first === 'members') {
      const ids = topology?.members.map(({ id }) => id).join('+');
      return ids === second ? undefined : `the members are ${ids}`;
    }
    if (second === 'gone') {
      const { state } = this.#cluster.machines[this.#members.indexOf(this.#member(first))]!;
      return state === 'gone' ? undefined : `${first} is ${state}`;
    }
    if (second !== 'owns' && second !== 'disowns') return null;
    const owners = this.table.preferenceList(slotOf(third ?? ''));
    const isOwner = owners.includes(this.#member(first).id);
    return isOwner === (second === 'owns') ? undefined : `the replicas of ${third} are ${owners.join(', ')}`;
  }

  #member(id: string | undefined): TopologyMember {
    const member = this.#members.find((one) => one.id === id);
    if (member === undefined) throw new ScenarioError(`there is no node ${id}`);
    return member;
  }
}
