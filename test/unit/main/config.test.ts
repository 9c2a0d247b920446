import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { after, describe, it } from 'node:test';
import {
  formatProblems,
  loadConfig,
  type NodeConfig,
  policyTableOf,
} from '../../../src/main/config/config.ts';
import { SETTINGS } from '../../../src/main/config/schema.ts';
import type { Sources } from '../../../src/main/config/sources.ts';

const directory = mkdtempSync(join(tmpdir(), 'dure-config-'));
after(() => rmSync(directory, { recursive: true }));
let files = 0;

function file(text: string): string {
  const path = join(directory, `${files++}.yaml`);
  writeFileSync(path, text);
  return path;
}

function validConfig(sources: Sources): NodeConfig {
  const { config, problems } = loadConfig(sources);
  assert.deepEqual(problems, []);
  return config!;
}

/** Returns the problems as `where: message`, without the directory. */
function problemsOf(sources: Sources): string[] {
  const { config, problems } = loadConfig(sources);
  assert.equal(config, undefined);
  return problems.map(({ where, message }) => `${where}: ${message}`.replaceAll(`${directory}/`, ''));
}

const three = `
members:
  - {id: n1, respPort: 6371, peerPort: 7371, httpPort: 8371}
  - {id: n2, respPort: 6372, peerPort: 7372, httpPort: 8372, zone: b}
  - {id: n3, respPort: 6373, peerPort: 7373, httpPort: 8373, weight: 2}
`;

const rulesOf = (config: NodeConfig | undefined) => policyTableOf(config!, config!.replicas).rules;

describe('configuration', () => {
  it('defaults to a single node', () => {
    const config = validConfig({});
    assert.equal(config.nodeId, 'n1');
    assert.deepEqual(config.self, {
      id: 'n1',
      host: '127.0.0.1',
      respPort: 6371,
      peerPort: 7371,
      httpPort: 8371,
      zone: 'default',
      weight: 1,
    });
    assert.deepEqual(config.members, [config.self]);
    assert.deepEqual(config.policy, { r: 2, w: 2, strict: true });
    assert.equal(config.storage.engine, 'disk');
    assert.equal(config.storage.durability, 'always');
    assert.equal(config.bind, '127.0.0.1');
  });

  it('knows whether the default policy was named, even as the built-in one', () => {
    const named: Sources[] = [
      { file: file('policy: PC/EC') },
      { flags: new Map([['policy', 'PA/EC']]) },
      { environment: { DURE_POLICY: 'PA/EC' } },
      { values: { policies: [{ prefix: '', policy: 'PA/EC' }] } },
    ];
    for (const sources of named) assert.equal(validConfig(sources).isPolicyNamed, true);
    const unnamed: Sources[] = [
      {},
      { file: file('policy:') },
      { values: { policies: [{ prefix: 'cart:', policy: 'PA/EC' }] } },
      { values: { policies: [{ database: 1, prefix: '', policy: 'PA/EC' }] } },
    ];
    for (const sources of unnamed) assert.equal(validConfig(sources).isPolicyNamed, false);
  });

  it('reports a HOME for linearizable keys, with its place', () => {
    const policy = 'PC/EC HOME=eu';
    const { problems } = loadConfig({ values: { policy, policies: [{ prefix: 'job:', policy }] } });
    assert.deepEqual(
      problems.map(({ where }) => where),
      ['policy', 'policies[0]'],
    );
    for (const { message } of problems) assert.match(message, /linearizable keys cannot have a HOME/);
  });

  it('refuses the former names of values, and lists the present ones', () => {
    const storage = { engine: 'classic-level', evictionPolicy: 'lru' };
    const { problems } = loadConfig({ values: { storage, crossSlot: 'auto' } });
    const messageAt = (path: string): string => problems.find(({ where }) => where === path)!.message;
    assert.match(messageAt('storage.engine'), /one of disk, memory/);
    assert.match(messageAt('storage.evictionPolicy'), /allkeys-lru/);
    assert.match(messageAt('crossSlot'), /one of atomic, split/);
  });

  it('accepts settings from a program, and port 0 for no port', () => {
    const single = validConfig({
      values: { nodeId: 'a', ports: { resp: 0, peer: 0, http: 0 }, storage: { engine: 'memory' } },
    });
    const { respPort, peerPort, httpPort } = single.self;
    assert.deepEqual([respPort, peerPort, httpPort], [0, 0, 0]);
    assert.equal(validConfig({ values: { ports: { resp: 0 } } }).self.peerPort, 7371, 'the default');
    const members = ['a', 'b'].map((id, i) => ({ id, respPort: 0, httpPort: 0, peerPort: 7001 + i }));
    assert.equal(
      validConfig({ values: { nodeId: 'b', members } }).self.peerPort,
      7002,
      'ports of 0 do not conflict',
    );
    const portless = members.map((member) => ({ ...member, peerPort: 0 }));
    const [first] = problemsOf({ values: { nodeId: 'b', members: portless } });
    assert.match(first!, /members\[0\]\.peerPort: expected a port, 1 to 65535; found 0/);
  });

  it('reads a file, with units, and finds the node among the members', () => {
    const config = validConfig({
      file: file(`nodeId: n2
clusterName: farm
dataDir: data
${three}
policy: PC/EC
policies:
  - {prefix: "cache:", policy: PA/EL}
  - {prefix: "é:", r: 1, w: 3, quorum: strict}
  - {prefix: "cache:", database: 3, policy: PC/EC}
storage: {engine: memory, memoryBytesMax: 64mb, evictionPolicy: allkeys-lru, syncIntervalMs: 2s}
limits: {requestTimeoutMs: 250ms, pairBytesMax: 1MiB}
`),
    });
    assert.equal(config.self.respPort, 6372);
    assert.equal(config.dataDir, join(directory, 'data'));
    assert.deepEqual(config.policy, { r: 2, w: 2, strict: true });
    assert.deepEqual(rulesOf(config), [
      { prefix: 'cache:', policy: { r: 1, w: 1, strict: false } },
      { prefix: '\xc3\xa9:', policy: { r: 1, w: 3, strict: true } },
      { prefix: '\xff{db03}cache:', policy: { r: 2, w: 2, strict: true } },
    ]);
    assert.equal(config.storage.memoryBytesMax, 64 * 1024 * 1024);
    assert.equal(config.storage.syncIntervalMs, 2000);
    assert.equal(config.limits.requestTimeoutMs, 250);
    assert.equal(config.limits.pairBytesMax, 1024 * 1024);
    assert.equal(config.password, undefined);
  });

  it('prefers a flag over a variable over the file over the default', () => {
    const path = file('storage: {engine: memory, durability: always, cacheBytes: 8MiB}\nclusterName: one\n');
    const config = validConfig({
      file: path,
      environment: { DURE_STORAGE_DURABILITY: 'interval', DURE_STORAGE_CACHE_BYTES: '16MiB' },
      flags: new Map([['storage-cache-bytes', '32MiB']]),
    });
    assert.equal(config.storage.engine, 'memory');
    assert.equal(config.storage.durability, 'interval');
    assert.equal(config.storage.cacheBytes, 32 * 1024 * 1024);
    assert.equal(config.clusterName, 'one');
  });

  it('accepts every setting as a flag and as a variable', () => {
    const texts: Readonly<Record<string, string>> = {
      nodeId: 'n7',
      clusterName: '0123',
      dataDir: '/x',
      host: 'localhost',
      bind: '::1',
      'ports.resp': '1',
      'ports.peer': '2',
      'ports.http': '3',
      members:
        '[{id: n7, host: localhost, respPort: 1, peerPort: 2, httpPort: 3, site: eu}, {id: n8, host: localhost, respPort: 4, peerPort: 5, httpPort: 6, site: us}]',
      site: 'eu',
      primarySite: 'eu',
      witnessSite: 'us',
      partitions: '64',
      replicas: '5',
      notifyKeyspaceEvents: 'KEg$',
      crossSlot: 'split',
      policy: '{r: 1, w: 1, quorum: strict}',
      policies: '[{prefix: a, policy: PA/EL}]',
      'storage.engine': 'memory',
      'storage.durability': 'always',
      'storage.evictionPolicy': 'allkeys-lfu',
      'storage.memoryBytesMax': '1GiB',
      password: '1234',
      insecure: 'true',
      protectedMode: 'false',
      standalone: 'false',
      'http.api': 'false',
      'http.hosts': 'dure.example, kv.internal',
      'http.origins': 'https://admin.example',
      'log.level': 'warn',
      'log.format': 'json',
      'log.audit': 'all',
      join: 'http://10.0.0.1:8371, n2.farm:8372/,http://[::1]:08373',
      zone: 'default',
      weight: '1',
      processes: '1',
      'storage.spaceAmplification': '2',
      'limits.memoryBudgetBytes': '2GiB',
      'limits.hedgeShareMax': '0.5',
      'limits.repairShareMax': '0.5',
      'limits.horizonMarginMs': '30s',
      'limits.horizonAlarmMs': '1m',
      'limits.handoffBytesPerSecond': '5MiB',
      'limits.moveBytesPerSecond': '5MiB',
      'limits.scriptMemoryBytes': '32MiB',
      'limits.outputBytesSoft': '2MiB',
      'limits.outputBytesHard': '4MiB',
      'tls.required': 'true',
    };
    const of = (path: string): string =>
      texts[path] ??
      (path.endsWith('Ms') ? '3s' : path.endsWith('BytesMax') || path.startsWith('storage') ? '5MiB' : '700');
    // `passwordFile` conflicts with `password`.
    const settings = SETTINGS.filter(({ path }) => path !== 'passwordFile');
    const asFlags = new Map(settings.map((info) => [info.flag, of(info.path)]));
    asFlags.set('limits-heartbeat-interval-ms', '300');
    const byFlags = validConfig({ flags: asFlags });
    const asVariables = Object.fromEntries(settings.map((info) => [info.variable, asFlags.get(info.flag)]));
    const byVariables = validConfig({ environment: asVariables });
    assert.deepEqual(byFlags, byVariables);
    assert.equal(byFlags.clusterName, '0123');
    assert.equal(byFlags.password, '1234');
    assert.deepEqual(byFlags.join, ['10.0.0.1:8371', 'n2.farm:8372', '[::1]:8373']);
    assert.deepEqual(byFlags.policy, { r: 1, w: 1, strict: true });
    assert.deepEqual(byFlags.http, {
      api: false,
      hosts: ['dure.example', 'kv.internal'],
      origins: ['https://admin.example'],
      keepAliveMs: 3000,
    });
    const certificate = resolve('700');
    assert.deepEqual(byFlags.tls, {
      certificateFile: certificate,
      keyFile: certificate,
      authorityFile: certificate,
      clientAuthorityFile: certificate,
      required: true,
    });
    assert.equal(byFlags.limits.clientsMax, 700);
    assert.equal(byFlags.limits.heartbeatIntervalMs, 300);
    assert.equal(byFlags.storage.hotBytesMax, 5 * 1024 * 1024);
  });

  it('requires a certificate and its key together, resolves both relative to the file, and has no TLS by default', () => {
    const path = file('tls: {certificateFile: node.crt, keyFile: /etc/node.key}');
    const { tls } = validConfig({ file: path });
    assert.deepEqual(
      [tls?.certificateFile, tls?.keyFile],
      [join(dirname(path), 'node.crt'), '/etc/node.key'],
    );
    assert.match(
      problemsOf({ file: file('tls: {certificateFile: a}') })[0]!,
      /:1 tls.certificateFile: its key is missing/,
    );
    assert.match(
      problemsOf({ file: file('tls: {required: true}') })[0]!,
      /:1 tls.required: there is no certificate/,
    );
    assert.equal(validConfig({}).tls, undefined);
  });

  it('reports all problems at once, each with its source and what was expected', () => {
    const path = file(`nodeId: n9
clustrName: farm
storage:
  engine: rocks
  sync: 1
limits:
  pairBytesMax: lots
  requestTimeoutMs: -5
  silenceMaxMs: 210
ports: {resp: 70000}
partitions: 1000
policies:
  - {prefix: "a:", policy: PC/EX}
  - {policy: PC/EC}
  - {prefix: "b:", r: 0, w: 2}
log: loud
members:
  - {id: n1, respPort: 6371, peerPort: 7371, httpPort: 8371}
  - {id: n2, respPort: 6371, peerPort: 7372}
`);
    const problems = problemsOf({
      file: path,
      environment: { DURE_REPLICAS: 'many' },
      flags: new Map([['log-level', 'x']]),
    });
    const expected = [
      /:2 clustrName: unknown key "clustrName"; did you mean "clusterName"\?/,
      /:4 storage.engine: expected one of disk, memory; found "rocks"/,
      /:5 storage.sync: unknown key "sync"/,
      /:7 limits.pairBytesMax: expected a size such as .*; found "lots"/,
      /:8 limits.requestTimeoutMs: expected a duration such as .*; found -5/,
      /:10 ports.resp: expected a port, 1 to 65535, or 0 for none; found 70000/,
      /:11 partitions: expected a power of two from 1 to 16384; found 1000/,
      /:13 policies\[0\]: expected PA\/EL, PA\/EC.*as in PA\/EC SIBLINGS TTL=30s.*; found "PC\/EX"/,
      /:14 policies\[1\]: expected \{prefix/,
      /:15 policies\[2\]: expected whole numbers from 1 for r and w/,
      /:19 members\[1\].httpPort: expected a port, 1 to 65535, or 0 for none; found nothing/,
      /^DURE_REPLICAS \(replicas\): expected a whole number from 1 to 15; found "many"/,
      /^--log-level \(log.level\): expected one of debug, info/,
    ];
    for (const pattern of expected) {
      assert.ok(
        problems.some((problem) => pattern.test(problem)),
        `${pattern} in\n${problems.join('\n')}`,
      );
    }
    assert.equal(problems.length, expected.length, problems.join('\n'));
  });

  it('gives an example of a list if a setting has another type', () => {
    const problems = problemsOf({ file: file('nodeId: n1\nmembers: n1\npolicies: "cart: PA/EC"\n') });
    assert.equal(problems.length, 2, problems.join('\n'));
    assert.match(problems[0]!, /members: expected a list such as \[\{id: n1, host: /);
    assert.match(problems[1]!, /policies: expected a list such as \[\{prefix: "cart:", policy: /);
  });

  it('reads the conflict resolution and TTL of a policy, as text or as keys', () => {
    const config = validConfig({
      file: file(`nodeId: n1
policy: PA/EC TTL=1h
policies:
  - {prefix: "carts:", policy: PA/EC SIBLINGS}
  - {prefix: "boxes:", policy: PA/EC, conflicts: siblings, siblingsRead: error, ttl: 30s}
  - {prefix: "bags:", r: 1, w: 1, quorum: strict, conflicts: last-write-wins, ttl: 2d}
members: [{id: n1, respPort: 1, peerPort: 2, httpPort: 3}, {id: n2, respPort: 4, peerPort: 5, httpPort: 6}]
`),
    });
    const sloppy = { r: 2, w: 2, strict: false };
    assert.deepEqual(config.policy, { ...sloppy, ttlMs: 3_600_000 });
    assert.deepEqual(rulesOf(config), [
      { prefix: 'carts:', policy: { ...sloppy, conflicts: 'siblings' } },
      {
        prefix: 'boxes:',
        policy: { ...sloppy, conflicts: 'siblings', siblingsRead: 'error', ttlMs: 30_000 },
      },
      {
        prefix: 'bags:',
        policy: { r: 1, w: 1, strict: true, conflicts: 'last-write-wins', ttlMs: 172_800_000 },
      },
    ]);
    const problems = problemsOf({
      file: file(`nodeId: n1
policies:
  - {prefix: a, policy: PA/EC, conflicts: keep}
  - {prefix: b, policy: PA/EC SIBLINGS TTL=5}
  - {prefix: c, policy: PA/EC, confl: siblings}
`),
    });
    for (const pattern of [
      /policies\[0\]: expected siblings or last-write-wins for conflicts; found "keep"/,
      /policies\[1\]: expected a time with its unit.*; found "TTL=5"/,
      /policies\[2\]: unknown key "confl"/,
    ]) {
      assert.ok(
        problems.some((problem) => pattern.test(problem)),
        `${pattern} in\n${problems.join('\n')}`,
      );
    }
    assert.match(
      problemsOf({ file: file('nodeId: n1\npolicies: [{prefix: d, policy: PA/EC W=4}]\n') }).join(),
      /policies\[0\]: expected w from 1 to 3 .*; found 4/,
    );
  });

  it('accepts a policy within N, and warns if there are too few members for it yet', () => {
    const single = 'nodeId: n1\npolicies: [{prefix: d, policy: PA/EC W=3}, {prefix: e, policy: PC/EC}]\n';
    const { config, warnings } = loadConfig({ file: file(single) });
    assert.deepEqual(
      rulesOf(config).map(({ policy }) => policy),
      [
        { r: 2, w: 3, strict: false },
        { r: 2, w: 2, strict: true },
      ],
    );
    assert.equal(warnings.length, 1);
    assert.match(warnings[0]!, /policies\[0\]: w is 3 and there is 1 member: until there are more/);
    const joining = loadConfig({ file: file(`${single}join: [127.0.0.1:8380]\n`) });
    assert.deepEqual(joining.problems, []);
    assert.deepEqual(joining.warnings, []);
  });

  it('checks settings against each other', () => {
    const problems = problemsOf({
      file: file(`nodeId: n4
${three}  - {id: n3, respPort: 6371, peerPort: 7374, httpPort: 8374}
policy: {r: 5, w: 2}
policies: [{prefix: x, policy: PA/EL}, {prefix: x, policy: PC/EC}]
limits: {silenceMaxMs: 210, outputBytesSoft: 256MiB, horizonMarginMs: 1s, horizonAlarmMs: 5m}
`),
    });
    const expected = [
      /nodeId: expected one of the members \(n1, n2, n3, n3\); found "n4"/,
      /members\[3\].id: "n3" is the id of two members/,
      /members\[3\].respPort: 127.0.0.1:6371 is also the respPort of n1/,
      /policies\[1\]: the prefix "x" has two policies/,
      /limits.silenceMaxMs: expected at least twice/,
      /limits.outputBytesSoft: expected at most/,
      /limits.horizonMarginMs: expected at least/,
      /limits.horizonAlarmMs: expected at least/,
    ];
    for (const pattern of expected) {
      assert.ok(
        problems.some((problem) => pattern.test(problem)),
        `${pattern} in\n${problems.join('\n')}`,
      );
    }
    assert.match(
      problemsOf({ file: file(`nodeId: n1\n${three}policy: {r: 5, w: 2}\n`) }).join(),
      /expected r from 1 to 3/,
    );
    assert.match(
      problemsOf({ file: file(`nodeId: n1\n${three}ports: {peer: 1}\nhost: other\n`) }).join('\n'),
      /ports.peer: expected 7371[\s\S]*host: expected 127.0.0.1/,
    );
    assert.match(problemsOf({ flags: new Map([['ports-resp', '64000']]) }).join(), /leaves room/);
  });

  it('of a joining node describes only that node, and validates the join addresses', () => {
    const single = validConfig({
      values: { nodeId: 'n4', host: '10.0.0.4', zone: 'b', weight: 2, join: ['http://10.0.0.1:8371'] },
    });
    const { id, host, peerPort, zone, weight } = single.self;
    assert.deepEqual([id, host, peerPort, zone, weight], ['n4', '10.0.0.4', 7371, 'b', 2]);
    assert.deepEqual(single.policy, { r: 2, w: 2, strict: true }, 'the policy is not reduced to one node');
    assert.deepEqual(validConfig({ values: { join: null } }).join, []);
    const flags = (...pairs: readonly [string, string][]): Sources => ({ flags: new Map(pairs) });
    for (const address of ['n1', 'redis://n1:1', 'n1:0', 'n1:70000', 'n1:1/v1', '']) {
      assert.match(problemsOf(flags(['join', address])).join(), /--join.*expected HTTP addresses/, address);
    }
    assert.match(problemsOf(flags(['join', '127.0.0.1:8371'])).join(), /join.*other members than this node/);
    assert.match(
      problemsOf({ values: { join: ['n1:8371'], ports: { peer: 0 } } }).join(),
      /join: a node that joins a cluster needs a peer port/,
    );
    assert.match(
      problemsOf({ file: file(`nodeId: n1\n${three}zone: a\nweight: 3\n`) }).join('\n'),
      /zone: expected default, as members specifies[\s\S]*weight: expected 1/,
    );
  });

  it('reports a file that is missing or not YAML, with the line', () => {
    assert.match(
      problemsOf({ file: join(directory, 'none.yaml') }).join(),
      /none.yaml: there is no such file/,
    );
    assert.match(problemsOf({ file: file('a: [1\nb: }\n') }).join('\n'), /yaml:\d+: not YAML/);
    assert.match(problemsOf({ file: file('- a\n- b\n') }).join(), /expected settings/);
    assert.deepEqual(validConfig({ file: file('# nothing\n') }).nodeId, 'n1');
  });

  it('warns about a variable that is not a setting', () => {
    const { warnings, config } = loadConfig({
      environment: { DURE_STORAGE_ENGIN: 'memory', DURE_PORT: 'tcp://x' },
    });
    assert.ok(config);
    assert.match(
      warnings.join('\n'),
      /DURE_STORAGE_ENGIN is not a setting; did you mean "DURE_STORAGE_ENGINE"/,
    );
  });

  it('formats problems as lines below their count', () => {
    const { problems } = loadConfig({ flags: new Map([['replicas', '0']]) });
    assert.match(
      formatProblems(problems),
      /^1 problem in the configuration; nothing was started:\n {2}--replicas/,
    );
  });
});
