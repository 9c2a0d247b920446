/**
 * P17: the change feed agrees with what the clients wrote and saw. A request's record is the one after which its token is in its key.
 *
 * 1. An acknowledged write has exactly one record, a failed one has none, and one of unknown outcome has at most one.
 * 2. All writes of a request are in the same record. So at every cursor, each transaction is whole, and the transfers sum to zero.
 * 3. The keys that a transaction read have, before its record, the values that it saw.
 * 4. The versions of a key explain all its reads and replies, in an order that respects real time.
 * 5. The records of a connection are in its order. Those of different connections are in the order of real time, except within the
 *    uncertainty of the clocks. A record's time lies within its request.
 * 6. The cursor of `latest`, and that of an empty page, follow the writes that they must.
 *
 * Commands that run as one transaction share a record, which holds only their combined effect. Where that may have happened, a value
 * that one of them replaced need not appear, and neither need the states that they saw in between.
 */

import { positionText } from '../../../src/rows/feed-position.ts';
import type { Coverage } from '../../monitors/coverage.ts';
import { CLOCK_UNCERTAINTY_MS, wallOf } from '../oracle.ts';
import type { Replay, Version } from './replay.ts';
import { keyOf, storeKeyOf } from './replica-model.ts';
import { type Access, ANY_KEY, type Request } from './requests.ts';
import { describePage, describeRecord, isBefore, type SeenPage, type SeenRecord } from './sequence.ts';

export interface FeedHistory {
  /** With only the accesses to covered keys. */
  readonly requests: readonly Request[];
  /** It reaches the end of the feed. */
  readonly replay: Replay;
  readonly pages: readonly SeenPage[];
  readonly hasWrongClocks: boolean;
  /** False in the mode `split`, where pipelined commands for different groups run concurrently. */
  readonly keepsPipelineOrder: boolean;
  readonly coverage: Coverage;
}

/** A request with the index of its record. */
interface Located {
  readonly request: Request;
  readonly index: number;
  readonly record: SeenRecord;
}

/** An access that the versions of its key must explain. */
interface Observation {
  readonly request: Request;
  readonly access: Access;
  /** The index of the version that it created, if that is known. */
  readonly created: number | undefined;
}

export function historyViolations(history: FeedHistory): string[] {
  return new Check(history).run();
}

class Check {
  readonly #history: FeedHistory;
  readonly #violations: string[] = [];
  readonly #located: Located[] = [];
  readonly #observations: Observation[] = [];
  /** The accesses that write, by key. */
  readonly #writes: ReadonlyMap<string, readonly Omit<Observation, 'created'>[]>;

  constructor(history: FeedHistory) {
    this.#history = history;
    const writes = history.requests
      .filter(({ outcome }) => outcome !== 'fail')
      .flatMap((request) =>
        request.accesses.filter(({ kind }) => kind !== 'read').map((access) => ({ request, access })),
      );
    this.#writes = Map.groupBy(writes, ({ access }) => access.key);
  }

  run(): string[] {
    for (const request of this.#history.requests) this.#locate(request);
    for (const [key, observations] of Map.groupBy(this.#observations, ({ access }) => access.key))
      this.#checkKey(key, observations);
    this.#checkConnections();
    if (!this.#history.hasWrongClocks) this.#checkTimes();
    for (const page of this.#history.pages) if (page.records.length === 0) this.#checkCursor(page);
    return this.#violations;
  }

  /** Returns the other writes of an access's key that may share its record. */
  #companionsOf(request: Request, access: Access): Access[] {
    return [access.key, ANY_KEY]
      .flatMap((key) => this.#writes.get(key) ?? [])
      .filter(({ request: other, access: write }) => {
        const overlaps = other.sentAt <= request.answeredAt && request.sentAt <= other.answeredAt;
        const isShared = other.isSet && request.isSet && other.node === request.node;
        return write !== access && overlaps && (isShared || other.connection === request.connection);
      })
      .map(({ access: write }) => write);
  }

  #locate(request: Request): void {
    const { replay, coverage, hasWrongClocks } = this.#history;
    const { name, outcome, sentAt, answeredAt } = request;
    const isAfterStart = sentAt >= replay.start.takenAt;
    const records: Set<number> = new Set();
    const missing: string[] = [];
    const reads: Access[] = [];
    for (const access of request.accesses) {
      const { key, token, fits, expireAt = Infinity } = access;
      const companions = this.#companionsOf(request, access);
      const isSeen = isAfterStart && outcome === 'ok' && fits !== undefined && companions.length === 0;
      if (token === undefined) {
        if (isSeen) this.#observations.push({ request, access, created: undefined });
        if (isSeen && access.kind === 'read') reads.push(access);
        continue;
      }
      const versions = replay.versionsOf(key);
      const appearances = appearancesOf(token, versions);
      if (appearances.length > (outcome === 'fail' ? 0 : 1))
        this.#violations.push(
          `${name} ended as ${outcome}, and the feed applies it to the key ${key} ${appearances.length} times`,
        );
      const [created] = appearances;
      if (!isAfterStart) continue;
      if (created === undefined) {
        const mayHaveExpired =
          expireAt < Infinity && (hasWrongClocks || expireAt <= wallOf(answeredAt) + CLOCK_UNCERTAINTY_MS);
        if (!mayHaveExpired && !companions.some(({ kind }) => kind === 'replace')) missing.push(key);
        continue;
      }
      if (created === 0) {
        this.#violations.push(`${replay.start.name} has ${name}, which was sent later`);
        continue;
      }
      records.add(versions[created]!.record);
      this.#observations.push({ request, access, created });
      if (isSeen && !fits(versions[created]!))
        this.#violations.push(`the reply to ${name} does not fit the key ${key} after its record`);
    }
    const hasTokens = request.accesses.some(({ token }) => token !== undefined);
    if (hasTokens && outcome === 'ok') coverage.count('changes', isAfterStart);
    if (missing.length > 0 && (outcome === 'ok' || records.size > 0))
      this.#violations.push(
        `${name} ended as ${outcome}, but the feed lacks its write of the key ${missing[0]}`,
      );
    if (records.size > 1) this.#violations.push(`${name} is divided among ${records.size} records`);
    const [index] = records;
    if (index === undefined) return;
    const record = replay.records[index]!;
    this.#located.push({ request, index, record });
    for (const { key, fits } of reads) {
      if (!fits!(replay.versionsOf(key).findLast((version) => version.record < index)!))
        this.#violations.push(
          `${name} read another value of the key ${key} than the feed has before ${describeRecord(record)}`,
        );
    }
  }

  /** Each observation takes the earliest version that it can, which leaves the most choices to the later ones. */
  #checkKey(key: string, observations: readonly Observation[]): void {
    const { replay } = this.#history;
    const versions = replay.versionsOf(key);
    const placed: { readonly request: Request; readonly version: number }[] = [];
    const inOrder = observations.toSorted((a, b) => a.request.answeredAt - b.request.answeredAt || 0);
    for (const { request, access, created } of inOrder) {
      let earlier: (typeof placed)[number] | undefined;
      for (const one of placed)
        if (one.request.answeredAt < request.sentAt && one.version >= (earlier?.version ?? 0)) earlier = one;
      const floor = earlier?.version ?? 0;
      const version = created ?? versions.findIndex((each, at) => at >= floor && access.fits!(each));
      // A snapshot may have a write that is committed later, and until then a read returns a version from before the snapshot.
      const mayPrecedeStart =
        replay.start.changes.included.length > 0 &&
        !placed.some((one) => one.version > 0 && one.request.answeredAt < request.sentAt);
      if (created === undefined && mayPrecedeStart && (version < 0 || floor === 0)) continue;
      if (version >= (created === undefined ? floor : floor + 1)) placed.push({ request, version });
      else {
        const where = earlier === undefined ? '' : ` after that of ${earlier.request.name}`;
        this.#violations.push(`the feed has no version of the key ${key} for ${request.name}${where}`);
        return;
      }
    }
  }

  /** A request of unknown outcome may take effect after later ones. */
  #checkConnections(): void {
    const { keepsPipelineOrder } = this.#history;
    for (const own of Map.groupBy(this.#located, ({ request }) => request.connection).values()) {
      for (const [at, { request, index }] of own.entries()) {
        const precedes = ({ outcome, answeredAt }: Request): boolean =>
          outcome === 'ok' && (keepsPipelineOrder || answeredAt < request.sentAt);
        const passed = own.slice(0, at).find((earlier) => index < earlier.index && precedes(earlier.request));
        if (passed !== undefined)
          this.#violations.push(
            `the feed has ${request.name} before ${passed.request.name}, which its connection sent first`,
          );
      }
    }
  }

  #checkTimes(): void {
    /** The one that was sent last, among those with an earlier record. */
    let latest: Request | undefined;
    for (const { request, record } of this.#located.toSorted((a, b) => a.index - b.index)) {
      const { name, sentAt, answeredAt } = request;
      if (
        record.time < wallOf(sentAt) - CLOCK_UNCERTAINTY_MS ||
        record.time > wallOf(answeredAt) + CLOCK_UNCERTAINTY_MS
      )
        this.#violations.push(`${describeRecord(record)} of ${name} has the time ${record.time}`);
      const earlyMs = ((latest?.sentAt ?? 0) - answeredAt) / 1000;
      if (earlyMs > CLOCK_UNCERTAINTY_MS)
        this.#violations.push(
          `the feed has ${latest!.name} before ${name}, which was acknowledged ${earlyMs} ms earlier`,
        );
      else if (earlyMs > 0)
        this.#history.coverage.tally('records that follow a later write of another connection');
      if (latest === undefined || sentAt > latest.sentAt) latest = request;
    }
  }

  #checkCursor(page: SeenPage): void {
    for (const { request, record } of this.#located) {
      const isLater = isBefore(page.cursor, record.position);
      const isAcknowledged =
        request.answeredAt < page.sentAt && (page.isLatest || request.node === page.node);
      if (isLater ? isAcknowledged : page.isLatest && request.sentAt > page.answeredAt) {
        const side = isLater ? 'before' : 'after';
        this.#violations.push(
          `${describePage(page)} ends ${side} ${request.name}, which is at ${positionText(record.position)}`,
        );
        return;
      }
    }
  }
}

/** Returns the index of each version that has a token once more than the one before. */
function appearancesOf(token: string, versions: readonly Version[]): number[] {
  let before = 0;
  return versions.flatMap(({ content = '' }, index) => {
    let count = content.startsWith(token.slice(1)) && token[0] === ';' ? 1 : 0;
    for (let at = content.indexOf(token); at >= 0; at = content.indexOf(token, at + 1)) count++;
    const added = Math.max(0, count - before);
    before = count;
    return new Array<number>(added).fill(index);
  });
}

/**
 * Checks pushes to lists without replaying them, which needs no snapshot: the record of a push has its token as an argument.
 * @param records all that were written since the requests were sent
 */
export function missingPushes(requests: readonly Request[], records: readonly SeenRecord[]): string[] {
  const commands = records.flatMap((record) => record.commands);
  const byKey = Map.groupBy(commands, (command) => storeKeyOf(command.database, keyOf(command) ?? ''));
  return requests.flatMap(({ name, outcome, accesses }) =>
    accesses.flatMap(({ key, kind, token }) => {
      if (outcome !== 'ok' || kind !== 'push') return [];
      const isRecorded = byKey.get(key)?.some(({ words }) => words.some((word) => `;${word}` === token));
      return isRecorded ? [] : `${name} was sent after the feed had been enabled, but has no record`;
    }),
  );
}
