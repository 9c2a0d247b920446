/**
 * Gives FLUSHALL or FLUSHDB one place in the logs, if the flush does not run as a transaction, or if that transaction covers only the
 * cluster lane. Under the default policy the transaction is enough. "Pauses" in docs/internals/flushes.md lists the cases.
 *
 * A flush mark must lie above everything that a group wrote before the flush, or old keys would survive. It must lie below
 * everything written afterwards, or new keys would vanish. So each group logs a pause and stops writing, the mark is chosen above
 * the times of their logs, and each group resumes by logging the mark. If there is no transaction and only one group is
 * concerned, no pause is needed: its leader chooses the mark like the timestamp of any write.
 */

import { byteString } from '../../../base/bytes.ts';
import { CodedError, caught } from '../../../base/errors.ts';
import { databaseSlot } from '../../../ring/databases.ts';
import { encodeTimestamp, type Timestamp } from '../../../rows/row.ts';
import type { FlushDone, UpdateReply } from '../../api/api.ts';
import { nextTimestamp } from '../../cluster/identity/timestamps.ts';
import { INTER_SITE_TRIPS } from '../../execution/admission/admission.ts';
import type { GroupsContext } from '../context.ts';
import { type Control, type Environment, liveCountOf } from '../environment.ts';
import type { Group } from '../layout.ts';

type Replies = ReadonlyMap<Group, UpdateReply | CodedError>;

/** Commits a flush as a transaction of the cluster lane. */
export type CommitFlush = (done: (mark: Timestamp | CodedError) => void) => void;

/** See `Groups.flush`. */
export function flushGroups(
  environment: Environment,
  database: number | undefined,
  deadline: number,
  onMark: (mark: Timestamp) => void,
  done: FlushDone,
  commit: CommitFlush | undefined,
): void {
  const { context, layout, random } = environment;
  const askAll = (
    groups: readonly Group[],
    control: Control,
    then: (replies: Replies) => void,
    timeoutMs = deadline - context.now(),
  ): void => {
    const replies: Map<Group, UpdateReply | CodedError> = new Map();
    if (groups.length === 0) then(replies);
    for (const group of groups)
      environment.control(
        group,
        control,
        (error, reply) => replies.set(group, error ?? reply).size === groups.length && then(replies),
        { timeoutMs },
      );
  };

  const inOneGroup = (group: Group): void =>
    askAll([group], { type: 'flush', database, above: byteString(context.identity.highest()) }, (replies) => {
      const reply = replies.get(group);
      if (reply instanceof CodedError) return done(reply);
      onMark(reply as Timestamp);
      done(hasNoNewOwner() ? undefined : errorInterrupted);
    });

  const inSeveralGroups = (groups: readonly Group[]): void => {
    const id = random.u32();
    const { silenceMaxMs, requestTimeoutMs } = context.limits;
    const timeoutMs = Math.ceil(
      Math.min(silenceMaxMs, requestTimeoutMs) + INTER_SITE_TRIPS * context.interSiteRoundTripMs,
    );
    const resume = (mark: Timestamp | CodedError): void => {
      if (mark instanceof CodedError) {
        askAll(groups, { type: 'resume', id }, () => {}, timeoutMs);
        done(mark);
        return;
      }
      onMark(mark);
      // A group replies 1 if its pause has lasted until now. Otherwise it may have executed writes that the mark does not order.
      askAll(groups, { type: 'resume', id, database, mark: byteString(mark) }, (resumed) => {
        const isOrdered = [...resumed.values()].every((reply) => reply === 1) && hasNoNewOwner();
        done(isOrdered ? undefined : errorInterrupted);
      });
    };
    askAll(groups, { type: 'pause', id, timeoutMs }, (paused) => {
      const error = [...paused.values()].find((reply) => reply instanceof CodedError);
      if (error !== undefined) resume(new CodedError(error.code, 'fail', error.message));
      else if (commit === undefined) resume(chooseMark(context));
      else commit(resume);
    });
  };

  // A membership change may form a group after the flush began, which then logs no mark. That is harmless while the group
  // only receives copies. Once it owns partitions, it may have run writes that are not ordered with the flush, so the outcome
  // of the flush is unknown.
  const hasNoNewOwner = (): boolean =>
    [...environment.layout.groups.values()].every(({ id, isOwner }) => !isOwner || layout.groups.has(id));

  // A database other than 0 lies in one partition. The group of partition 0 is the wide group, which may have borrowed that one.
  const partition = database ? layout.topology.read.partitionOfSlot(databaseSlot(database)) : undefined;
  const groups = [...layout.groups.values()].filter(
    (group) =>
      liveCountOf(context, group) >= group.quorum &&
      (commit === undefined || !group.isInClusterLane) &&
      (partition === undefined || group.partitions.has(partition) || group.partitions.has(0)),
  );
  // The origin first finds all leaders, so that no group stays paused while another holds an election. It also waits for the pauses
  // of earlier flushes, so that requests can run in between. A group that cannot elect a leader commits no writes, so the
  // flush need not be ordered with it.
  askAll(groups, { type: 'await-resume' }, (replies) => {
    const led = groups.filter(
      (group) => (replies.get(group) as CodedError | undefined)?.code !== 'quorum-unreachable',
    );
    if (led.length === 1 && commit === undefined) inOneGroup(led[0]!);
    else inSeveralGroups(led);
  });
}

const errorInterrupted = new CodedError(
  'quorum-unreachable',
  'unknown',
  'some replicas did not take the flush in time; it may take effect, possibly in part; flush again',
);

function chooseMark(context: GroupsContext): Timestamp | CodedError {
  return caught(() => encodeTimestamp(nextTimestamp(context, 'flushed')));
}
