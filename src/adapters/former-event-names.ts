/**
 * Keeps alerting rules that match the log event names of release 0.2.0 working: a renamed event is written a second
 * time under its former name, with `deprecatedBy` naming the current one.
 *
 * This log belongs below the one that deduplicates alarms, which would count the two lines as separate causes.
 */

import type { LogFields, LogLevel } from '../ports/log.ts';
import type { FlushableLog } from './deduplicating-log.ts';

/** The former name of each renamed event, by its current name. */
export const FORMER_EVENT_NAMES: ReadonlyMap<string, string> = new Map([
  ['topology-change-stalled', 'page-not-turned'],
  ['topology-fetched', 'topology-heard'],
  ['topology-rejected', 'topology-not-taken'],
  ['members-file-write-failed', 'members-not-noted'],
  ['join-blocked', 'join-waits'],
  ['requests-resumed', 'requests-taken'],
  ['join-rejected', 'newcomer-refused'],
  ['join-token-created', 'token-made'],
  ['ca-created', 'authority-made'],
  ['peer-connection-closed', 'pipe-closed'],
  ['peer-unauthenticated', 'peer-unproven'],
  ['gossip-refuted', 'rumour-contradicted'],
  ['clock-skew-detected', 'clock-doubted'],
  ['clock-skew-cleared', 'clock-trusted'],
  ['rebuild-completed', 'disk-whole'],
  ['tombstone-gc-stalled', 'horizon-held'],
  ['hint-cutoff-damaged', 'hint-floor-damaged'],
  ['storage-quarantined', 'storage-set-aside'],
  ['storage-space-recovered', 'storage-space-back'],
  ['stop-timed-out', 'stop-cut-short'],
]);

export function withFormerEventNames(log: FlushableLog): FlushableLog {
  return {
    write(level: LogLevel, event: string, fields?: LogFields): void {
      log.write(level, event, fields);
      const former = FORMER_EVENT_NAMES.get(event);
      if (former !== undefined) log.write(level, former, { ...fields, deprecatedBy: event });
    },
    flush: () => log.flush?.(),
  };
}
