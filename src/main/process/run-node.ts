/**
 * Runs one node in this process, from its configuration to its exit code.
 *
 * A node started by a supervisor has an IPC channel to it. It reports readiness there, and stops when the channel closes, so
 * that no node outlives a killed supervisor.
 */

import type { DeduplicatingLog } from '../../adapters/deduplicating-log.ts';
import { useForAllConnections } from '../../adapters/net/host-lookups.ts';
import { PREFETCHES } from '../../adapters/storage/prefetch-queue.ts';
import { callTlsOf } from '../config/call-tls.ts';
import type { NodeConfig } from '../config/config.ts';
import { onLinkFault, parentFaultInjector } from '../dev/fault-injection.ts';
import { EXIT } from '../exit-codes.ts';
import { MORE_PROCESSES_REASON, type MoreProcesses, STOP_MAX_MS } from './node-child.ts';
import { type NodeProcess, type NodeProcessOptions, startNode } from './node-process.ts';
import { collectByGrowth, collectEagerlyNear, disablePretenuring, retainOptimizedCode } from './v8-tuning.ts';

/** How long a node that is no longer a member redirects clients before it stops, in milliseconds. */
const redirectMs = 2000;

/** Maximum wait for peer connections before reporting readiness to the parent, in milliseconds. */
const linkedMaxMs = 5000;

/** Runs the node. The process exits when it stops, except to become a supervisor or to rejoin. @throws StartError */
export async function runNode(
  config: NodeConfig,
  options: NodeProcessOptions & { readonly log: DeduplicatingLog },
): Promise<MoreProcesses> {
  const { log, supervisor } = options;
  PREFETCHES.poolThreads = Number(process.env.UV_THREADPOOL_SIZE) || PREFETCHES.poolThreads;
  useForAllConnections();
  disablePretenuring();
  retainOptimizedCode();
  if (config.storage.engine !== 'memory') {
    collectByGrowth();
    collectEagerlyNear(config.memoryBudgetBytes);
  }
  exitOnUncaughtError(log);
  const started = exitOnSignalDuringStart();
  const faults = supervisor === undefined && {
    faultInjector: parentFaultInjector(callTlsOf(config)),
    onLinks: onLinkFault,
  };
  const more = Promise.withResolvers<MoreProcesses>();
  const again = Promise.withResolvers<MoreProcesses>();
  const onProcesses = (processes: readonly number[]): void => {
    if (supervisor !== undefined) supervisor.send({ processes });
    else if (processes.length > 1) more.resolve({ processes });
  };
  const node = await startNode(config, { ...options, ...faults, onProcesses }).catch((error: unknown) => {
    started();
    throw error;
  });
  // Install the new signal handlers before removing the old ones, or a signal in between could be lost.
  const stop = stopOnSignal(node, log, STOP_MAX_MS + config.limits.drainGraceMs);
  started();
  node.departed.then(({ kind, epoch }) => {
    if (kind !== 'replaced') depart(kind, epoch, config, log, stop);
    else {
      log.write('warn', 'node-replaced', {
        epoch,
        meaning: 'this node was cut off for too long; it restarts, and joins again',
      });
      stop(
        'it was replaced',
        supervisor === undefined ? () => again.resolve({ processes: [] }) : EXIT.restart,
      );
    }
  });
  node.failed.then((reason) => {
    log.write('alarm', 'storage-failed-exit', {
      reason,
      meaning: 'this node exits; after a restart it verifies its data and rebuilds from its peers',
    });
    stop('its storage failed', EXIT.restart);
  });
  node.mustRestart.then((reason) => {
    log.write('warn', 'restart-needed', { reason });
    stop('it must be started again', EXIT.restart);
  });
  // The parent expects requests to succeed once the node is ready, so wait for the peers first.
  if (process.send !== undefined)
    void node.linked(linkedMaxMs).then(() => process.connected && process.send?.({ ready: true }));
  more.promise.then((needed) => stop(MORE_PROCESSES_REASON, () => again.resolve(needed)));
  return again.promise;
}

/**
 * Exits immediately on a signal during startup. A join may take long, and there is nothing to save yet. As
 * PID 1 in a container, the process would otherwise ignore the signal.
 *
 * @returns a function that removes the handlers
 */
function exitOnSignalDuringStart(): () => void {
  const ends = [
    ['disconnect', () => process.exit(EXIT.failed)],
    ['SIGTERM', () => process.exit(0)],
    ['SIGINT', () => process.exit(0)],
    ['SIGHUP', () => process.exit(0)],
  ] as const;
  for (const [event, end] of ends) process.on(event, end);
  if (process.send !== undefined && !process.connected) process.exit(EXIT.failed);
  return () => {
    for (const [event, end] of ends) process.off(event, end);
  };
}

/** Stops a node that is no longer a member of its cluster. */
function depart(
  kind: 'left' | 'removed',
  epoch: number,
  { dataDir }: NodeConfig,
  log: DeduplicatingLog,
  stop: Stop,
): void {
  const meaning =
    kind === 'left'
      ? `this node has left the cluster and transferred its data; ${dataDir} may be deleted`
      : `the cluster continues without this node; ${dataDir} is left unchanged and is no longer used`;
  log.write(kind === 'left' ? 'info' : 'alarm', `node-${kind}`, { epoch, meaning });
  // Notify the parent, which might otherwise restart the node.
  if (process.connected) process.send?.({ departed: kind });
  const [reason, code] =
    kind === 'left' ? ['it has left the cluster', 0] : ['it was removed', EXIT.notMember];
  setTimeout(() => stop(reason, code), redirectMs);
}

/**
 * Exits on any uncaught error, since corrupt in-memory state could otherwise reach the disk and the peers.
 */
function exitOnUncaughtError(log: DeduplicatingLog): void {
  const crash = (error: unknown): void => {
    const { message, stack } = error instanceof Error ? error : new Error(String(error));
    log.write('alarm', 'crashed', { reason: message, stack });
    log.flush();
    process.exit(EXIT.bug);
  };
  process.on('uncaughtException', crash);
  process.on('unhandledRejection', crash);
}

/** @param end the exit code, or what to do instead of exiting. A later stop with an exit code overrides the latter. */
type Stop = (reason: string, end: number | (() => void)) => void;

/** Installs the signal handlers. Returns a function that stops the node for other reasons. */
function stopOnSignal(node: NodeProcess, log: DeduplicatingLog, maxMs: number): Stop {
  let ending: Parameters<Stop>[1] | undefined;
  const stop: Stop = (reason, end) => {
    const isStopping = ending !== undefined;
    if (typeof ending !== 'number') ending = end;
    if (isStopping) return;
    log.write('info', 'node-stopping', { reason });
    const timer = setTimeout(() => {
      log.write('error', 'stop-timed-out', { afterMs: maxMs });
      process.exit(EXIT.failed);
    }, maxMs);
    timer.unref();
    node.stop().then(
      () => {
        log.write('info', 'node-stopped');
        log.flush();
        if (typeof ending !== 'function') process.exit(ending);
        clearTimeout(timer);
        for (const { event, handler } of handlers) process.off(event, handler);
        ending();
      },
      (error: unknown) => {
        const exitCode = typeof ending === 'number' ? ending : 0;
        // A failed storage is expected to fail on close too.
        if (exitCode === 0) log.write('alarm', 'stop-failed', { reason: String(error) });
        log.flush();
        process.exit(exitCode === 0 ? EXIT.failed : exitCode);
      },
    );
  };
  const handlers = ['SIGTERM', 'SIGINT', 'SIGHUP', 'disconnect'].map((event) => ({
    event,
    handler: () => stop(event === 'disconnect' ? 'the parent process exited' : event, 0),
  }));
  for (const { event, handler } of handlers) process.on(event, handler);
  return stop;
}
