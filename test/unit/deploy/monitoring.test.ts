/**
 * The alert rules and the dashboard in `deploy/monitoring/`, checked against a node's `/metrics` and evaluated by
 * promtool.
 */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { before, describe, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { parse, stringify } from 'yaml';
import { REFUSAL_CODES } from '../../../src/node/api/status.ts';
import { withHttpApi } from '../../support/http-api.ts';
import { reference, skipWithout } from '../../support/tools.ts';

interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly labels: { readonly severity: string };
  readonly annotations: { readonly summary: string };
}

interface Panel {
  readonly title: string;
  readonly targets: readonly { readonly expr: string }[];
}

const pathOf = (name: string): string =>
  fileURLToPath(new URL(`../../../deploy/monitoring/${name}`, import.meta.url));
const read = (name: string): string => readFileSync(pathOf(name), 'utf8');
const { groups } = parse(read('alerts.yaml')) as { groups: readonly { readonly rules: readonly Rule[] }[] };
const rules = groups.flatMap((group) => group.rules);
const { panels } = JSON.parse(read('grafana-dashboard.json')) as { panels: readonly Panel[] };

describe('monitoring', () => {
  const exported = new Set<string>();
  before(() =>
    withHttpApi(async ({ ask }) => {
      const page = await (await ask('/metrics')).text();
      for (const [, name, type] of page.matchAll(/^# TYPE (\w+) (\w+)$/gm)) {
        exported.add(name!);
        if (type === 'histogram') exported.add(`${name}_bucket`);
      }
    }),
  );

  /** Returns the metrics of an expression that no node exports. */
  const unknown = (expr: string): string[] =>
    [...expr.matchAll(/\bdure_\w+/g)].map(([name]) => name).filter((name) => !exported.has(name));

  test('every alert uses existing metrics, and has a severity and a summary', () => {
    assert.ok(rules.length > 10);
    for (const { alert, expr, labels, annotations } of rules) {
      assert.match(expr, /\bdure_/, alert);
      assert.deepEqual(unknown(expr), [], alert);
      assert.match(labels.severity, /^(?:page|ticket)$/, alert);
      assert.ok(annotations.summary.length > 20, alert);
    }
    assert.equal(new Set(rules.map(({ alert }) => alert)).size, rules.length);
  });

  test('every panel of the dashboard uses existing metrics', () => {
    assert.ok(panels.length > 8);
    for (const { title, targets } of panels) {
      assert.ok(targets.length > 0, title);
      for (const { expr } of targets) assert.deepEqual(unknown(expr), [], title);
    }
  });

  test('every aggregation and join of an alert keeps the labels that identify a cluster', () => {
    const combines =
      /\b(?:sum|min|max|avg|count|group|stddev|stdvar|topk|bottomk|quantile|on|ignoring)\b(?: by)?\s*\(?/g;
    for (const { alert, expr } of rules) {
      for (const { 0: operator, index } of expr.matchAll(combines))
        assert.match(
          expr.slice(index + operator.length),
          /^cluster, namespace, job\b/,
          `${alert}: ${operator}`,
        );
    }
  });

  test('the check detects a metric that does not exist', () => {
    assert.deepEqual(unknown('rate(dure_reads_total[1m]) + dure_gone'), ['dure_gone']);
  });
});

type Labels = Readonly<Record<string, string>>;

/** One sample a minute, in promtool's notation: `1x30` is 1 for half an hour, and `stale` ends a series. */
interface Series {
  readonly series: string;
  readonly values: string;
}

const selector = (labels: Labels): string =>
  `{${Object.entries(labels)
    .map(([name, value]) => `${name}="${value}"`)
    .join(',')}}`;
const series = (name: string, labels: Labels, values: string): Series => ({
  series: name + selector(labels),
  values,
});

function promtool(...args: readonly string[]): void {
  const { status, stdout, stderr } = spawnSync(reference('promtool'), args, { encoding: 'utf8' });
  assert.equal(status, 0, stdout + stderr);
}

/** Asserts that each expression returns exactly one sample of value 1 for each of its label sets, at minute 30. */
function assertQueries(
  input: readonly Series[],
  queries: readonly (readonly [string, readonly Labels[]])[],
): void {
  const expectations = queries.map(([expr, results]) => ({
    expr,
    eval_time: '30m',
    exp_samples: results.map((labels) => ({ labels: selector(labels), value: 1 })),
  }));
  const tests = [{ interval: '1m', input_series: input, promql_expr_test: expectations }];
  const directory = mkdtempSync(join(tmpdir(), 'dure-alerts-'));
  try {
    const file = join(directory, 'test.yaml');
    writeFileSync(file, stringify({ rule_files: [pathOf('alerts.yaml')], evaluation_interval: '1m', tests }));
    promtool('test', 'rules', file);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Asserts that these alerts fire at minute 30, and no others. */
function assertFiring(input: readonly Series[], alerts: readonly Labels[]): void {
  assertQueries(input, [['sum without (alertstate, severity) (ALERTS{alertstate="firing"})', alerts]]);
}

/** What happens to a node at minute 10. `vanishes`: service discovery drops its target. */
type Scenario = 'runs' | 'fails' | 'vanishes';

/** The series of the nodes n1, n2, … Each sees all peers alive, except for those in `down`. */
function cluster(labels: Labels, scenarios: readonly Scenario[], down: readonly string[] = []): Series[] {
  const ids = scenarios.map((_, i) => `n${i + 1}`);
  return scenarios.flatMap((scenario, i) => {
    const target = { ...labels, instance: ids[i]! };
    const constant = (value: number): string => (scenario === 'runs' ? `${value}x30` : `${value}x9 stale`);
    const peers = ids.filter((id) => id !== target.instance);
    return [
      series('up', target, scenario === 'fails' ? '1x9 0x20' : constant(1)),
      series('dure_verdict', target, constant(0)),
      ...peers.flatMap((peer) => [
        series(
          'dure_peer_status',
          { ...target, peer, status: 'alive' },
          constant(down.includes(peer) ? 0 : 1),
        ),
        series(
          'dure_peer_status',
          { ...target, peer, status: 'down' },
          constant(down.includes(peer) ? 1 : 0),
        ),
      ]),
    ];
  });
}

/** A member's status as one peer sees it, at some minute. `none`: there is no sample. */
type PeerStatus = 'alive' | 'down' | 'left' | 'none';

/** The series of the nodes n1, n2, …, given each peer's status by minute. A node that is not alive is not scraped. */
function members(
  labels: Labels,
  count: number,
  statusOf: (peer: number, minute: number, observer: number) => PeerStatus,
): Series[] {
  const numbers = Array.from({ length: count }, (_, i) => i + 1);
  return numbers.flatMap((observer) => {
    const target = { ...labels, instance: `n${observer}` };
    const samples = (valueAt: (minute: number) => number | undefined): string =>
      Array.from({ length: 31 }, (_, minute) =>
        statusOf(observer, minute, observer) === 'alive' ? (valueAt(minute) ?? 'stale') : 'stale',
      ).join(' ');
    const ofPeer = (peer: number): Series[] =>
      ['alive', 'down', 'left'].map((status) => {
        const values = samples((minute) => {
          const seen = statusOf(peer, minute, observer);
          return seen === 'none' ? undefined : Number(seen === status);
        });
        return series('dure_peer_status', { ...target, peer: `n${peer}`, status }, values);
      });
    return [
      series(
        'dure_verdict',
        target,
        samples(() => 0),
      ),
      ...numbers.filter((peer) => peer !== observer).flatMap(ofPeer),
    ];
  });
}

/** Asserts that no alert has fired at any minute up to 30. */
function assertNeverFired(input: readonly Series[]): void {
  assertQueries(input, [['max_over_time(ALERTS{alertstate="firing"}[31m])', []]]);
}

describe('monitoring, evaluated by promtool', { skip: skipWithout('promtool') }, () => {
  const shop = { cluster: 'eu', namespace: 'data', job: 'shop' };
  /** Each differs from `shop` in one label. Their nodes have the same names. */
  const others = [
    { ...shop, cluster: 'us' },
    { ...shop, namespace: 'test' },
    { ...shop, job: 'mail' },
  ];
  const healthy: readonly Scenario[] = ['runs', 'runs', 'runs'];
  const neighbours = others.flatMap((labels) => cluster(labels, healthy));

  test('the rules are valid', () => promtool('check', 'rules', pathOf('alerts.yaml')));

  test('the processes of a machine count as one node', () => {
    const machines = ['n1', 'n2', 'n3'];
    const input = machines.flatMap((instance) => [
      series('up', { ...shop, instance }, '1x30'),
      ...['1', '2'].flatMap((process) => {
        const target = { ...shop, instance, process };
        const self = process === '1' ? instance : `${instance}~2`;
        const peers = machines.flatMap((id) => [id, `${id}~2`]).filter((id) => id !== self);
        return [
          series('dure_verdict', target, '0x30'),
          series('dure_hints_bytes', { ...target, peer: 'n9' }, self === 'n1~2' ? '9x30' : '0x30'),
          series('dure_hints_bytes_max', target, '10x30'),
          ...peers.map((peer) => series('dure_peer_status', { ...target, peer, status: 'alive' }, '1x30')),
        ];
      }),
    ]);
    assertFiring(input, [
      { alertname: 'DureHintsFilling', ...shop, instance: 'n1', process: '2', peer: 'n9' },
    ]);
  });

  test('healthy clusters with different policies, and a failed target of another job, raise no alert', () => {
    const policies = others.map((labels, i) =>
      series('dure_policy_fingerprint', { ...labels, instance: 'n1' }, `${i}x30`),
    );
    assertFiring([...neighbours, ...policies, series('up', { job: 'web', instance: 'n1' }, '0x30')], []);
  });

  test('different policies within one cluster raise an alert', () => {
    const policies = [1, 2].map((i) =>
      series('dure_policy_fingerprint', { ...shop, instance: `n${i}` }, `${i}x30`),
    );
    assertFiring([...cluster(shop, healthy), ...policies], [{ alertname: 'DurePoliciesDiffer', ...shop }]);
  });

  test('a site that is unreachable, lags, or has become indispensable raises an alert', () => {
    const site = (name: string, reachable: string, lag: string, survived: string): Series[] => {
      const labels = { ...shop, instance: 'n1', site: name };
      return [
        series('dure_site_members_reachable', labels, reachable),
        series('dure_site_lag_seconds', labels, lag),
        series('dure_site_loss_survived', labels, survived),
      ];
    };
    const sites = [
      ...site('down', '3x9 0x20', '0+60x30', '1x30'),
      ...site('slow', '3x30', '90x30', '1x30'),
      ...site('needed', '3x30', '0x30', '1x9 0x20'),
      ...site('pair', '3x30', '1x30', '0x30'),
    ];
    assertFiring(
      [...cluster(shop, healthy), ...sites],
      [
        { alertname: 'DureSiteUnreachable', ...shop, site: 'down' },
        { alertname: 'DureSiteLag', ...shop, site: 'slow' },
        { alertname: 'DureSiteLossNotSurvived', ...shop, site: 'needed' },
      ],
    );
  });

  test('a replacement alerts before it happens, while it is blocked, and afterwards', () => {
    const mail = { ...shop, job: 'mail' };
    const due = (labels: Labels, values: string) =>
      series('dure_replacement_seconds', { ...labels, peer: 'n3' }, values);
    assertFiring(
      [
        ...cluster(shop, healthy),
        ...cluster(mail, healthy),
        due(shop, '600x30'),
        due(mail, '0x30'),
        series('dure_replacement_blocked', { ...mail, obstacle: 'few-nodes' }, '1x30'),
        series('dure_replaced_age_seconds', { ...shop, peer: 'n7' }, '0+60x30'),
      ],
      [
        { alertname: 'DureReplacementSoon', ...shop, peer: 'n3' },
        { alertname: 'DureReplacementBlocked', ...mail, obstacle: 'few-nodes' },
        { alertname: 'DureNodeReplaced', ...shop, peer: 'n7' },
      ],
    );
  });

  for (const scenario of ['fails', 'vanishes'] as const) {
    test(`a cluster is down when every target ${scenario}, alone or beside healthy clusters`, () => {
      const dead = (labels: Labels): Series[] => cluster(labels, [scenario, scenario, scenario]);
      assertFiring(dead({ job: 'shop' }), [{ alertname: 'DureClusterDown', job: 'shop' }]);
      assertFiring([...dead(shop), ...neighbours], [{ alertname: 'DureClusterDown', ...shop }]);
    });
  }

  test('a cluster that was never scraped raises an alert', () => {
    assertFiring([series('up', { ...shop, instance: 'n1' }, '0x30')], [{ alertname: 'DureMetricsAbsent' }]);
    assertFiring(
      [...neighbours, series('up', { job: 'dure', instance: 'n1' }, '0x30')],
      [{ alertname: 'DureClusterDown', job: 'dure' }],
    );
  });

  test('one node that is not scraped raises an alert, although its peers see it alive', () => {
    assertFiring(
      [...cluster(shop, ['runs', 'runs', 'fails']), ...neighbours],
      [{ alertname: 'DureScrapeFailed', ...shop, instance: 'n3' }],
    );
    assertFiring(
      [...cluster(shop, ['runs', 'runs', 'vanishes']), ...neighbours],
      [{ alertname: 'DureTargetMissing', ...shop }],
    );
  });

  test('nodes that are down are counted per cluster', () => {
    const mail = others[2]!;
    assertFiring(
      [
        ...cluster(shop, ['runs', 'runs', 'vanishes'], ['n3']),
        ...cluster(mail, ['runs', 'vanishes', 'runs'], ['n2']),
      ],
      [
        { alertname: 'DureNodeDown', ...shop, peer: 'n3' },
        { alertname: 'DureNodeDown', ...mail, peer: 'n2' },
      ],
    );
    assertFiring(cluster(shop, ['runs', 'vanishes', 'vanishes'], ['n2', 'n3']), [
      { alertname: 'DureTwoNodesDown', ...shop },
      ...['n2', 'n3'].map((peer) => ({ alertname: 'DureNodeDown', ...shop, peer })),
    ]);
  });

  test('a node that was stopped cleanly and stays away is down', () => {
    const nodeDown = (peer: string): Labels => ({ alertname: 'DureNodeDown', ...shop, peer });
    const twoDown = { alertname: 'DureTwoNodesDown', ...shop };
    /** n5 is stopped at minute 10, and n4 stops or crashes later. */
    const losing = (status: PeerStatus, since: number): Series[] =>
      members(shop, 5, (peer, minute) => {
        if (peer === 5 && minute >= 10) return 'left';
        return peer === 4 && minute >= since ? status : 'alive';
      });
    assertFiring([...losing('left', 28), ...neighbours], [nodeDown('n5')]);
    assertFiring([...losing('left', 24), ...neighbours], [nodeDown('n5'), twoDown]);
    assertFiring(losing('down', 30), [nodeDown('n5'), twoDown]);
    assertFiring(losing('left', 10), [nodeDown('n4'), nodeDown('n5'), twoDown]);
  });

  test('a rolling restart raises no alert, although two nodes at a time appear stopped', () => {
    // Each node is away for three minutes, and the scrapes of every other node are a minute older.
    const restarting = members(shop, 8, (peer, minute, observer) => {
      const seenAt = observer === peer ? minute : minute - (observer % 2);
      return Math.floor(seenAt / 3) === peer ? 'left' : 'alive';
    });
    assertNeverFired(restarting);
  });

  test('decommissioned nodes raise no alert', () => {
    // n4 and n5 announce their shutdown, and then are no longer members.
    const shrinking = members(shop, 5, (peer, minute) => {
      if (peer <= 3 || minute < 5) return 'alive';
      return minute === 5 ? 'left' : 'none';
    });
    assertNeverFired(shrinking);
  });

  test('a member that stays slow raises an alert, and a slow moment does not', () => {
    const slow = (instance: string, peer: string, values: string): Series =>
      series('dure_peer_slow', { ...shop, instance, peer }, values);
    assertFiring(
      [
        ...cluster(shop, healthy),
        slow('n1', 'n2', '0x27 1x2'),
        slow('n1', 'n3', '0x19 1x10'),
        slow('n2', 'n3', '0x19 1x10'),
      ],
      [{ alertname: 'DureMemberSlow', ...shop, peer: 'n3' }],
    );
  });

  test('leaders that fail again and again raise an alert, and one failure of many groups does not', () => {
    /** Two nodes that each lead `groups` groups, and count these elections. */
    const elections = (labels: Labels, groups: number, reason: string, ...counts: string[]): Series[] =>
      counts.flatMap((values, i) => {
        const target = { ...labels, instance: `n${i + 1}` };
        return [
          series('dure_groups_led', target, `${groups}x30`),
          series('dure_leader_changes_total', { ...target, reason }, values),
        ];
      });
    const [us, test, mail] = [others[0]!, others[1]!, others[2]!];
    assertFiring(
      [
        ...cluster(shop, healthy),
        ...elections(shop, 1, 'silent', '0x9 1x4 2x4 3x10', '0x11 1x4 2x13'),
        ...elections(us, 20, 'down', '0x9 10x20', '0x9 10x20'),
        ...elections(test, 0, 'down', '0x9 2x20', '0x9 2x20'),
        ...elections(mail, 1, 'drained', '0+1x30', '0+1x30'),
      ],
      [{ alertname: 'DureFrequentElections', ...shop }],
    );
  });

  test('updates without a majority raise an alert for as long as a node remembers them', () => {
    const remembered = (labels: Labels, values: string): Series =>
      series('dure_without_majority_updates', { ...labels, instance: 'n1' }, values);
    assertFiring(
      [...neighbours, remembered(shop, '0x4 3x4 stale _ 3x18'), remembered(others[0]!, '3x19 0x10')],
      [{ alertname: 'DureUpdatesWithoutMajority', ...shop }],
    );
  });

  test('every reason for which a node refuses requests raises exactly one alert', () => {
    const target = { ...shop, instance: 'n1' };
    const withOwnAlert = /^(?:quorum-lost|majority-lost|storage-.*|siblings-full|hints-full)$/;
    const refusing = REFUSAL_CODES.map((reason) => series('dure_refusing', { ...target, reason }, '1x30'));
    assertFiring(
      [
        ...cluster(shop, healthy),
        ...refusing,
        series('dure_ready', target, '0x30'),
        series('dure_partitions_without_quorum', target, '1x30'),
        series('dure_partitions_majority_lost', target, '1x30'),
        series('dure_storage_full', target, '1x30'),
        series('dure_siblings_refused_total', target, '0+1x30'),
      ],
      [
        { alertname: 'DureMajorityLost', ...shop },
        { alertname: 'DureNoQuorum', ...shop },
        ...['DureNotReady', 'DureStorage', 'DureSiblingsRefused'].map((alertname) => ({
          alertname,
          ...target,
        })),
        ...REFUSAL_CODES.filter((reason) => !withOwnAlert.test(reason)).map((reason) => ({
          alertname: 'DureRefusingRequests',
          ...target,
          reason,
        })),
      ],
    );
  });

  test('hints are compared with the limit of their own node', () => {
    const hints = [shop, ...others].flatMap((labels) => [
      series('dure_hints_bytes', { ...labels, instance: 'n1', peer: 'n2' }, '90x30'),
      series('dure_hints_bytes_max', { ...labels, instance: 'n1' }, labels === shop ? '100x30' : '1000x30'),
    ]);
    assertFiring(
      [...neighbours, ...hints],
      [{ alertname: 'DureHintsFilling', ...shop, instance: 'n1', peer: 'n2' }],
    );
  });

  test('an old backup raises an alert, and a missing one only where backups are required', () => {
    const hourly = (labels: Labels, hours: readonly number[]): Series[] =>
      hours.map((age, i) =>
        series('dure_backup_age_seconds', { ...labels, instance: `n${i + 1}` }, `${age * 3600}+60x30`),
      );
    const timestamps = (labels: Labels, times: readonly number[]): Series[] =>
      times.map((time, i) =>
        series('dure_backup_timestamp_seconds', { ...labels, instance: `n${i + 1}` }, `${time}x30`),
      );
    const [us, test, mail] = [others[0]!, others[1]!, others[2]!];
    // One node of the second cluster has missed the latest record.
    assertFiring(
      [...neighbours, ...hourly(shop, [26, 26]), ...hourly(us, [25, 49])],
      [{ alertname: 'DureBackupOld', ...shop }],
    );
    const backup = 'required';
    assertFiring(
      [
        ...neighbours,
        ...timestamps(us, [0, 0]),
        ...timestamps({ ...test, backup }, [0, 5]),
        ...timestamps({ ...mail, backup }, [0, 0]),
      ],
      [{ alertname: 'DureBackupMissing', ...mail }],
    );
  });

  test('a refused Redis replica raises an alert for its node', () => {
    const refused = (instance: string, values: string): Series =>
      series('dure_redis_replicas_refused', { ...shop, instance }, values);
    assertFiring(
      [...neighbours, refused('n1', '1x30'), refused('n2', '0x30')],
      [{ alertname: 'DureRedisReplicaRefused', ...shop, instance: 'n1' }],
    );
  });

  test('a shrunk backup raises an alert for its cluster', () => {
    const shrunk = (labels: Labels, values: string): Series =>
      series('dure_backup_shrunk', { ...labels, instance: 'n1' }, values);
    assertFiring(
      [...neighbours, shrunk(shop, '1x30'), shrunk(others[0]!, '0x30')],
      [{ alertname: 'DureBackupShrunk', ...shop }],
    );
  });

  test('a change feed raises an alert near and above its size limit, when it is cut short, and when its archive is late', () => {
    const feed = (labels: Labels, bytes: number, cutShort: number, late: readonly number[]): Series[] =>
      late.flatMap((isLate, i) =>
        Object.entries({ bytes: bytes >> i, bytes_max: 100, cut_short: cutShort, archive_late: isLate }).map(
          ([name, value]) =>
            series(`dure_changes_${name}`, { ...labels, instance: `n${i + 1}` }, `${value}x30`),
        ),
      );
    // One node of this cluster has missed the latest record of the archive.
    const healthy = [...neighbours, ...feed(others[0]!, 79, 0, [0, 1])];
    assertFiring([...healthy, ...feed(shop, 81, 0, [0, 0])], [{ alertname: 'DureChangeFeedFull', ...shop }]);
    assertFiring(
      [...healthy, ...feed(shop, 121, 0, [0, 0])],
      ['DureChangeFeedFull', 'DureChangeFeedOverLimit'].map((alertname) => ({ alertname, ...shop })),
    );
    assertFiring([...healthy, ...feed(shop, 50, 1, [0, 0])], [{ alertname: 'DureChangeFeedFull', ...shop }]);
    assertFiring(
      [...healthy, ...feed(shop, 50, 0, [1, 1])],
      [{ alertname: 'DureChangeArchiveLate', ...shop }],
    );
  });

  test('every panel shows the selected cluster and no other', () => {
    const expressions = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr));
    const metrics = new Set(expressions.flatMap((expr) => expr.match(/\bdure_\w+/g) ?? []));
    const everyMetric = (labels: Labels): Series[] =>
      [...metrics].map((name) =>
        series(
          name,
          { ...labels, instance: 'n1', ...(name.endsWith('_bucket') && { le: '+Inf' }) },
          '0+1x30',
        ),
      );
    // Grafana leaves a variable empty if no series has its label.
    const queries = (
      selected: Labels,
      results: readonly Labels[],
    ): (readonly [string, readonly Labels[]])[] => {
      const variables: Labels = { node: '.*', __rate_interval: '5m', ...selected };
      const filled = expressions.map((expr) =>
        expr.replaceAll(/\$(\w+)/g, (_, name: string) => variables[name] ?? ''),
      );
      return filled.map((expr) => [`group(${expr})`, results]);
    };
    assertQueries([...others, { job: 'plain' }].flatMap(everyMetric), [
      ...queries(shop, []),
      ...queries(others[0]!, [{}]),
      ...queries({ job: 'plain' }, [{}]),
    ]);
  });
});
