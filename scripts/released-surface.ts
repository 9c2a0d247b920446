/**
 * Makes `test/fixtures/released/COMMIT/surface.json`: what a program, a script or a dashboard of a user holds on to, as the
 * release shows it. Nodes of the kept package open the kept data, so that there is something of everything to be seen.
 *
 *   node scripts/released-surface.ts COMMIT
 */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parse } from 'yaml';
import { type Directories, keyBytes, readManifest } from '../test/released/manifest.ts';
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
  liveSurface,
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
  readonly fallback: string;
}

/** Values for settings whose default is told in words. */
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
  insecure: false,
  notifyKeyspaceEvents: 'AKE',
};

function settingsOf(notes: readonly SettingNote[]): Record<string, SettingSurface> {
  const rows = notes.map(({ path, name, flag, variable, text, fallback }): [string, SettingSurface] => {
    const place = path ?? name!;
    return [place, { flag, variable, value: samples[place] ?? (text === true ? fallback : parse(fallback)) }];
  });
  return Object.fromEntries(rows);
}

/** What nodes of the release show that have opened the data of three, and been asked for all of it. */
async function surfaceOf(
  installed: ReleasedPackage,
  { entries, settings, nodes: names }: Directories,
): Promise<Surface> {
  const directory = join(scratch, 'shown');
  unpack(release, 'cluster.tar.br', directory);
  const nodes = new Nodes(directory, names, settings);
  try {
    await nodes.choosePorts();
    for (const name of names) nodes.spawn(name, installed.command);
    for (const name of names) await nodes.ready(name);
    await nodes.settled();
    for (const name of names) for (const { key } of entries) await nodes.ask(name, 'GET', keyBytes(key));
    const load = (file: string): Promise<Record<string, SettingNote[]>> =>
      import(join(installed.root, 'dist', 'src', 'main', file));
    const { SETTINGS } = await load('config-schema.js');
    const { AUTOSCALE_SETTINGS } = await load('autoscale/settings.js');
    return {
      settings: settingsOf(SETTINGS!),
      autoscale: settingsOf(AUTOSCALE_SETTINGS!),
      commandLine: commandLineOf(pathToFileURL(join(installed.root, 'dist', 'src', 'main', 'cli.js')).href),
      exports: exportsOf(await releasedModules(installed)),
      ...(await liveSurface(nodes)),
    };
  } finally {
    await nodes.end();
  }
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
  writeFileSync(
    fixtureOf(release, 'surface.json'),
    linesOf(await surfaceOf(installed, readManifest(release).cluster)),
  );
} finally {
  rmSync(scratch, { recursive: true, force: true });
}
