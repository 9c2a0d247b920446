/**
 * Summarizes CPU profiles of Node.js (`--cpu-prof`): self time by function and by folder, without idle time.
 *
 * A profile is a list of samples, each with a node of the call tree and the microseconds since the previous sample. A
 * function's self time excludes the functions that it calls. Time in native code counts for the builtin, or as `(program)`.
 */

import { readFileSync } from 'node:fs';
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('../../', import.meta.url));

interface ProfileNode {
  readonly id: number;
  readonly callFrame: { readonly functionName: string; readonly url: string; readonly lineNumber: number };
}

interface Profile {
  readonly nodes: readonly ProfileNode[];
  /** Microseconds of the monotonic clock, the one of `process.hrtime`. */
  readonly startTime: number;
  readonly samples: readonly number[];
  readonly timeDeltas: readonly number[];
}

export interface SelfTime {
  readonly name: string;
  /** Share of the time that was not idle. */
  readonly share: number;
}

export interface ProfileSummary {
  /** Share of the time in which the main thread was not idle. */
  readonly busy: number;
  readonly functions: readonly SelfTime[];
  readonly folders: readonly SelfTime[];
}

/** A span of the monotonic clock, in microseconds. */
export interface Span {
  readonly fromUs: number;
  readonly toUs: number;
}

function pathOf(url: string): string {
  if (url.startsWith('file://')) return relative(root, fileURLToPath(url));
  return url;
}

function functionName({ callFrame }: ProfileNode): string {
  const { functionName, url, lineNumber } = callFrame;
  const name = functionName === '' ? '(anonymous)' : functionName;
  if (url === '') return name.startsWith('(') ? name : `${name} (native)`;
  return `${name} ${pathOf(url)}:${lineNumber + 1}`;
}

/** `src/engine`, `src/node/logged`, `node:internal`, `node:net`, a package, or a kind of native code. */
function folderName({ callFrame }: ProfileNode): string {
  const { functionName, url } = callFrame;
  if (url === '') return functionName.startsWith('(') ? functionName : '(native)';
  if (url.startsWith('node:')) return url.split('/')[0]!;
  const path = pathOf(url);
  const packages = path.lastIndexOf('node_modules/');
  if (packages >= 0) return path.slice(packages).split('/').slice(0, 2).join('/');
  return path
    .split('/')
    .slice(0, path.startsWith('src/node/') ? 3 : 2)
    .join('/');
}

function ranked(times: ReadonlyMap<string, number>, total: number): SelfTime[] {
  return [...times]
    .map(([name, us]): SelfTime => ({ name, share: us / total }))
    .sort((a, b) => b.share - a.share);
}

/** Sums up profiles of one kind of process. @param span counts only the samples in this time */
export function summarize(files: readonly string[], span?: Span): ProfileSummary {
  const functions = new Map<string, number>();
  const folders = new Map<string, number>();
  let busyUs = 0;
  let totalUs = 0;
  const add = (times: Map<string, number>, name: string, us: number) =>
    times.set(name, (times.get(name) ?? 0) + us);
  for (const file of files) {
    const profile = JSON.parse(readFileSync(file, 'utf8')) as Profile;
    const nodes = new Map(profile.nodes.map((node) => [node.id, node]));
    let nowUs = profile.startTime;
    for (const [index, sample] of profile.samples.entries()) {
      const deltaUs = profile.timeDeltas[index]!;
      nowUs += deltaUs;
      if (span !== undefined && (nowUs < span.fromUs || nowUs > span.toUs)) continue;
      // A sample stands for the time until the next one.
      const us = profile.timeDeltas[index + 1] ?? 0;
      totalUs += us;
      const node = nodes.get(sample)!;
      if (node.callFrame.functionName === '(idle)') continue;
      busyUs += us;
      add(functions, functionName(node), us);
      add(folders, folderName(node), us);
    }
  }
  return {
    busy: totalUs === 0 ? 0 : busyUs / totalUs,
    functions: ranked(functions, busyUs),
    folders: ranked(folders, busyUs),
  };
}

const percent = (share: number) => `${(share * 100).toFixed(1)} %`.padStart(8);

/** Formats the `top` functions or folders of a summary. */
export function describe(
  title: string,
  summary: ProfileSummary,
  by: 'functions' | 'folders',
  top: number,
): string {
  return [
    `\n${title}: main thread busy ${(summary.busy * 100).toFixed(0)} % of the time; self time as a share of that`,
    ...summary[by].slice(0, top).map(({ name, share }) => `${percent(share)}  ${name}`),
  ].join('\n');
}
