/**
 * The node's entry point for snapshots. It serves requests for its own storage, relays those for other members, and
 * runs the reader of a cluster snapshot for `redis-cli --rdb`. See docs/internals/backups.md.
 */

import { type ByteReader, utf8Bytes, utf8Text } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { FeedPosition } from '../../../rows/feed-position.ts';
import { FAMILY_SNAPSHOTS } from '../../../wire/messages.ts';
import {
  SNAPSHOT_FAILED,
  SNAPSHOT_REPLY,
  SNAPSHOT_REQUEST,
  writeSnapshotMessage,
} from '../../../wire/snapshot-messages.ts';
import type { SnapshotDone, SnapshotReplyDone } from '../../api/snapshot.ts';
import type { FamilyHandler } from '../../cluster/peers/handler.ts';
import type { Link } from '../../cluster/peers/links.ts';
import type { HintRegistry } from '../../leaderless/handoff/hint-registry.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import { ClusterSnapshot, RENEW_INTERVAL_MS } from './cluster-snapshot.ts';
import type { SnapshotsContext } from './dependencies.ts';
import { MemoryPartStore } from './key-assembler.ts';
import { LocalSnapshots } from './local-snapshots.ts';
import { openSnapshot } from './opening.ts';
import type { ReplacedValues } from './replaced-values.ts';

const relayTimeoutMs = 10_000;
/** The largest collection that a node exports by itself. `dure export` keeps the parts on disk instead. */
const partBytesMax = 256 * 1024 * 1024;

/** A request that was passed to another member. */
class RelayedRequest extends InFlightRequest {
  readonly #context: SnapshotsContext;
  readonly #peer: NodeId;
  readonly #done: SnapshotReplyDone;

  constructor(context: SnapshotsContext, peer: NodeId, done: SnapshotReplyDone) {
    super(context.now() + relayTimeoutMs);
    this.#context = context;
    this.#peer = peer;
    this.#done = done;
  }

  finish(error: CodedError | undefined, reply: Uint8Array | undefined): void {
    this.#context.inFlight.remove(this);
    this.#done(error, reply);
  }

  override expire(): void {
    this.finish(
      new CodedError('deadline-exceeded', 'none', `${this.#peer} did not answer in time`),
      undefined,
    );
  }

  override peerLost(peer: NodeId): void {
    if (peer === this.#peer) this.finish(unreachable(peer), undefined);
  }

  override framesLost(peer: NodeId): void {
    this.peerLost(peer);
  }
}

function unreachable(peer: NodeId): CodedError {
  return new CodedError('unavailable', 'none', `${peer} cannot be reached`);
}

export class SnapshotHandler implements FamilyHandler {
  readonly family: number = FAMILY_SNAPSHOTS;
  readonly local: LocalSnapshots;
  readonly #context: SnapshotsContext;
  readonly #random: Random;
  /** The cluster snapshots that this node reads. */
  readonly #readers: Set<ClusterSnapshot> = new Set();
  #renewAt = 0;

  constructor(
    context: SnapshotsContext,
    hints: HintRegistry,
    replaced: ReplacedValues,
    random: Random,
    wake: () => void,
  ) {
    this.#context = context;
    this.#random = random;
    this.local = new LocalSnapshots(context, hints, replaced, wake);
  }

  /** Passes a request of `codec.ts` to a member, which may be this node. */
  request(node: NodeId, request: Uint8Array, done: SnapshotReplyDone): void {
    const { self, links, inFlight, limits } = this.#context;
    const link = links.get(node);
    if (inFlight.closed) done(unreachable(node), undefined);
    else if (node === self) this.local.serve(request, done);
    else if (link?.live !== true || !link.up) done(unreachable(node), undefined);
    else if (inFlight.unanswered >= limits.requestsMax)
      done(new CodedError('overloaded', 'none', 'too many requests are in flight'), undefined);
    else {
      const writer = links.writer(link);
      if (writer === undefined) {
        done(unreachable(node), undefined);
        return;
      }
      const relayed = new RelayedRequest(this.#context, node, done);
      inFlight.add(relayed);
      writeSnapshotMessage(writer, SNAPSHOT_REQUEST, relayed.id, request);
    }
  }

  /** Opens a snapshot of the whole cluster. */
  read(done: SnapshotDone, changesAfter?: FeedPosition): void {
    const nodes = this.#context.topology.members.map(({ id }) => id);
    const send = this.request.bind(this);
    openSnapshot({ nodes, send, random: this.#random }, (error, opened) => {
      if (opened === undefined) return done(error, undefined);
      const reader = new ClusterSnapshot(opened, new MemoryPartStore(partBytesMax), undefined, changesAfter);
      this.#readers.add(reader);
      done(undefined, reader);
    });
  }

  message(link: Link, type: number, id: number, reader: ByteReader): void {
    if (type !== SNAPSHOT_REQUEST && type !== SNAPSHOT_REPLY && type !== SNAPSHOT_FAILED)
      throw new CodedError('protocol', 'none', `snapshot message of unknown type ${type}`);
    const body = reader.blob();
    const { links, inFlight } = this.#context;
    if (type === SNAPSHOT_REQUEST) {
      const { generation } = link;
      this.local.serve(body, (error, reply) => {
        const writer = link.generation === generation ? links.writer(link) : undefined;
        if (writer === undefined) return;
        if (reply !== undefined) writeSnapshotMessage(writer, SNAPSHOT_REPLY, id, reply);
        else writeSnapshotMessage(writer, SNAPSHOT_FAILED, id, utf8Bytes(error!.message));
      });
      return;
    }
    const relayed = inFlight.get(id);
    if (!(relayed instanceof RelayedRequest)) return;
    // The frame's buffer is reused, so the reply is copied.
    if (type === SNAPSHOT_REPLY) relayed.finish(undefined, new Uint8Array(body));
    else relayed.finish(new CodedError('unavailable', 'none', utf8Text(body)), undefined);
  }

  tick(now: number): void {
    this.local.tick(now);
    if (this.#readers.size === 0 || now < this.#renewAt) return;
    this.#renewAt = now + RENEW_INTERVAL_MS;
    for (const reader of this.#readers) {
      if (reader.isClosed) this.#readers.delete(reader);
      else reader.renew();
    }
  }

  endIteration(): void {
    this.local.endIteration();
  }
}
