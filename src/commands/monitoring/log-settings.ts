/** The per-node CONFIG parameters that control SLOWLOG, COMMANDLOG and LATENCY. */

import type { Setting } from '../core/server-context.ts';
import { integerSetting } from '../server/config-parameters.ts';
import type { CallLog } from './slow-log.ts';
import type { Statistics } from './statistics.ts';

const off = -1;
const lengthMost = 100_000;

/** Returns the parameter for a log's threshold. The value -1 disables the log. */
function leastSetting(name: string, log: CallLog): Setting {
  const get = (): number => (log.least === Number.POSITIVE_INFINITY ? off : log.least);
  return integerSetting(name, [off, Number.MAX_SAFE_INTEGER], get, (least) => {
    log.least = least === off ? Number.POSITIVE_INFINITY : least;
  });
}

function lengthSetting(name: string, log: CallLog): Setting {
  return integerSetting(
    name,
    [0, lengthMost],
    () => log.lengthMax,
    (length) => {
      log.lengthMax = length;
    },
  );
}

export function logSettings(statistics: Statistics): readonly Setting[] {
  const { slowLog, largeRequests, largeReplies, latencyEvents: events } = statistics;
  return [
    leastSetting('slowlog-log-slower-than', slowLog),
    lengthSetting('slowlog-max-len', slowLog),
    leastSetting('commandlog-execution-slower-than', slowLog),
    lengthSetting('commandlog-slow-execution-max-len', slowLog),
    leastSetting('commandlog-request-larger-than', largeRequests),
    lengthSetting('commandlog-large-request-max-len', largeRequests),
    leastSetting('commandlog-reply-larger-than', largeReplies),
    lengthSetting('commandlog-large-reply-max-len', largeReplies),
    integerSetting(
      'latency-monitor-threshold',
      [0, Number.MAX_SAFE_INTEGER],
      () => (events.leastMs === Number.POSITIVE_INFINITY ? 0 : events.leastMs),
      (least) => {
        events.leastMs = least === 0 ? Number.POSITIVE_INFINITY : least;
      },
    ),
  ];
}
