/**
 * Sends the accesses that this node has recorded to the replicas of their keys, and answers OBJECT IDLETIME and
 * OBJECT FREQ. A read involves only some replicas, but any of them may evict the key.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { ACCESS_QUERY, ACCESS_REPLY, ACCESSES } from '../../../wire/eviction-messages.ts';
import { writeFamilyHeader } from '../../../wire/messages.ts';
import type { KeyAccess } from '../../api/eviction.ts';
import type { Link } from '../../cluster/peers/links.ts';
import { hasWaitedForSlow } from '../../cluster/peers/slow-waits.ts';
import type { Access } from '../../execution/capacity/access-table.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import type { EvictionContext } from './dependencies.ts';

const shareIntervalMs = 20;
const accessesPerMessage = 0xffff;

export class AccessSharing {
  readonly #context: EvictionContext;
  #shareAt = 0;

  constructor(context: EvictionContext) {
    this.#context = context;
  }

  tick(now: number): void {
    const { accesses, links } = this.#context;
    if (now < this.#shareAt) return;
    this.#shareAt = now + shareIntervalMs;
    for (const [plan, unshared] of accesses.takeUnshared()) {
      for (const id of plan.targets) {
        const link = links.get(id);
        if (link?.live === true) this.#send(link, unshared);
      }
    }
  }

  #send(link: Link, unshared: readonly number[]): void {
    for (let first = 0; first < unshared.length; first += 2 * accessesPerMessage) {
      const writer = this.#context.links.deferredWriter(link);
      if (writer === undefined) return;
      const end = Math.min(unshared.length, first + 2 * accessesPerMessage);
      writeFamilyHeader(writer, ACCESSES, 0);
      writer.u16((end - first) / 2);
      for (let at = first; at < end; at += 2) {
        writer.u32(unshared[at]!);
        writer.u8(unshared[at + 1]!);
      }
    }
  }

  onAccesses(reader: ByteReader): void {
    for (let left = reader.u16(); left > 0; left--) this.#context.accesses.merge(reader.u32(), reader.u8());
  }

  onQuery(link: Link, id: number, reader: ByteReader): void {
    const access = this.#context.accesses.ofKey(reader.text());
    const writer = this.#context.links.writer(link);
    if (writer === undefined) return;
    writeFamilyHeader(writer, ACCESS_REPLY, id);
    writer.u8(access === undefined ? 0 : 1);
    if (access === undefined) return;
    writer.u48(access.ageMs);
    writer.u8(access.frequency);
  }

  onReply(link: Link, id: number, reader: ByteReader): void {
    const access = reader.u8() === 0 ? undefined : { ageMs: reader.u48(), frequency: reader.u8() };
    const request = this.#context.inFlight.get(id);
    if (request instanceof AccessQuery) request.answeredBy(link.member.id, access);
  }

  /** See `KeysApi.readAccess`. */
  read(rowKey: RowKey, writtenAt: number, done: (access: KeyAccess) => void): void {
    const { accesses, plans } = this.#context;
    const answer = (recorded: Access | undefined): void => {
      const { ageMs, frequency } = accesses.withWrite(recorded, writtenAt);
      done({ idleMs: ageMs, frequency: accesses.countsFrequency ? frequency : undefined });
    };
    if (accesses.isShared && plans.of(rowKeySlot(rowKey)).selfIsReplica) answer(accesses.ofKey(rowKey));
    else new AccessQuery(this.#context, answer).start(rowKey);
  }
}

/** Asks all live members for their last access to a key. It never fails: a silent member has seen none. */
class AccessQuery extends InFlightRequest {
  readonly #context: EvictionContext;
  readonly #done: (access: Access | undefined) => void;
  readonly #waiting: Set<NodeId> = new Set();
  #access: Access | undefined = undefined;
  readonly #beganAt: number;

  constructor(context: EvictionContext, done: (access: Access | undefined) => void) {
    super(context.now() + context.limits.silenceMaxMs);
    this.#context = context;
    this.#done = done;
    this.#beganAt = context.now();
  }

  start(rowKey: RowKey): void {
    const { accesses, inFlight, links, self } = this.#context;
    inFlight.add(this);
    this.#waiting.add(self);
    for (const link of inFlight.closed ? [] : links.all()) {
      const writer = link.live ? links.writer(link) : undefined;
      if (writer === undefined) continue;
      this.#waiting.add(link.member.id);
      writeFamilyHeader(writer, ACCESS_QUERY, this.id);
      writer.text(rowKey);
    }
    this.answeredBy(self, accesses.ofKey(rowKey));
  }

  answeredBy(peer: NodeId, access: Access | undefined): void {
    if (!this.#waiting.delete(peer)) return;
    if (access !== undefined) {
      const { ageMs, frequency } = this.#access ?? access;
      this.#access = {
        ageMs: Math.min(ageMs, access.ageMs),
        frequency: Math.max(frequency, access.frequency),
      };
    }
    if (this.#waiting.size === 0) this.expire();
  }

  override peerLost(peer: NodeId): void {
    this.answeredBy(peer, undefined);
  }

  override tick(now: number): void {
    if (hasWaitedForSlow(this.#context.links, this.#waiting, now - this.#beganAt, 'brief')) this.expire();
  }

  override expire(): void {
    this.#waiting.clear();
    this.#context.inFlight.remove(this);
    this.#done(this.#access);
  }
}
