/**
 * Keeps WAITAOF from stalling. A replica of Valkey 9.1 answers the master's request for its offset before it has synced the
 * writes that arrived with that request, and reports again only when asked, or after a second. If all clients are waiting, nobody
 * asks, and a closed loop stops for that long. This would understate Valkey's throughput.
 */

import { connect } from 'node:net';
import { encodeCommand } from './commands.ts';
import type { LoadJob } from './job.ts';

const intervalMs = 5;
/** A WAIT that blocks makes the master ask its replicas. This one names more than there are, and ends after 1 ms. */
const request = encodeCommand(['WAIT', '99', '1']);

/** If writes wait with WAITAOF, has the master ask its replicas for their offsets until the result is disposed. */
export function promptAcknowledgements({
  targets,
  waitsForFsync,
}: Pick<LoadJob, 'targets' | 'waitsForFsync'>): Disposable | undefined {
  if (!waitsForFsync) return undefined;
  // The load's own connections report a failure of the server.
  const socket = connect({ ...targets[0]!, noDelay: true })
    .on('error', () => {})
    .resume();
  const timer = setInterval(() => socket.write(request), intervalMs);
  return {
    [Symbol.dispose]() {
      clearInterval(timer);
      socket.destroy();
    },
  };
}
