/** The per-node CONFIG parameters that control SLOWLOG, COMMANDLOG and LATENCY. */

import { integerSetting } from '../server/config-parameters.ts';
import type { Setting } from '../server/server-context.ts';
import type { CallLog } from './slow-log.ts';
import type { Statistics } from './statistics.ts';

const off = -1;
const lengthLimit = 100_000;

/** Returns the parameter for a log's threshold. The value -1 disables the log. */
function thresholdSetting(name: string, log: CallLog): Setting {
  const get = (): number => (log.threshold === Number.POSITIVE_INFINITY ? off : log.threshold);
  return integerSetting(name, [off, Number.MAX_SAFE_INTEGER], get, (threshold) => {
    log.threshold = threshold === off ? Number.POSITIVE_INFINITY : threshold;
  });
}

function lengthSetting(name: string, log: CallLog): Setting {
  return integerSetting(
    name,
    [0, lengthLimit],
    () => log.lengthMax,
    (length) => {
      log.lengthMax = length;
    },
  );
}

export function logSettings(statistics: Statistics): readonly Setting[] {
  const { slowLog, largeRequests, largeReplies, latencyEvents: events } = statistics;
  return [
    thresholdSetting('slowlog-log-slower-than', slowLog),
    lengthSetting('slowlog-max-len', slowLog),
    thresholdSetting('commandlog-execution-slower-than', slowLog),
    lengthSetting('commandlog-slow-execution-max-len', slowLog),
    thresholdSetting('commandlog-request-larger-than', largeRequests),
    lengthSetting('commandlog-large-request-max-len', largeRequests),
    thresholdSetting('commandlog-reply-larger-than', largeReplies),
    lengthSetting('commandlog-large-reply-max-len', largeReplies),
    integerSetting(
      'latency-monitor-threshold',
      [0, Number.MAX_SAFE_INTEGER],
      () => (events.thresholdMs === Number.POSITIVE_INFINITY ? 0 : events.thresholdMs),
      (threshold) => {
        events.thresholdMs = threshold === 0 ? Number.POSITIVE_INFINITY : threshold;
      },
    ),
  ];
}
