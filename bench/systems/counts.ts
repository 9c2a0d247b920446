/**
 * Counts the work of Dure's nodes, which varies much less with the machine's load than their CPU time does. All counts are
 * read from outside or by a preloaded module, so they also work for older releases.
 */

import { readFileSync } from 'node:fs';
import { loopback } from './processes.ts';

/** A count that cannot be read, as where there is no /proc, is NaN. */
export interface Counts {
  /** Bytes that the main thread allocated on the V8 heap. The contents of large buffers lie outside it. */
  readonly heapBytes: number;
  /** Calls of the read and write families by all threads, on sockets, files and eventfds: `syscr` and `syscw` of proc(5). */
  readonly systemCalls: number;
  /** Frames sent to peers. */
  readonly frames: number;
  /** Bytes of the pages that all threads made dirty in files: `write_bytes` of proc(5). */
  readonly diskBytes: number;
}

export interface CountedNode {
  readonly pid: number | undefined;
  readonly httpPort: number;
  /** The port that was given to `heapProbeFlags`. */
  readonly probePort: number;
}

export const COUNT_NAMES: readonly (keyof Counts)[] = ['heapBytes', 'systemCalls', 'frames', 'diskBytes'];

export function countsFrom(countOf: (name: keyof Counts) => number): Counts {
  return {
    heapBytes: countOf('heapBytes'),
    systemCalls: countOf('systemCalls'),
    frames: countOf('frames'),
    diskBytes: countOf('diskBytes'),
  };
}

/** Returns the flags of `node` that make a process report its allocations on a port. */
export function heapProbeFlags(port: number): string[] {
  return ['--import', new URL(`./heap-probe.mjs?port=${port}`, import.meta.url).href];
}

/** Starts counting. The returned function ends it, and resolves to the sums over the nodes. */
export async function startCounting(nodes: readonly CountedNode[]): Promise<() => Promise<Counts>> {
  const ends = await Promise.all(nodes.map(startCountingNode));
  return async () => {
    const each = await Promise.all(ends.map((end) => end()));
    return countsFrom((name) => each.reduce((sum, counts) => sum + counts[name], 0));
  };
}

/** The metrics are read first and last, so that the other counts omit the node's work of rendering them. */
async function startCountingNode({ pid, httpPort, probePort }: CountedNode): Promise<() => Promise<Counts>> {
  const framesBefore = await framesSent(httpPort);
  const heapBefore = Number(await get(probePort, '/'));
  const ioBefore = ioOf(pid);
  return async () => {
    const io = ioOf(pid);
    const heap = Number(await get(probePort, '/'));
    const frames = await framesSent(httpPort);
    return {
      heapBytes: heap - heapBefore,
      systemCalls: io.systemCalls - ioBefore.systemCalls,
      frames: frames - framesBefore,
      diskBytes: io.diskBytes - ioBefore.diskBytes,
    };
  };
}

async function get(port: number, path: string): Promise<string> {
  const response = await fetch(`http://${loopback}:${port}${path}`, { signal: AbortSignal.timeout(10_000) });
  return response.text();
}

async function framesSent(httpPort: number): Promise<number> {
  return Number(/^dure_frames_sent_total\S* (\d+)/m.exec(await get(httpPort, '/metrics'))?.[1]);
}

function ioOf(pid: number | undefined): Pick<Counts, 'systemCalls' | 'diskBytes'> {
  try {
    const text = readFileSync(`/proc/${pid}/io`, 'latin1');
    const field = (name: string): number => Number(new RegExp(`^${name}: (\\d+)`, 'm').exec(text)?.[1]);
    return { systemCalls: field('syscr') + field('syscw'), diskBytes: field('write_bytes') };
  } catch {
    return { systemCalls: Number.NaN, diskBytes: Number.NaN };
  }
}
