/**
 * Per-member state of the disk check (`disk-loss-detector.ts`).
 *
 * Each member is asked once for its record of this node. It receives no acknowledgement or progress report
 * (DISK_RECORD_MARK) until its answer is durably noted, so an answer never describes the run that asks.
 * Members may change meanwhile: a new one has no record, and a departed one is not waited for.
 *
 * An answer is compared with the disk's state at startup. A node may start, accept writes and restart while a
 * member is unavailable, and the new writes would hide the loss. So the state at the first such startup is
 * stored for each member until that member answers.
 */

import { compareReadings } from '../../../causality/hlc.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Replica } from '../../../replica/replica.ts';
import type { DiskRecord } from '../../../wire/disk-record-messages.ts';
import type { Link } from '../../cluster/peers/links.ts';
import { encodeExpected, expectedRecordsKey, readExpected } from './expected-records.ts';

/** Interval at which an unchanged progress report is repeated, in milliseconds. */
const reportAgainMs = 10_000;
/**
 * Members per progress report. In a large cluster each is updated less often, but some are always current.
 */
const reportsAtATime = 3;

/** The state of one member in this run. */
export class PeerAnswer {
  readonly link: Link;
  /** The `Link.generation` of the connection last seen. */
  generation: number;
  /** The upper bound for its record; undefined once it has answered. */
  expected: DiskRecord | undefined;
  askedAt = 0;
  reportedAt: number = Number.NEGATIVE_INFINITY;
  reported: DiskRecord | undefined = undefined;

  constructor(link: Link, expected: DiskRecord | undefined) {
    this.link = link;
    this.generation = link.generation;
    this.expected = expected;
    link.withheld = [];
  }

  /** True once it has answered. */
  get hasAnswered(): boolean {
    return this.expected === undefined;
  }

  /** Releases the withheld acknowledgements, now that its answer is durably noted. */
  releaseAcknowledgements(): void {
    const withheld = this.link.withheld ?? [];
    this.link.withheld = undefined;
    for (const acknowledgement of withheld) acknowledgement.stored(undefined);
  }

  /** Returns true if it is due a progress report, because the disk has advanced or the last report is old. */
  isReportDue(record: DiskRecord, now: number): boolean {
    const { link, reported, reportedAt } = this;
    if (link.withheld !== undefined || !link.up) return false;
    if (reported === undefined || now - reportedAt >= reportAgainMs) return true;
    return (
      reported.generation !== record.generation ||
      reported.reserved !== record.reserved ||
      compareReadings(reported, record) !== 0
    );
  }
}

export class PeerAnswers {
  readonly #answers: Map<NodeId, PeerAnswer> = new Map();
  /** Members that answered and then left. If one rejoins, its record can only have advanced in this run. */
  readonly #departed: Set<NodeId> = new Set();
  /** The disk's state at startup, or the reset state after a loss. */
  #initial: DiskRecord = { generation: 0, actor: 0, reserved: 0, time: 0, logical: 0 };
  /** The metadata record is out of date because storing it failed. */
  #isDirty = false;

  constructor(links: Iterable<Link>) {
    for (const link of links) this.#answers.set(link.member.id, new PeerAnswer(link, this.#initial));
  }

  /**
   * Loads the expected records of members that had not answered. All others expect `opened`, the disk's
   * current state.
   * @returns false if the metadata record is damaged.
   */
  load(storage: Storage, opened: DiskRecord): boolean {
    this.#initial = opened;
    const stored = readExpected(storage);
    for (const [id, answer] of this.#answers) answer.expected = stored?.get(id) ?? opened;
    return stored !== undefined;
  }

  /**
   * Resets the expected records after a loss. Members that have not answered can only remember the state
   * before it.
   * @param keepsTimes each member's expected time stays as it is
   */
  resetExpected(record: DiskRecord, keepsTimes: boolean): void {
    this.#initial = record;
    for (const answer of this.#answers.values()) {
      if (answer.expected === undefined) continue;
      answer.expected = keepsTimes ? { ...record, time: answer.expected.time } : record;
    }
  }

  /** Stores which members have answered. Only then may their records advance. */
  store(replica: Replica): void {
    this.#isDirty = false;
    const answered = this.answered();
    const unanswered = [...this.#answers].flatMap(([id, { expected }]) =>
      expected === undefined ? [] : [{ id, expected }],
    );
    replica.writeMetadata(expectedRecordsKey, encodeExpected(unanswered), {
      stored: (error) => {
        if (error !== undefined) this.#isDirty = true;
        else for (const answer of answered) answer.releaseAcknowledgements();
      },
    });
  }

  /** Retries `store` if it failed. */
  retryStore(replica: Replica): void {
    if (this.#isDirty) this.store(replica);
  }

  get(id: NodeId): PeerAnswer | undefined {
    return this.#answers.get(id);
  }

  all(): IterableIterator<PeerAnswer> {
    return this.#answers.values();
  }

  get size(): number {
    return this.#answers.size;
  }

  /** Returns the members that have answered. */
  answered(): PeerAnswer[] {
    return [...this.#answers.values()].filter(({ hasAnswered }) => hasAnswered);
  }

  /** Number of members that have not answered. */
  get unansweredCount(): number {
    return this.size - this.answered().length;
  }

  /**
   * Updates the members to match the links. A member that left and rejoined gets a new entry, which counts as
   * answered if the old one did.
   * @returns the added members, and whether the membership changed.
   */
  setMembers(links: Iterable<Link>): { readonly added: readonly PeerAnswer[]; readonly isChanged: boolean } {
    const before = new Map(this.#answers);
    this.#answers.clear();
    const added: PeerAnswer[] = [];
    for (const link of links) {
      const { id } = link.member;
      const known = before.get(id);
      if (known?.link === link) {
        before.delete(id);
        this.#answers.set(id, known);
      } else {
        added.push(new PeerAnswer(link, this.#initial));
        this.#answers.set(id, added.at(-1)!);
      }
    }
    for (const [id, { hasAnswered }] of before) if (hasAnswered) this.#departed.add(id);
    for (const answer of added) if (this.#departed.has(answer.link.member.id)) answer.expected = undefined;
    return { added, isChanged: added.length + before.size > 0 };
  }

  /** Returns the members to send a progress report now: those that have waited longest. */
  dueForReport(record: DiskRecord, now: number): readonly PeerAnswer[] {
    const due = [...this.#answers.values()].filter((answer) => answer.isReportDue(record, now));
    if (due.length <= reportsAtATime) return due;
    return due.sort((a, b) => a.reportedAt - b.reportedAt).slice(0, reportsAtATime);
  }
}
