/**
 * Merges the status reports of all nodes into one view of the cluster.
 *
 * Each node reports on itself, and its peers' reports cover it if it did not respond. A reason given by
 * several nodes is listed once with their IDs. The worst severity is the cluster's verdict.
 */

import { plural } from '../../base/format.ts';
import type { ReplacedStatus, ReplacementStatus } from '../../node/api/replacement.ts';
import type {
  BackupStatus,
  ChangesStatus,
  GroupStatus,
  MemberStatus,
  ReasonCode,
  StatusReason,
  UpdateFamily,
  Verdict,
} from '../../node/api/status.ts';
import { machineOf } from '../../ring/machines.ts';
import { HIDDEN_PREFIX } from '../key-names.ts';
import type { StatusResponse } from '../status.ts';
import { groupsOf, type WithoutMajorityView, withoutMajorityOf } from './log-view.ts';
import { type SharedReason, withPartitions } from './partition-view.ts';
import { differencesOf } from './policy-differences.ts';
import { type SiteView, siteViewsOf } from './site-view.ts';
import type { ClusterReport, NodeReport } from './status-fetch.ts';

export type { SharedReason } from './partition-view.ts';

/** A node as its peers see it. */
export interface PeerObservations {
  /** The number of responding peers that know the node. */
  readonly voices: number;
  /** How many of them report it as suspect, down, stopped, or alive but unreachable. */
  readonly suspect: number;
  readonly down: number;
  readonly left: number;
  readonly unreached: number;
  /** Phi, lag, reply time and silence are the maximum over those peers; 0 if there are none. */
  readonly phiMax: number;
  readonly lagMs: number;
  /** How long it has been rebuilding, according to its peers. Its lag is at least this. */
  readonly rebuildingMs: number;
  readonly replyP95Ms: number;
  readonly silenceMs: number;
  /** The number of hints (rows) that its peers hold for it. */
  readonly hints: number;
}

/** A node's own status, and its peers' view of it. */
export interface NodeView extends Omit<NodeReport, 'foreignId'> {
  readonly zone: string;
  /** Absent in a cluster without sites. */
  readonly site?: string;
  readonly others: PeerObservations;
}

export interface ClusterView {
  readonly cluster: string;
  /** Absent while no responding node knows one. */
  readonly clusterId?: string;
  readonly epoch: number;
  readonly replicas: number;
  /** Absent in a cluster without sites. */
  readonly sites?: readonly SiteView[];
  /** The Dure versions of the responding nodes. */
  readonly versions: readonly string[];
  readonly verdict: Verdict;
  /** True if every node responded and has no outstanding work. */
  readonly settled: boolean;
  /** Worst first. */
  readonly reasons: readonly SharedReason[];
  /**
   * Advice if clients use locks or counters under an unsafe policy, otherwise empty. Does not affect the
   * verdict.
   */
  readonly advice: string;
  /** Sentences about the cluster state, which do not affect the verdict. */
  readonly notes: readonly string[];
  /** The latest backup that any node knows of. */
  readonly backup: BackupStatus | null;
  /** The change feed at the node that holds most of it. */
  readonly changes: ChangesStatus | null;
  /** What will become of the members that are down, according to the node that would act first. */
  readonly replacement: ReplacementStatus | null;
  /** See `NodeStatus.replaced` and `NodeStatus.maintenanceMs`. */
  readonly replaced: readonly ReplacedStatus[];
  readonly maintenanceMs: number;
  /** The groups of the responding nodes. */
  readonly groups: readonly GroupStatus[];
  /** Does not affect the verdict. */
  readonly withoutMajority: WithoutMajorityView | null;
  readonly nodes: readonly NodeView[];
}

/** Reasons that also concern the reporting node, so reports from different nodes are not merged. */
const perReporterCodes: ReadonlySet<string> = new Set<ReasonCode>([
  'member-unreachable',
  'hints-full',
  'hints-filling',
  'hints-unreadable',
]);

/** Builds the view. At least one node must have responded. */
export function clusterView({ nodes }: ClusterReport): ClusterView {
  const answers = nodes.flatMap(({ answer }) => (answer === undefined ? [] : [answer]));
  const first = answers[0];
  const views = nodes.map((report) => nodeView(report, answers));
  const clusterId = answers.find(({ clusterState }) => clusterState?.id)?.clusterState?.id;
  const shared = withPartitions(sharedReasons(answers), answers, nodes.length);
  const found = mergeMutual([
    ...nodes.flatMap((node) => foreignFindings(node, clusterId, shared)),
    ...shared,
    ...views.filter((_, at) => nodes[at]!.foreignId === undefined).flatMap(externalFindings),
    ...policyFindings(answers),
  ]);
  const reasons = found.filter((reason) => !isReportedForMachine(reason, found));
  const sorted = [
    ...reasons.filter(({ severity }) => severity === 'critical'),
    ...reasons.filter(({ severity }) => severity !== 'critical'),
  ];
  return {
    cluster: first?.cluster ?? '',
    ...(clusterId === undefined ? {} : { clusterId }),
    epoch: Math.max(0, ...answers.map(({ epoch }) => epoch)),
    replicas: first?.replicas ?? 0,
    ...(answers.some(({ sites }) => sites !== undefined) ? { sites: siteViewsOf(answers) } : {}),
    versions: [...new Set(answers.map(({ version }) => version))].sort(),
    verdict: sorted[0]?.severity ?? 'well',
    settled: answers.length === nodes.length && answers.every(({ settled }) => settled),
    reasons: sorted.map((reason) => withDownDetails(reason, views)),
    advice: adviceOf(answers),
    notes: notesOf(answers),
    backup: answers.flatMap(({ backup }) => backup ?? []).sort((a, b) => b.time - a.time)[0] ?? null,
    changes: answers.flatMap(({ changes }) => changes ?? []).sort((a, b) => b.bytes - a.bytes)[0] ?? null,
    ...replacementViewOf(answers),
    groups: groupsOf(answers),
    withoutMajority: withoutMajorityOf(answers),
    nodes: views,
  };
}

function replacementViewOf(
  answers: readonly StatusResponse[],
): Pick<ClusterView, 'replacement' | 'replaced' | 'maintenanceMs'> {
  const epoch = Math.max(0, ...answers.map((answer) => answer.epoch));
  const current = answers.filter((answer) => answer.epoch === epoch);
  // A node that is cut off finds more members down than the others do.
  const [replacement = null] = current
    .flatMap((answer) => answer.replacement ?? [])
    .sort((a, b) => a.nodes.length - b.nodes.length || a.inMs - b.inMs);
  const maintenanceMs = Math.max(0, ...current.map((answer) => answer.maintenanceMs ?? 0));
  return { replacement, replaced: current[0]?.replaced ?? [], maintenanceMs };
}

const commandOfFamily = { lock: 'SET NX', counter: 'INCR', watch: 'WATCH' } as const;

/** Returns one sentence of advice for the whole cluster, with an example prefix for each command family. */
function adviceOf(answers: readonly StatusResponse[]): string {
  const found = new Map<UpdateFamily, string>();
  for (const { family, prefix } of answers.flatMap(({ unsafeUpdates = [] }) => unsafeUpdates)) {
    if (prefix !== '' && !found.has(family)) found.set(family, prefix);
  }
  const example = found.get('lock') ?? found.get('counter') ?? found.get('watch');
  if (example === undefined) return '';
  const argument = example === HIDDEN_PREFIX ? 'PREFIX' : example.replace('…', '');
  const uses = [...found].map(([family, prefix]) => `${commandOfFamily[family]} (${prefix})`);
  return (
    `Locks and unique numbers need policy PC/EC (npx dure policy set ${argument} PC/EC); the keys of ` +
    `${uses.sort().join(', ')} have a different policy, and two clients may both succeed: under ` +
    'PA/EC in a network partition, under a leaderless policy in any failover.'
  );
}

function notesOf(answers: readonly StatusResponse[]): string[] {
  const states = answers.flatMap(({ node, clusterState }) =>
    clusterState ? [{ node, ...clusterState }] : [],
  );
  const notes: string[] = [];
  if (states.length === answers.length && states.every(({ id, hasState }) => id === undefined && !hasState)) {
    notes.push(
      'If this is a new cluster and a listed member will never start, remove it from members in every ' +
        'configuration, and restart the other nodes.',
    );
  }
  const unnamed = states.filter(({ id, hasState }) => id === undefined && hasState);
  const awaited = [...new Set(unnamed.flatMap(({ waitsFor }) => waitsFor))].sort();
  if (awaited.length > 0) {
    notes.push(
      `The cluster gets its id once all members run 0.6.0 or later, and waits for ${awaited.join(', ')}. ` +
        'Until then, users, policies, functions and settings cannot be changed.',
    );
  }
  const differing = states.filter(({ differingSettings }) => differingSettings.length > 0);
  for (const [settings, alike] of Map.groupBy(differing, (each) => each.differingSettings.join(', '))) {
    notes.push(
      `The configuration of ${alike.map(({ node }) => node).join(', ')} differs from the cluster in ${settings}, and the ` +
        "cluster's values apply. They change once all members have restarted with the same new ones.",
    );
  }
  return [...notes, ...new Set(answers.flatMap(({ migration }) => migration ?? []))];
}

/** Returns a reason for a member at whose address another cluster answers, unless its peers report that. */
function foreignFindings(
  { id, address, foreignId }: NodeReport,
  clusterId: string | undefined,
  reported: readonly SharedReason[],
): readonly SharedReason[] {
  const isReported = reported.some(({ code, subject }) => code === 'wrong-cluster' && subject === id);
  if (foreignId === undefined || isReported) return [];
  return [
    {
      code: 'wrong-cluster',
      severity: 'degraded',
      subject: id,
      what: `this is cluster ${clusterId}, but a node of cluster ${foreignId} answers at ${address}, the address of ${id}`,
      meaning: 'the two clusters exchange no data, and clients of that address see the other cluster',
      action:
        'stop the node that has the wrong data directory, and start it with the right one, or with an empty directory',
      saidBy: [],
    },
  ];
}

function nodeView(report: NodeReport, answers: readonly StatusResponse[]): NodeView {
  const { id, address, answer, problem } = report;
  const { zone = '', site } = answers[0]?.members.find((member) => member.id === id) ?? {};
  return {
    id,
    address,
    zone,
    ...(site === undefined ? {} : { site }),
    answer,
    problem,
    others: peerViewOf(id, answers),
  };
}

function peerViewOf(id: string, answers: readonly StatusResponse[]): PeerObservations {
  const observers: MemberStatus[] = [];
  let hints = 0;
  for (const answer of answers) {
    if (answer.node === id) continue;
    const member = answer.members.find((each) => each.id === id);
    if (member !== undefined) observers.push(member);
    hints += answer.hints?.targets.find(({ target }) => target === id)?.count ?? 0;
  }
  const max = (of: (member: MemberStatus) => number): number => Math.max(0, ...observers.map(of));
  return {
    voices: observers.length,
    suspect: observers.filter(({ status }) => status === 'suspect').length,
    down: observers.filter(({ status }) => status === 'down').length,
    left: observers.filter(({ status }) => status === 'left').length,
    unreached: observers.filter(({ status, reachable }) => status === 'alive' && !reachable).length,
    phiMax: max(({ phi }) => phi),
    lagMs: max(({ lagMs }) => lagMs),
    rebuildingMs: max(({ rebuildingMs }) => rebuildingMs),
    replyP95Ms: max(({ replyP95Ms }) => replyP95Ms),
    silenceMs: max(({ silenceMs }) => silenceMs),
    hints,
  };
}

/**
 * Merges reasons reported by several nodes. The worst severity wins; on a tie, the subject's own report wins.
 */
function sharedReasons(answers: readonly StatusResponse[]): readonly SharedReason[] {
  const shared = new Map<string, StatusReason & { saidBy: string[] }>();
  for (const { node, reasons } of answers) {
    for (const reason of reasons) {
      // A node has several certificates, and only it reports on them.
      const which = reason.code.startsWith('certificate-') ? reason.what : '';
      const key = `${reason.code} ${reason.subject} ${perReporterCodes.has(reason.code) ? node : ''} ${which}`;
      const known = shared.get(key);
      if (known === undefined) shared.set(key, { ...reason, saidBy: [node] });
      else {
        known.saidBy.push(node);
        const isWorse = reason.severity === 'critical' && known.severity !== 'critical';
        const isOwn = node === reason.subject && reason.severity === known.severity;
        if (isWorse || isOwn) {
          shared.set(key, { ...reason, saidBy: known.saidBy });
        }
      }
    }
  }
  return [...shared.values()];
}

/** Merges the reports of two nodes that cannot reach each other into one reason. */
function mergeMutual(reasons: readonly SharedReason[]): readonly SharedReason[] {
  const isMutual = (one: SharedReason, other: SharedReason): boolean =>
    one.code === 'member-unreachable' &&
    other.code === 'member-unreachable' &&
    one.saidBy[0] === other.subject &&
    other.saidBy[0] === one.subject;
  const result: SharedReason[] = [];
  for (const reason of reasons) {
    const at = result.findIndex((earlier) => isMutual(earlier, reason));
    if (at < 0) {
      result.push(reason);
      continue;
    }
    const one = result[at]!;
    const how = one.what.includes(' directly') ? ' directly' : '';
    result[at] = {
      ...one,
      what: `${one.saidBy[0]} and ${one.subject} cannot reach each other${how}; other nodes reach both`,
      saidBy: [...one.saidBy, ...reason.saidBy],
    };
  }
  return result;
}

/** Returns reasons for nodes whose policies differ from the others'. */
function policyFindings(answers: readonly StatusResponse[]): readonly SharedReason[] {
  const reports = answers.flatMap(({ node, policies }) =>
    policies === undefined ? [] : [{ node, known: policies }],
  );
  return differencesOf(reports).map(({ node, what, action }) => ({
    code: 'policies-differ',
    severity: 'degraded',
    subject: node,
    what,
    meaning:
      node === ''
        ? 'the consistency of a request may depend on the node that receives it; dure policy list shows both'
        : 'requests that it receives use the previous policies; dure policy list shows which',
    action: node === '' ? action : `nothing yet: ${action}; if not, check the network between the nodes`,
    saidBy: [],
  }));
}

/** Returns the reasons that are visible only from outside: a node does not respond, or is not serving. */
function externalFindings({ id, address, answer, problem, others }: NodeView): readonly SharedReason[] {
  if (answer !== undefined) {
    if (answer.fault === '') return [];
    return [
      {
        code: 'not-serving',
        severity: 'degraded',
        subject: id,
        what: `${id} is not accepting requests: ${answer.fault}`,
        meaning: 'its keys are served by their other replicas meanwhile',
        action: 'if it was drained, restart it; otherwise wait a moment, then check its log',
        saidBy: [],
      },
    ];
  }
  // Its peers already report it as down, stopped or suspect.
  if (others.down + others.left + others.suspect > 0) return [];
  return [
    {
      code: 'no-answer',
      severity: 'degraded',
      subject: id,
      what: `${id} does not answer at ${address}: ${problem}`,
      meaning:
        others.voices === 0
          ? 'its state is unknown'
          : others.unreached < others.voices
            ? 'the other nodes reach it, so its data is served; only its status is unavailable from here'
            : 'the other nodes cannot reach it either',
      action: 'if this persists, check its process and log, and the network from here to its HTTP port',
      saidBy: [],
    },
  ];
}

/** Reasons that say that a member is unavailable. */
const outageCodes: ReadonlySet<string> = new Set<SharedReason['code']>([
  'member-down',
  'member-suspect',
  'member-unreachable',
  'no-answer',
  'not-serving',
]);

/** Returns true if a reason only repeats, for a further process, what another says of its machine. */
function isReportedForMachine(
  { code, subject, saidBy }: SharedReason,
  reasons: readonly SharedReason[],
): boolean {
  if (!outageCodes.has(code)) return false;
  const machine = machineOf(subject);
  const ofMachine = reasons.filter((other) => outageCodes.has(other.code) && other.subject === machine);
  if (machine !== subject) return ofMachine.length > 0;
  const [reporter = ''] = code === 'member-unreachable' ? saidBy : [];
  return (
    reporter !== machineOf(reporter) && ofMachine.some((other) => other.saidBy[0] === machineOf(reporter))
  );
}

/** Adds to a `member-down` reason whether its machine runs, or else the cluster-wide count of pending hints. */
function withDownDetails(reason: SharedReason, views: readonly NodeView[]): SharedReason {
  if (reason.code !== 'member-down') return reason;
  const processes = views.filter(({ id }) => machineOf(id) === machineOf(reason.subject));
  if (processes.some(({ id, answer }) => id !== reason.subject && answer !== undefined))
    return {
      ...reason,
      action:
        `read the log of its machine, which runs, and restarts a process that has crashed or hangs; if ${reason.subject} ` +
        'is not back within three minutes, fix what the log reports, and restart "dure start" there',
    };
  const rows = processes.reduce((sum, { others }) => sum + others.hints, 0);
  if (rows === 0) return reason;
  const waiting = `${plural(rows, 'hint is', 'hints are')} pending for it on other nodes`;
  return { ...reason, meaning: `${reason.meaning}; ${waiting}` };
}
