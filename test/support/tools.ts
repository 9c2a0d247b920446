/**
 * Finds the third-party programs that tests use. `node scripts/ensure-tools.ts` installs them. If one is missing, its tests
 * are skipped with a reason that says "not installed": `npm test` lists those tests, and the levels `ci` and `all` fail.
 */

import { spawnSync } from 'node:child_process';
import { homedir } from 'node:os';
import { join } from 'node:path';

/** Where `scripts/ensure-tools.ts` installs programs. It is outside the checkout, so it survives `npm ci` and clones share it. */
export const TOOLS_CACHE: string =
  process.env.DURE_TEST_TOOLS ?? join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'dure-tests');

/** Where `scripts/ensure-tools.ts` puts Python packages. */
export const PYTHON_PACKAGES: string = join(TOOLS_CACHE, 'python');

/** Where `scripts/ensure-tools.ts` unpacks Debian's packages of go-redis, redis-rb and Predis. */
export const CLIENT_SOURCES: string = join(TOOLS_CACHE, 'clients');

/** The directory of Jedis and its dependencies. */
export const JEDIS_JARS: string = join(TOOLS_CACHE, 'jedis');

/** The environment in which Go, Java, Python and Ruby find the cached client libraries. */
export const CLIENT_ENV: Readonly<Record<string, string>> = {
  GO111MODULE: 'off',
  GOPATH: join(CLIENT_SOURCES, 'usr/share/gocode'),
  GOCACHE: join(TOOLS_CACHE, 'go-build'),
  CGO_ENABLED: '0',
  CLASSPATH: join(JEDIS_JARS, '*'),
  PYTHONPATH: PYTHON_PACKAGES,
  GEM_HOME: join(CLIENT_SOURCES, 'usr/share/rubygems-integration/all'),
};

/** The command line of a PHP that finds the cached Predis. */
export const PHP: readonly string[] = ['php', '-d', `include_path=${join(CLIENT_SOURCES, 'usr/share/php')}`];

/** The reference for the commands of Redis 7.2. Other versions word some errors differently. */
export const REDIS_SERIES = '7.2';

/** The references for later commands. conda-forge has no Redis 8.4. */
export const REDIS_8_SERIES = '8.8';
export const VALKEY_SERIES = '9.1';

/** The programs whose output the tests take as correct, and the Go compiler. */
export type Reference =
  | 'redis-server'
  | 'redis-8'
  | 'valkey-server'
  | 'helm'
  | 'promtool'
  | 'kube-apiserver'
  | 'etcd'
  | 'kubectl'
  | 'weed'
  | 'go';

/** How to recognise a suitable version of each. */
const references = {
  'redis-server': {
    title: `redis-server ${REDIS_SERIES}`,
    args: ['--version'],
    prints: `Redis server v=${REDIS_SERIES}.`,
  },
  'redis-8': {
    title: `redis-server ${REDIS_8_SERIES}`,
    args: ['--version'],
    prints: `Redis server v=${REDIS_8_SERIES}.`,
  },
  'valkey-server': {
    title: `valkey-server ${VALKEY_SERIES}`,
    args: ['--version'],
    prints: `Valkey server v=${VALKEY_SERIES}.`,
  },
  helm: { title: 'helm', args: ['version'], prints: 'Version:' },
  promtool: { title: 'promtool', args: ['--version'], prints: 'promtool, version' },
  'kube-apiserver': { title: 'kube-apiserver', args: ['--version'], prints: 'Kubernetes v' },
  etcd: { title: 'etcd', args: ['--version'], prints: 'etcd Version' },
  kubectl: { title: 'kubectl', args: ['version', '--client'], prints: 'Client Version' },
  weed: { title: 'SeaweedFS 4', args: ['version'], prints: 'GB 4.' },
  go: { title: 'Go', args: ['version'], prints: 'go version go1.' },
} as const;

const referencePaths = new Map<Reference, string | undefined>();

/** Looks for a suitable version of a reference program, first in the cache and then on the PATH. */
export function findReference(name: Reference): string | undefined {
  const { args, prints } = references[name];
  const file = name === 'redis-8' ? 'redis-server' : name;
  return [join(TOOLS_CACHE, name, 'bin', file), file].find((program) => {
    const { status, stdout, stderr } = spawnSync(program, args, { encoding: 'utf8', timeout: 60_000 });
    return status === 0 && (stdout + stderr).includes(prints);
  });
}

function rememberedReference(name: Reference): string | undefined {
  if (!referencePaths.has(name)) referencePaths.set(name, findReference(name));
  return referencePaths.get(name);
}

/** The program to run for a reference. @throws if it is missing: guard the test with `skipWithout`. */
export function reference(name: Reference): string {
  const program = rememberedReference(name);
  if (program === undefined) throw new Error(notInstalled(references[name].title));
  return program;
}

function notInstalled(title: string): string {
  return `${title} is not installed (node scripts/ensure-tools.ts)`;
}

function works(argv: readonly string[], env: Readonly<Record<string, string>> = {}): boolean {
  const options = { stdio: 'ignore', timeout: 60_000, env: { ...process.env, ...env } } as const;
  const { status } = spawnSync(argv[0]!, argv.slice(1), options);
  return status === 0;
}

/** The `skip` option of a test that needs `program`: false if it is installed, otherwise the reason. */
export function skipWithout(program: Reference | 'redis-cli' | 'redis-benchmark'): string | false {
  if (program === 'redis-cli' || program === 'redis-benchmark')
    return !works([program, '--version']) && `SKIPPED: ${notInstalled(program)}`;
  return rememberedReference(program) === undefined && `SKIPPED: ${notInstalled(references[program].title)}`;
}

/** Returns the program name of Chromium, if it is installed. */
export function chromium(): string | undefined {
  return ['chromium', 'chromium-browser', 'google-chrome'].find((program) => works([program, '--version']));
}

/** A Python that has the package `redis`, or undefined. */
export function pythonWithRedis(): string | undefined {
  return ['python3', '/usr/bin/python3'].find((python) => works([python, '-c', 'import redis']));
}

/** A Python with Celery and its client for Redis, or undefined. */
export function pythonWithCelery(): string | undefined {
  return ['python3', '/usr/bin/python3'].find((python) => works([python, '-c', 'import celery, redis']));
}

export function hasSidekiq(): boolean {
  return works(['sidekiq', '--version']);
}

/** Returns true if PHP is installed with the extension phpredis. */
export function hasPhpRedis(): boolean {
  return works(['php', '--ri', 'redis']);
}

/** The programs and libraries of docs/coding/connecting.md that do not come from npm. */
export type Client = 'go-redis' | 'Jedis' | 'redis-py' | 'redis-rb' | 'phpredis' | 'Predis' | 'HAProxy';

const clientChecks: Readonly<Record<Client, () => readonly string[]>> = {
  'go-redis': () => [findReference('go') ?? 'go', 'list', 'github.com/redis/go-redis'],
  Jedis: () => ['javap', 'redis.clients.jedis.JedisSentineled'],
  'redis-py': () => ['python3', '-c', 'import redis; assert redis.VERSION[0] >= 6'],
  'redis-rb': () => ['ruby', '-e', 'gem "redis", ">= 5"; require "redis"'],
  phpredis: () => ['php', '--ri', 'redis'],
  Predis: () => [...PHP, '-r', 'require "Predis/autoload.php";'],
  HAProxy: () => ['haproxy', '-v'],
};

export function hasClient(name: Client): boolean {
  return works(clientChecks[name](), CLIENT_ENV);
}

/** How to start a Python program. */
export interface Python {
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

/** A Python with Django's cache for Redis (Django 4 or later), or undefined. */
export function pythonWithDjango(): Python | undefined {
  const env = { PYTHONPATH: PYTHON_PACKAGES };
  const check = 'import django.core.cache.backends.redis, redis';
  const found = ['python3', '/usr/bin/python3'].find((python) => works([python, '-c', check], env));
  return found === undefined ? undefined : { argv: [found], env };
}
