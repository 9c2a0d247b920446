/**
 * Makes `test/fixtures/released/COMMIT/surface.json`: what a program, a script or a dashboard of a user holds on to, as the
 * release shows it. Nodes of the kept package open the kept data, so that there is something of everything to be seen.
 *
 *   node scripts/released-surface.ts COMMIT
 */

import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parse } from 'yaml';
import { type Entry, keyBytes, readManifest, type StoredCluster } from '../test/released/manifest.ts';
import { Nodes } from '../test/released/nodes.ts';
import {
  fixtureOf,
  installReleased,
  type ReleasedPackage,
  releaseNamed,
  unpack,
} from '../test/released/package.ts';
import { releasedModules } from '../test/released/programs.ts';
import {
  commandLineOf,
  exportsOf,
  type LiveSurface,
  liveSurface,
  missing,
  type SettingSurface,
  type Surface,
} from '../test/released/surface.ts';

const release = releaseNamed(process.argv[2]);
const scratch = mkdtempSync(join(tmpdir(), 'dure-surface-'));

interface SettingNote {
  /** `storage.engine` */
  readonly path?: string;
  /** The same, of a setting of the autoscaler. */
  readonly name?: string;
  readonly flag: string;
  readonly variable: string;
  readonly text?: boolean;
  /** The default as text. Releases before 0.3.0 call it `fallback`. */
  readonly defaultText?: string;
  readonly fallback?: string;
}

/** Values for settings whose default is described in words. */
const samples: Readonly<Record<string, unknown>> = {
  host: '127.0.0.1',
  bind: '127.0.0.1',
  'ports.resp': 6371,
  'ports.peer': 7371,
  'ports.http': 8371,
  zone: 'default',
  weight: 1,
  members: [{ id: 'n1', respPort: 6371, peerPort: 7371, httpPort: 8371, zone: 'default', weight: 1 }],
  join: 'http://127.0.0.1:8381',
  password: 'none of yours',
  // Files are named relative to the configuration file; `surface.test.ts` makes them.
  passwordFile: 'password',
  'tls.certificateFile': 'node.crt',
  'tls.keyFile': 'node.key',
  'tls.clientAuthorityFile': 'authority.crt',
  'peers.authorityFile': 'authority.crt',
  'peers.authorityKeyFile': 'authority.key',
  'peers.certificateFile': 'node.crt',
  'peers.keyFile': 'node.key',
  'tls.authorityFile': 'authority.crt',
  'limits.memoryBudgetBytes': '2GiB',
  site: 'eu',
  primarySite: 'eu',
  witnessSite: 'us',
  insecure: false,
  notifyKeyspaceEvents: 'AKE',
};

/** The settings that name a site need members in those sites. */
const membersInSites = [
  { id: 'n1', respPort: 6371, peerPort: 7371, httpPort: 8371, zone: 'default', weight: 1, site: 'eu' },
  { id: 'n2', respPort: 6372, peerPort: 7372, httpPort: 8372, zone: 'default', weight: 1, site: 'us' },
];

function settingsOf(notes: readonly SettingNote[]): Record<string, SettingSurface> {
  const hasSites = notes.some(({ path }) => path === 'site');
  const values: typeof samples = hasSites ? { ...samples, members: membersInSites } : samples;
  const rows = notes.map(({ path, name, flag, variable, text, ...note }): [string, SettingSurface] => {
    const place = path ?? name!;
    const written = note.defaultText ?? note.fallback!;
    return [place, { flag, variable, value: values[place] ?? (text === true ? written : parse(written)) }];
  });
  return Object.fromEntries(rows);
}

/** What nodes of the release show that have opened an archive, and been asked for these entries. */
async function shownBy(
  installed: ReleasedPackage,
  archive: string,
  { nodes: names, settings, sites = {} }: StoredCluster,
  entries: readonly Entry[] = [],
): Promise<LiveSurface> {
  const directory = join(scratch, archive);
  unpack(release, archive, directory);
  const nodes = new Nodes(directory, names, settings);
  nodes.sites = sites;
  try {
    await nodes.startAll(installed.command);
    await nodes.settled();
    for (const name of names) for (const { key } of entries) await nodes.ask(name, 'GET', keyBytes(key));
    return await liveSurface(nodes);
  } finally {
    await nodes.end();
  }
}

async function surfaceOf(installed: ReleasedPackage): Promise<Surface> {
  const { cluster, multiSite, sizeLimit } = readManifest(release);
  const main = join(installed.root, 'dist', 'src', 'main');
  /** Imports the first of the files that the release has. */
  const load = (...files: string[]): Promise<Record<string, SettingNote[]>> =>
    import(files.map((file) => join(main, file)).find(existsSync)!);
  const { SETTINGS } = await load('config/schema.js', 'config-schema.js');
  const { AUTOSCALE_SETTINGS } = await load('config/autoscale.js', 'autoscale/settings.js');
  const live = await shownBy(installed, 'cluster.tar.br', cluster, cluster.entries);
  const added = async (archive: string, stored: StoredCluster): Promise<LiveSurface> => {
    const { replies, status, metrics } = await shownBy(installed, archive, stored);
    return {
      commands: {},
      http: [],
      replies: missing(replies, live.replies),
      // A node shows descents only after a repair has found a difference.
      status: missing(status, live.status).filter((field) => !field.includes('descents[]')),
      metrics: missing(metrics, live.metrics),
    };
  };
  return {
    settings: settingsOf(SETTINGS!),
    autoscale: settingsOf(AUTOSCALE_SETTINGS!),
    commandLine: commandLineOf(pathToFileURL(join(main, 'cli.js')).href),
    exports: exportsOf(await releasedModules(installed)),
    ...live,
    ...(multiSite && { withSites: await added('sites.tar.br', multiSite) }),
    ...(sizeLimit && { withSizeLimit: await added('size-limit.tar.br', sizeLimit) }),
  };
}

/** A line a fact. */
function linesOf(surface: Surface): string {
  const parts = Object.entries(surface).map(([name, facts]) => {
    const isList = Array.isArray(facts);
    const lines = Object.entries(facts).map(
      ([key, fact]) => `  ${isList ? '' : `${JSON.stringify(key)}: `}${JSON.stringify(fact)}`,
    );
    return `"${name}": ${isList ? '[' : '{'}\n${lines.join(',\n')}\n${isList ? ']' : '}'}`;
  });
  return `{\n${parts.join(',\n')}\n}\n`;
}

try {
  const installed = installReleased(release, join(scratch, 'program'));
  writeFileSync(fixtureOf(release, 'surface.json'), linesOf(await surfaceOf(installed)));
} finally {
  rmSync(scratch, { recursive: true, force: true });
}
