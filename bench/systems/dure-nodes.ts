/** Starts nodes of Dure for a benchmark, each as a process of `dure start --config FILE`. */

import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { NodeOptions } from '../../embed/index.ts';
import type { Target } from '../load/job.ts';
import { type CountedNode, heapProbeFlags } from './counts.ts';
import { type Machine, startOn, THIS_MACHINE } from './machine.ts';
import { ask, freePort, type Started, until } from './processes.ts';

export const checkout: string = fileURLToPath(new URL('../../', import.meta.url));
const readyInARow = 20;

export interface NodesOptions {
  readonly count: number;
  /** Each node gets a folder in it, named by its id, for its configuration, output, data and profile. */
  readonly directory: string;
  /** Settings of every node, in place of the defaults. */
  readonly settings?: Readonly<Record<string, unknown>>;
  readonly flags?: readonly string[];
  /** Record a CPU profile of each node. */
  readonly isProfiled?: boolean;
  /** Preload the module that counts allocations. The nodes must run on loopback. */
  readonly isCounted?: boolean;
  /** The checkout to run, if it is not this one. */
  readonly source?: string | undefined;
  /** Run the checkout's `dist/` instead of its sources. */
  readonly isBuilt?: boolean;
  /** One for each node, if they do not run on loopback. */
  readonly machines?: readonly Machine[];
  /** Starts the first node inside this process, instead of a process of its own. */
  readonly embed?: ((options: NodeOptions<string>) => Promise<unknown>) | undefined;
}

export interface Nodes {
  readonly respPorts: readonly number[];
  readonly httpPorts: readonly number[];
  readonly processes: readonly Started[];
  /** Empty without `isCounted`. */
  readonly counted: readonly CountedNode[];
}

/** Starts nodes and waits until each accepts writes. */
export async function startNodes(options: NodesOptions): Promise<Nodes> {
  const { count, directory, settings, flags = [], isProfiled = false, source = checkout } = options;
  const program = programOf(options.isBuilt ?? false, source);
  const machineOf = (at: number): Machine => options.machines?.[at] ?? THIS_MACHINE;
  const members: { id: string; host: string; respPort: number; peerPort: number; httpPort: number }[] = [];
  for (let index = 1; index <= count; index++) {
    const [respPort, peerPort, httpPort] = [await freePort(), await freePort(), await freePort()];
    members.push({ id: `n${index}`, host: machineOf(index - 1).host, respPort, peerPort, httpPort });
  }
  const probePorts: number[] = [];
  while (options.isCounted && probePorts.length < count) probePorts.push(await freePort());
  const processes = members.flatMap(({ id }, at) => {
    if (at === 0 && options.embed !== undefined) return [];
    const own = join(directory, id);
    mkdirSync(own, { recursive: true });
    const file = join(own, 'node.yaml');
    const log = { level: 'warn', format: 'json' };
    const config = {
      nodeId: id,
      clusterName: 'bench',
      dataDir: machineOf(at).dataDirectory ?? join(own, 'data'),
      members,
      log,
      ...settings,
    };
    // JSON is YAML.
    writeFileSync(file, JSON.stringify(config));
    const profile = isProfiled ? ['--cpu-prof', `--cpu-prof-dir=${own}`, '--cpu-prof-interval=500'] : [];
    const probe = options.isCounted ? heapProbeFlags(probePorts[at]!) : [];
    const args = [...profile, ...probe, ...program, 'start', '--config', file, ...flags];
    return startOn(machineOf(at), `dure ${id}`, [process.execPath, ...args], join(own, 'output.txt'));
  });
  await options.embed?.({ nodeId: 'n1', clusterName: 'bench', dataDir: join(directory, 'n1'), members });
  const respPorts = members.map(({ respPort }) => respPort);
  await until(processes, () => acceptWrites(members.map(({ host, respPort }) => ({ host, port: respPort }))));
  const httpPorts = members.map(({ httpPort }) => httpPort);
  const counted = probePorts.map((probePort, at) => ({
    pid: processes[at]!.child.pid,
    httpPort: httpPorts[at]!,
    probePort,
  }));
  return { respPorts, httpPorts, processes, counted };
}

/** @throws if the nodes of a checkout cannot start, with the command that it needs */
export function requireRunnable(isBuilt: boolean, directory: string = checkout): void {
  const source = resolve(directory);
  if (!existsSync(join(source, 'src/main/bin.mjs')))
    throw new Error(
      `${source} is not a checkout of Dure: create one with "git worktree add ${source} COMMIT"`,
    );
  const manifest = join(source, 'package.json');
  const folders = createRequire(manifest).resolve.paths('dure') ?? [];
  for (const name of Object.keys(JSON.parse(readFileSync(manifest, 'utf8')).dependencies)) {
    if (!folders.some((folder) => existsSync(join(folder, name))))
      throw new Error(`the package ${name} is not installed: run "npm ci" in ${source}`);
  }
  programOf(isBuilt, source);
}

/** Returns the arguments of `node` that run `dure`: from the sources, or from the build as an installed package does. */
export function programOf(isBuilt: boolean, source: string = checkout): readonly string[] {
  // Without this flag, `dure` would execute itself again, and the profiler's next signal would end it.
  const young = '--max-semi-space-size=8';
  if (!isBuilt) return [young, join(source, 'src/main/bin.mjs')];
  const cli = join(source, 'dist/src/main/cli.js');
  if (!existsSync(cli)) throw new Error(`${cli} does not exist: run "npm run build" in ${source}`);
  return [young, cli];
}

async function acceptWrites(nodes: readonly Target[]): Promise<boolean> {
  for (let index = 0; index < readyInARow; index++) {
    for (const node of nodes) {
      if (!(await ask(node, 'SET', `ready:${index}`, '1')).startsWith('+OK')) return false;
    }
  }
  return true;
}
