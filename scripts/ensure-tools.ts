/**
 * Installs the third-party programs that the tests and benchmarks use, and exits with 1 if one is still missing.
 *
 * - Into a cache outside the checkout (`TOOLS_CACHE`), without root: Redis in the version that Dure announces, Helm,
 *   kube-apiserver, kubectl, etcd, SeaweedFS and Django from conda-forge (needs micromamba), and promtool from
 *   Debian's package.
 * - With apt-get, as root: redis-cli, redis-benchmark, python3-redis, python3-celery, Sidekiq, PHP with phpredis,
 *   Chromium, zsh and fish.
 */

import { spawnSync } from 'node:child_process';
import { copyFileSync, globSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  findReference,
  PYTHON_PACKAGES,
  pythonWithDjango,
  REDIS_SERIES,
  type Reference,
  TOOLS_CACHE,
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
  {
    what: 'chromium',
    check: [['chromium', '--version']],
    packageName: 'chromium',
  },
  { what: 'zsh', check: [['zsh', '--version']], packageName: 'zsh' },
  { what: 'fish', check: [['fish', '--version']], packageName: 'fish' },
];

function works([program, ...words]: readonly string[]): boolean {
  return spawnSync(program!, words, { stdio: 'ignore' }).status === 0;
}

function run([program, ...words]: readonly string[], cwd?: string): boolean {
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' };
  return spawnSync(program!, words, { stdio: 'inherit', env, cwd }).status === 0;
}

const canUseApt = process.getuid?.() === 0 && works(['apt-get', '--version']);
let isAptUpdated = false;

function updateApt(): void {
  if (canUseApt && !isAptUpdated) isAptUpdated = run(['apt-get', 'update']);
}

function installFromCondaForge(prefix: string, packages: readonly string[]): void {
  // An interrupted installation leaves a directory that micromamba refuses to use.
  rmSync(prefix, { recursive: true, force: true });
  const where = ['--prefix', prefix, '--override-channels', '--channel', 'conda-forge'];
  run(['micromamba', 'create', '--yes', '--quiet', ...where, ...packages]);
}

/** conda-forge has no promtool. Debian's package is unpacked, because installing it would start a Prometheus server. */
function unpackPromtool(): void {
  updateApt();
  const scratch = mkdtempSync(join(tmpdir(), 'dure-promtool-'));
  try {
    // Debian 13 has a package of its own for promtool; in Debian 12 it is part of prometheus.
    const name = works(['apt-cache', 'show', 'promtool']) ? 'promtool' : 'prometheus';
    if (!run(['apt-get', 'download', name], scratch)) return;
    if (!run(['dpkg-deb', '--extract', ...globSync('*.deb', { cwd: scratch }), '.'], scratch)) return;
    const bin = join(TOOLS_CACHE, 'promtool', 'bin');
    mkdirSync(bin, { recursive: true });
    copyFileSync(join(scratch, 'usr', 'bin', 'promtool'), join(bin, 'promtool'));
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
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
  condaTool('helm', 'kubernetes-helm=3'),
  condaTool('kube-apiserver', 'kubernetes-server=1.34'),
  condaTool('kubectl', 'kubernetes-client=1.34'),
  condaTool('etcd', 'etcd'),
  condaTool('weed', 'seaweedfs=4'),
  {
    what: 'promtool',
    isInstalled: () => findReference('promtool') !== undefined,
    install: unpackPromtool,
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

const missing = tools.filter((tool) => !tool.check.every(works));
if (missing.length > 0 && canUseApt) {
  updateApt();
  run(['apt-get', 'install', '-y', '--no-install-recommends', ...missing.map((tool) => tool.packageName)]);
}
for (const tool of missing.filter(({ check }) => !check.every(works)))
  reportMissing(tool.what, `On Debian and Ubuntu, run as root: apt-get install -y ${tool.packageName}`);

for (const tool of cachedTools.filter(({ isInstalled }) => !isInstalled())) {
  tool.install();
  if (!tool.isInstalled()) reportMissing(tool.what, tool.advice);
}
if (process.exitCode === undefined) console.log('all tools are installed');
