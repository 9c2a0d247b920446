/** Builds the `GET /status` responses of a healthy cluster, which a test then modifies. */

import type { ClusterReport, NodeReport } from '../../src/http/client/status-fetch.ts';
import type { StatusResponse } from '../../src/http/status.ts';
import type { HintTargetStatus, LogsStatus, MemberStatus } from '../../src/node/api/status.ts';
import { isSettled, reasonsOf, verdictOf } from '../../src/node/api/verdict.ts';

const minuteMs = 60_000;

/** Makes a type deeply mutable. */
export type Draft<T> = T extends readonly (infer Item)[]
  ? Draft<Item>[]
  : T extends object
    ? { -readonly [Name in keyof T]: Draft<T[Name]> }
    : T;

type Optional =
  | 'change'
  | 'backup'
  | 'shrunkBackup'
  | 'changes'
  | 'replacement'
  | 'replaced'
  | 'maintenanceMs'
  | 'sites'
  | 'migration'
  | 'hasWeakerPolicy'
  | keyof LogsStatus;

export type AnswerDraft = Draft<Required<Omit<StatusResponse, Optional>> & Pick<StatusResponse, Optional>>;

/** Initially all nodes respond and are healthy. */
export class Statuses {
  readonly answers: AnswerDraft[];
  /** The nodes that do not respond, with the reason. */
  readonly silent: Map<string, string> = new Map();

  /** @param processes the ids of further processes */
  constructor(count = 3, ...processes: string[]) {
    const ids = [...Array.from({ length: count }, (_, i) => `n${i + 1}`), ...processes];
    this.answers = ids.map((id) => answerOf(id, ids));
  }

  of(id: string): AnswerDraft {
    return this.answers.find(({ node }) => node === id)!;
  }

  /** Returns the status of member `id` as node `by` reports it. */
  view(by: string, id: string): Draft<MemberStatus> {
    return this.of(by).members.find((member) => member.id === id)!;
  }

  /** Changes the status of `id` at all other nodes. */
  eachView(id: string, change: Partial<MemberStatus>): void {
    for (const { node } of this.answers) if (node !== id) Object.assign(this.view(node, id), change);
  }

  /** Makes `id` unresponsive, and down at all other nodes. */
  down(id: string, silenceMs: number): void {
    this.silent.set(id, 'nothing listens there');
    this.eachView(id, { status: 'down', reachable: false, phi: 1234.5, silenceMs, clockOffsetMs: null });
  }

  hint(by: string, target: string, change: Partial<HintTargetStatus>): void {
    const { hints } = this.of(by);
    const of: Draft<HintTargetStatus> = {
      target,
      count: 0,
      bytes: 0,
      oldestAgeMs: 0,
      state: 'waiting',
      delivered: 0,
      rowsPerSecond: 0,
      ...change,
    };
    hints.targets.push(of);
    hints.count += of.count;
    hints.bytes += of.bytes;
    hints.oldestAgeMs = Math.max(hints.oldestAgeMs, of.oldestAgeMs);
    this.view(by, target).lagMs = of.oldestAgeMs;
  }

  /** Computes each node's verdict, and returns the report that `dure status` would have fetched. */
  report(clockSkewed: ReadonlySet<string> = new Set()): ClusterReport {
    const nodes = this.answers.map((draft, i): NodeReport => {
      const answer = draft as StatusResponse;
      const reasons = reasonsOf(answer, { clockSkewed: clockSkewed.has(answer.node) });
      const withVerdict = { ...answer, reasons, verdict: verdictOf(reasons), settled: isSettled(answer) };
      const problem = this.silent.get(answer.node);
      return {
        id: answer.node,
        address: `127.0.0.1:${8371 + i}`,
        answer: problem === undefined ? withVerdict : undefined,
        problem: problem ?? '',
      };
    });
    return { nodes, problems: [] };
  }
}

function answerOf(id: string, ids: readonly string[]): AnswerDraft {
  return {
    node: id,
    version: '0.1.0',
    fault: '',
    authorities: {},
    cluster: 'shop',
    clusterState: {
      id: '5409'.repeat(8),
      version: 10,
      revision: 1,
      hasState: true,
      waitsFor: [],
      strangers: [],
      differingSettings: [],
    },
    epoch: 1,
    replicas: 3,
    wideShare: 0.25,
    hotSlot: 12_182,
    groupsCatchingUp: 0,
    uptimeMs: 192 * minuteMs,
    verdict: 'well',
    reasons: [],
    settled: true,
    members: ids.map((other, i) => ({
      id: other,
      host: '127.0.0.1',
      respPort: 6371 + i,
      httpPort: 8371 + i,
      zone: 'abc'[i % 3]!,
      state: 'owning',
      status: 'alive',
      reachable: true,
      phi: other === id ? 0 : 0.4,
      incarnation: 65_536,
      silenceMs: other === id ? 0 : 80,
      clockOffsetMs: 0,
      replyP95Ms: other === id ? 0 : 0.6,
      seenThrough: '',
      lagMs: 0,
      rebuildingMs: 0,
    })),
    policies: { atRunTime: 0, changedAt: 0, fingerprint: '0123456789abcdef', inForce: 'fedcba9876543210' },
    partitions: { count: 1024, withoutQuorum: 0, onStandIns: 0, onRebuilding: 0, strays: 0 },
    hints: {
      count: 0,
      bytes: 0,
      unreadable: 0,
      loading: false,
      bytesMax: 256 * 1024 * 1024,
      oldestAgeMs: 0,
      delivered: 0,
      targets: [],
    },
    repair: {
      running: false,
      comparisons: 2048,
      equal: 2048,
      differing: 0,
      unknown: 0,
      roundAgeMs: 5 * minuteMs,
      progress: 0,
      rowsSent: 0,
      rowsTaken: 0,
      timeShare: 0.004,
      descents: [],
    },
    horizon: {
      ageMs: 3 * minuteMs,
      alarmMs: 180 * minuteMs,
      held: 0,
      heldBy: '',
      reason: '',
      raised: 341,
      abandoned: 0,
    },
    past: {
      whole: true,
      unheard: 0,
      state: 'sure',
      generation: 0,
      partitions: 1024,
      vouched: 1024,
      vouchedLoosely: 0,
      progress: 1,
      rowsTaken: 0,
      sinceMs: 0,
      reason: '',
    },
    unsafeUpdates: [],
    siblings: {
      reads: 12,
      writes: 40,
      refused: 0,
      refusedAgoMs: null,
      refusedPrefix: '',
      refusedWhy: '',
      valuesMax: 32,
      valuesMost: 3,
      valuesMostPrefix: 'cart:',
      actorsMost: 3,
      actorsMostPrefix: 'cart:',
      rowBytesMost: 700,
      readsByValues: [28, 8, 4, 0, 0, 0, 0, 0],
      readsValuesSum: 57,
    },
    storage: {
      engine: 'disk',
      durable: true,
      state: 'ok',
      failure: '',
      bytesMemory: 64 * 1024 * 1024,
      bytesDisk: 1024 ** 3,
      rowsDamaged: 0,
    },
  };
}
