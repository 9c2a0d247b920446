/**
 * The commands that copy the whole cluster to a client. `redis-cli --rdb` gets one RDB file with SYNC, and a Redis or Valkey replica
 * follows the cluster with PSYNC (`replica-link.ts`).
 *
 * ```
 * > REPLCONF capa eof     > REPLCONF rdb-only 1     [> REPLCONF rdb-filter-only functions]     > SYNC
 * > REPLCONF listening-port 6379     > REPLCONF capa eof capa psync2     > PSYNC id offset
 * ```
 */

import type { Steps } from '../../base/steps.ts';
import { FeedOff, type FeedPage, type FeedStatus } from '../../node/api/changes.ts';
import { describeLibraryMismatch, describeMismatch, type ExportOptions } from '../../rdb/export-encoder.ts';
import { parseSafeInteger } from '../../resp/number.ts';
import { OK } from '../../resp/value.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import { waitTimeoutOf } from '../server/commands.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { Admission } from './admission.ts';
import { describeLeftOut } from './coverage.ts';
import { handshakeOf, REDIS_FORMAT, recordOptions } from './handshake.ts';
import { checkPermission } from './permission.ts';
import { ReplicaRefused, refusalsOf } from './refusals.ts';
import { ReplicaLink } from './replica-link.ts';
import { REPLICA_LINKS, replicasOf } from './replicas.ts';
import { endWait, Sender } from './sender.ts';
import { librariesOf, openSnapshot, SnapshotFile } from './snapshot-file.ts';

const errorUnknownClient = errorReply(
  'ERR SYNC serves only `redis-cli --rdb`, and PSYNC only a Redis or Valkey replica; use `dure export` for a file, or `dure changes follow` for the changes',
);
const errorPushes = errorReply('ERR SYNC and PSYNC need a connection without subscriptions or tracking');
const errorNoReplica = errorReply(
  'ERR no replica is connected to this node; ask the node that the replica names in REPLICAOF',
);
const errorReplicaGone = errorReply('ERR a replica has disconnected, and may lack writes; try again');

const errorSiblings = errorReply(
  'ERR a key has siblings, and the file would have only the newest; resolve them, or use "dure export FILE --drop-siblings"',
);
const feedOff = new ReplicaRefused({ cause: 'the change feed is off', action: 'run "dure changes enable"' });

const exportOptions: ExportOptions = {
  format: REDIS_FORMAT,
  onMismatch: (mismatch, key) => refuseFile(describeMismatch(mismatch, key)),
  onSiblings: () => refuse(errorSiblings),
};

function refuseFile(mismatch: string): never {
  refuse(errorReply(`ERR ${mismatch}; use "dure export FILE --for SERVER-VERSION"`));
}

function replconf(call: Call): void {
  const { args, session } = call;
  if (args.length % 2 === 0) syntaxError();
  if (args.length > 1 && isWord(args[1]!, 'ACK')) {
    const offset = parseSafeInteger(args[2]!);
    if (session.isReplica && offset !== undefined) REPLICA_LINKS.get(session)!.onAcknowledged(offset);
    call.silent();
    return;
  }
  recordOptions(call);
  call.reply(OK);
}

/** @throws CommandError */
function checkConnection(call: Call): void {
  const { session } = call;
  if (session.link.disconnect === undefined || session.isReplica) refuse(errorUnknownClient);
  if ((session.subscriptions?.size ?? 0) > 0 || session.tracking !== undefined) refuse(errorPushes);
  checkPermission(call);
}

/** @throws FeedOff */
function feedOf({ node }: Call): FeedStatus {
  const { status } = node.changes;
  if (status === undefined) throw new FeedOff();
  return status;
}

function sync(call: Call): void {
  const { session, context, node } = call;
  const { acceptsEndMark, isFileOnly, withKeys, withFunctions, port } = handshakeOf(session);
  if (!acceptsEndMark || !isFileOnly) {
    // A replica tries SYNC when its PSYNC has been refused, and logs this error last.
    if (port !== undefined) {
      checkConnection(call);
      feedOf(call);
    }
    refuse(errorUnknownClient);
  }
  checkConnection(call);
  context.audit?.logAction(session.requester, 'sync', '', 'started');
  const sender = new Sender(call);
  let file: SnapshotFile | undefined;
  function* send(): Steps<void> {
    const reader = withKeys ? yield* openSnapshot(call, sender) : undefined;
    try {
      const libraries = withFunctions ? librariesOf(call) : [];
      for (const { source } of libraries) {
        const mismatch = describeLibraryMismatch(REDIS_FORMAT, source);
        if (mismatch !== undefined) refuseFile(mismatch);
      }
      file = new SnapshotFile(call, sender, exportOptions, reader?.time ?? node.wall(), libraries);
      if (reader !== undefined) {
        yield* sender.nextTick();
        yield* file.sendKeys(reader);
      }
      file.end();
      session.link.close('after-replies');
    } finally {
      reader?.close();
    }
  }
  session.blocked = true;
  sender.run(send(), {
    onEnd: (error) => {
      if (error !== undefined && file !== undefined) {
        session.link.disconnect!('sync-failed', {
          error: error.text,
          meaning:
            'the RDB file that the client received is incomplete; the data in the cluster is unaffected',
        });
      }
      endWait(call, error);
    },
  });
}

/** `PSYNC replicationid offset`. The offset is that of the first byte that the replica lacks, counted from 1. */
function psync(call: Call): void {
  const { args, session, context } = call;
  const { acceptsEndMark, acceptsNewId, isFileOnly, withKeys, port } = handshakeOf(session);
  // A tool that takes each node for the master of a shard, as `dure import` does, would get all keys from each.
  if (args.length > 3 || port === undefined || !acceptsEndMark || !acceptsNewId || isFileOnly || !withKeys)
    refuse(errorUnknownClient);
  const offset = clampedIntegerOf(args[2]!) - 1;
  checkConnection(call);
  if (call.node.changes.status === undefined) new Admission(call, '').onRefused(feedOff);
  const link = new ReplicaLink(call, feedOf(call));
  context.audit?.logAction(session.requester, 'psync', '', 'started');
  session.isReplica = true;
  REPLICA_LINKS.set(session, link);
  const id = call.text(1);
  link.start(/^[0-9a-f]{40}$/.test(id) ? id : undefined, offset);
}

/** A refused replica has no link, but its operator may be about to promote it. @throws CommandError */
function checkNoneRefused({ context }: Call): void {
  const [refused] = refusalsOf(context.node).current;
  if (refused === undefined) return;
  const { address, cause, action } = refused;
  refuse(errorReply(`ERR the replica ${address} is refused, and lacks data: ${cause}; ${action}`));
}

/** `DURE.WAITREPLICAS timeout [PARTIAL]`: waits until the replicas of this node have every write that was acknowledged before. */
function waitReplicas(call: Call): void {
  const { args, session, node } = call;
  if (args.length > 3 || (args.length === 3 && !isWord(args[2]!, 'PARTIAL'))) syntaxError();
  const timeoutMs = waitTimeoutOf(args[1]!);
  const leftOut = describeLeftOut(feedOf(call));
  const links = replicasOf(call.context.server);
  checkNoneRefused(call);
  if (links.length === 0) refuse(errorNoReplica);
  if (leftOut !== undefined && args.length === 2) {
    const advice = 'add PARTIAL to wait for the other keys';
    refuse(
      errorReply(`ERR a replica lacks ${leftOut}, because the change feed does not cover them; ${advice}`),
    );
  }
  const deadline = timeoutMs === 0 ? Number.POSITIVE_INFINITY : node.monotonic() + timeoutMs;
  const sender = new Sender(call);
  function* wait(): Steps<void> {
    const latest = yield* sender.request<FeedPage | undefined>((done) =>
      node.changes.read({ after: 'latest', countMax: 1 }, done),
    );
    const { cursor } = latest!;
    for (const link of links) link.expedite(cursor);
    while (!links.every((link) => link.hasApplied(cursor))) yield* sender.nextTick();
  }
  session.blocked = true;
  sender.run(wait(), {
    onTick: () => {
      checkNoneRefused(call);
      if (links.some((link) => link.isOver)) refuse(errorReplicaGone);
      if (node.monotonic() >= deadline)
        refuse(errorReply(`ERR a replica still lacks writes after ${timeoutMs} ms; see INFO replication`));
    },
    onEnd: (error) => endWait(call, error ?? OK),
  });
}

export const REPLICATION_HANDLERS: HandlerTable = {
  replconf,
  sync,
  psync,
  'dure.waitreplicas': waitReplicas,
};
