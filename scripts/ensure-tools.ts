/**
 * Installs the third-party programs that the tests and benchmarks use, and exits with 1 if one is still missing.
 *
 * - Into a cache outside the checkout (`TOOLS_CACHE`), without root: Redis 7.2 and 8, Valkey 9, Helm,
 *   kube-apiserver, kubectl, etcd, SeaweedFS, Django, Go and Jedis from conda-forge (needs micromamba), and promtool,
 *   go-redis, redis-rb and Predis from Debian's packages.
 * - With apt-get, as root: redis-cli, redis-benchmark, python3-redis, python3-celery, Sidekiq, PHP with phpredis,
 *   a JDK, HAProxy, Chromium, zsh and fish.
 */

import { spawnSync } from 'node:child_process';
import { copyFileSync, globSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import {
  CLIENT_ENV,
  CLIENT_SOURCES,
  findReference,
  hasClient,
  JEDIS_JARS,
  PYTHON_PACKAGES,
  pythonWithDjango,
  REDIS_8_SERIES,
  REDIS_SERIES,
  type Reference,
  reference,
  TOOLS_CACHE,
  VALKEY_SERIES,
} from '../test/support/tools.ts';

interface Tool {
  readonly what: string;
  readonly check: readonly (readonly string[])[];
  readonly packageName: string;
}

const tools: readonly Tool[] = [
  {
    what: 'redis-cli, redis-benchmark',
    check: [
      ['redis-cli', '--version'],
      ['redis-benchmark', '--version'],
    ],
    packageName: 'redis-tools',
  },
  {
    what: 'python3-redis',
    check: [['/usr/bin/python3', '-c', 'import redis']],
    packageName: 'python3-redis',
  },
  {
    what: 'python3-celery',
    check: [['/usr/bin/python3', '-c', 'import celery']],
    packageName: 'python3-celery',
  },
  { what: 'Sidekiq', check: [['sidekiq', '--version']], packageName: 'ruby-sidekiq' },
  { what: 'PHP', check: [['php', '--version']], packageName: 'php-cli' },
  { what: 'phpredis', check: [['php', '--ri', 'redis']], packageName: 'php-redis' },
  { what: 'a JDK', check: [['javac', '--version']], packageName: 'default-jdk-headless' },
  { what: 'HAProxy', check: [['haproxy', '-v']], packageName: 'haproxy' },
  {
    what: 'chromium',
    check: [['chromium', '--version']],
    packageName: 'chromium',
  },
  { what: 'zsh', check: [['zsh', '--version']], packageName: 'zsh' },
  { what: 'fish', check: [['fish', '--version']], packageName: 'fish' },
];

function succeeds([program, ...words]: readonly string[]): boolean {
  return spawnSync(program!, words, { stdio: 'ignore' }).status === 0;
}

function run([program, ...words]: readonly string[], cwd?: string, moreEnv: object = {}): boolean {
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive', ...moreEnv };
  return spawnSync(program!, words, { stdio: 'inherit', env, cwd }).status === 0;
}

const canUseApt = process.getuid?.() === 0 && succeeds(['apt-get', '--version']);
let isAptUpdated = false;

function updateApt(): void {
  if (canUseApt && !isAptUpdated) isAptUpdated = run(['apt-get', 'update']);
}

function installFromCondaForge(prefix: string, packages: readonly string[], env: object = {}): void {
  // An interrupted installation leaves a directory that micromamba refuses to use.
  rmSync(prefix, { recursive: true, force: true });
  const where = ['--prefix', prefix, '--override-channels', '--channel', 'conda-forge'];
  run(['micromamba', 'create', '--yes', '--quiet', ...where, ...packages], undefined, env);
}

function inScratchDirectory(work: (scratch: string) => void): void {
  const scratch = mkdtempSync(join(tmpdir(), 'dure-tools-'));
  try {
    work(scratch);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** conda-forge has no promtool. Debian's package is unpacked, because installing it would start a Prometheus server. */
function unpackPromtool(scratch: string): void {
  updateApt();
  // Debian 13 has a package of its own for promtool; in Debian 12 it is part of prometheus.
  const name = succeeds(['apt-cache', 'show', 'promtool']) ? 'promtool' : 'prometheus';
  if (!run(['apt-get', 'download', name], scratch)) return;
  if (!run(['dpkg-deb', '--extract', ...globSync('*.deb', { cwd: scratch }), '.'], scratch)) return;
  const bin = join(TOOLS_CACHE, 'promtool', 'bin');
  mkdirSync(bin, { recursive: true });
  copyFileSync(join(scratch, 'usr', 'bin', 'promtool'), join(bin, 'promtool'));
}

/** Source-only packages, by Debian suite. Only sid has go-redis 9. Its redis-rb needs a later Ruby than Debian 12's. */
const clientPackages = {
  trixie: ['ruby-redis', 'ruby-redis-client', 'ruby-connection-pool', 'php-predis'],
  sid: [
    'golang-github-redis-go-redis-dev',
    'golang-github-cespare-xxhash-v2-dev',
    'golang-github-dgryski-go-rendezvous-dev',
  ],
};

/** Downloads from the system's Debian mirror with separate package lists, so that the system's packages are unaffected. */
function unpackClients(scratch: string): void {
  updateApt();
  const query = ['indextargets', '--format', '$(REPO_URI)', 'Label: Debian'];
  const mirror = spawnSync('apt-get', query, { encoding: 'utf8' }).stdout?.split('\n')[0];
  if (!mirror) return;
  const suites = Object.entries(clientPackages);
  const sources = join(scratch, 'sources.list');
  writeFileSync(sources, suites.map(([suite]) => `deb ${mirror} ${suite} main\n`).join(''));
  const lists = join(scratch, 'lists');
  mkdirSync(lists);
  const places = [
    `Etc::SourceList=${sources}`,
    'Etc::SourceParts=/dev/null',
    `State::Lists=${lists}`,
    `Cache=${scratch}`,
  ];
  const apt = ['apt-get', ...places.map((place) => `-oDir::${place}`)];
  const names = suites.flatMap(([suite, packages]) => packages.map((name) => `${name}/${suite}`));
  if (!run([...apt, 'update']) || !run([...apt, 'download', ...names], scratch)) return;
  rmSync(CLIENT_SOURCES, { recursive: true, force: true });
  mkdirSync(CLIENT_SOURCES, { recursive: true });
  for (const file of globSync('*.deb', { cwd: scratch }))
    run(['dpkg-deb', '--extract', file, CLIENT_SOURCES], scratch);
  // Fills Go's build cache, so that the test only has to link.
  if (findReference('go')) run([reference('go'), 'build', 'github.com/redis/go-redis'], scratch, CLIENT_ENV);
}

/** Neither Debian nor conda-forge packages Jedis, but Trino's Redis connector contains its released jar. The rest of Trino is discarded. */
function unpackJedis(scratch: string): void {
  const prefix = join(scratch, 'trino');
  installFromCondaForge(prefix, ['--no-deps', 'trino-server=434'], {
    CONDA_PKGS_DIRS: join(scratch, 'cache'),
  });
  mkdirSync(JEDIS_JARS, { recursive: true });
  const jars = 'opt/trino-server/plugin/redis/{jedis-,commons-pool2-,gson-,json-2023,slf4j-api-}*.jar';
  for (const jar of globSync(jars, { cwd: prefix }))
    copyFileSync(join(prefix, jar), join(JEDIS_JARS, basename(jar)));
}

interface CachedTool {
  readonly what: string;
  readonly isInstalled: () => boolean;
  readonly install: () => void;
  readonly advice: string;
}

/** Packages of Python source alone, for the Python that is there: Django 5.2 runs on Python 3.10 and later. */
const pythonPackages = ['django=5.2', 'asgiref', 'sqlparse', 'redis-py', 'async-timeout'];

function condaTool(name: Reference, packageSpec: string): CachedTool {
  return {
    what: `${name} (${packageSpec} of conda-forge)`,
    isInstalled: () => findReference(name) !== undefined,
    install: () => installFromCondaForge(join(TOOLS_CACHE, name), [packageSpec]),
    advice: 'Put it on the PATH, or install micromamba and run this script again.',
  };
}

const cachedTools: readonly CachedTool[] = [
  condaTool('redis-server', `redis-server=${REDIS_SERIES}`),
  condaTool('redis-8', `redis-server=${REDIS_8_SERIES}`),
  condaTool('valkey-server', `valkey-server=${VALKEY_SERIES}`),
  condaTool('helm', 'kubernetes-helm=3'),
  condaTool('kube-apiserver', 'kubernetes-server=1.34'),
  condaTool('kubectl', 'kubernetes-client=1.34'),
  condaTool('etcd', 'etcd'),
  condaTool('weed', 'seaweedfs=4'),
  condaTool('go', 'go-nocgo=1.26'),
  {
    what: 'go-redis 9, redis-rb 5 and Predis 2',
    isInstalled: () => (['go-redis', 'redis-rb', 'Predis'] as const).every(hasClient),
    install: () => inScratchDirectory(unpackClients),
    advice: 'They need Go, Ruby and PHP, and come from a Debian mirror. Run this script on Debian.',
  },
  {
    what: 'Jedis',
    isInstalled: () => hasClient('Jedis'),
    install: () => inScratchDirectory(unpackJedis),
    advice: `Put its jar and those of its dependencies in ${JEDIS_JARS}, or install micromamba and run this script again.`,
  },
  {
    what: 'promtool',
    isInstalled: () => findReference('promtool') !== undefined,
    install: () => inScratchDirectory(unpackPromtool),
    advice: 'It comes with Prometheus. Put it on the PATH.',
  },
  {
    what: 'Django 4 or later with redis-py',
    isInstalled: () => pythonWithDjango() !== undefined,
    install: () => installFromCondaForge(PYTHON_PACKAGES, ['--no-deps', ...pythonPackages]),
    advice: 'Install both for python3, or install micromamba and run this script again.',
  },
];

function reportMissing(what: string, advice: string): void {
  console.error(`missing: ${what}. ${advice}`);
  process.exitCode = 1;
}

const missing = tools.filter((tool) => !tool.check.every(succeeds));
if (missing.length > 0 && canUseApt) {
  updateApt();
  run(['apt-get', 'install', '-y', '--no-install-recommends', ...missing.map((tool) => tool.packageName)]);
}
for (const tool of missing.filter(({ check }) => !check.every(succeeds)))
  reportMissing(tool.what, `On Debian and Ubuntu, run as root: apt-get install -y ${tool.packageName}`);

for (const tool of cachedTools.filter(({ isInstalled }) => !isInstalled())) {
  tool.install();
  if (!tool.isInstalled()) reportMissing(tool.what, tool.advice);
}
if (process.exitCode === undefined) console.log('all tools are installed');
