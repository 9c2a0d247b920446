/** Which policies and users a restore sets, and when it makes the operator choose. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { PolicyRule, UserRecord } from '../../../src/transfer/metadata.ts';
import type { SectionPlan } from '../../../src/transfer/restore/metadata-item.ts';
import { obstacleOf } from '../../../src/transfer/restore/metadata-plan.ts';
import type { RestoreOptions } from '../../../src/transfer/restore/options.ts';
import { planPolicies } from '../../../src/transfer/restore/policy-plan.ts';
import type { TargetKind } from '../../../src/transfer/restore/target.ts';
import { planUsers } from '../../../src/transfer/restore/user-plan.ts';

const all = 'sanitize-payload ~* &* +@all';
const user = (name: string, ...rules: string[]): UserRecord => ({ name, rules });
const openDefault = user('default', `on nopass ${all}`);

const rule = (origin: string, prefix: string, policy: string): PolicyRule => ({
  database: 0,
  prefix,
  policy,
  origin,
});
const builtIn = rule('default', '', 'PC/EC');

function policyPlan(saved: PolicyRule[], present: PolicyRule[], isRequested = false, n = 3): SectionPlan {
  const policies = saved.filter(({ origin }) => origin === 'run-time');
  const configuredPolicies = saved.filter(({ origin }) => origin !== 'run-time');
  return planPolicies({ policies, configuredPolicies }, present, n, isRequested);
}

describe('the policies of a restore', () => {
  /** Returns what becomes of one rule of the backup. */
  const fate = (saved: PolicyRule, present: PolicyRule[], isRequested = false): string =>
    policyPlan([saved], present, isRequested).items[0]?.target ?? 'left out';

  it("include those of the source's configuration", () => {
    assert.equal(fate(rule('config', 'job:', 'PC/EC NOEVICT'), [builtIn]), 'absent');
    assert.equal(fate(rule('config', '', 'PC/EC NOEVICT'), [builtIn]), 'absent');
    assert.equal(fate(rule('config', '', 'PA/EC SIBLINGS'), [builtIn]), 'absent');
    assert.equal(
      fate(rule('config', 'job:', 'PA/EC'), [builtIn, rule('config', 'job:', 'PA/EC')]),
      'left out',
    );
  });

  it('weaken the default policy only on request, and say that they did not', () => {
    for (const origin of ['default', 'config', 'run-time']) {
      const { items, notes } = policyPlan([rule(origin, '', 'PA/EC')], [builtIn]);
      assert.deepEqual([items, notes], [[], ['the default policy stays PC/EC; it was PA/EC']]);
    }
    assert.equal(fate(rule('run-time', '', 'PA/EC'), [builtIn], true), 'absent');
    assert.equal(fate(rule('config', '', 'PA/EC'), [builtIn], true), 'left out');
  });

  it("override the cluster's configuration unasked only to repeat a stricter run-time policy", () => {
    const configured = [builtIn, rule('config', 'a:', 'PA/EC')];
    assert.equal(fate(rule('run-time', 'a:', 'PC/EC'), configured), 'absent');
    assert.equal(fate(rule('run-time', 'a:', 'PA/EL'), configured), 'different');
    assert.equal(fate(rule('run-time', 'a:', 'PA/EL'), configured, true), 'absent');
    assert.equal(fate(builtIn, [rule('default', '', 'PA/EC')]), 'different');
    assert.equal(fate(builtIn, [rule('config', '', 'PA/EC')], true), 'absent');
  });

  it('tell two homes apart', () => {
    assert.equal(
      fate(rule('run-time', 'a:', 'PA/EC HOME=eu'), [rule('run-time', 'a:', 'PA/EC')]),
      'different',
    );
  });

  it("report the cluster's other prefixes if they take a guarantee away", () => {
    const saved = [
      builtIn,
      rule('run-time', 'a:', 'PA/EC NOEVICT'),
      rule('run-time', 's:', 'PA/EC SIBLINGS'),
    ];
    const isExtra = (prefix: string, policy: string): boolean =>
      policyPlan(saved, [builtIn, rule('config', prefix, policy)]).extras.length > 0;
    const weaker = ['PA/EC', 'PC/EL', 'PC/EC LEADERLESS', 'PC/EC TTL=1h', 'R=3 W=1 STRICT'];
    assert.deepEqual(
      weaker.filter((policy) => !isExtra('b:', policy)),
      [],
    );
    assert.deepEqual([isExtra('b:', 'PC/EC NOEVICT'), isExtra('b:', 'R=2 W=3 STRICT')], [false, false]);
    assert.deepEqual([isExtra('a:1', 'PA/EC'), isExtra('a:1', 'PC/EC EVICT')], [false, true]);
    assert.equal(isExtra('s:1', 'PC/EC'), true);
  });
});

describe('the users of a restore', () => {
  /** Returns the state of the default user in the cluster, and the rules that would be applied to it. */
  function changeOfDefault(saved: string, present: string): string {
    const [item] = planUsers([user('default', saved)], [user('default', present)]).items;
    if (item!.target === 'equal') return 'nothing';
    assert.ok('command' in item!.change);
    const rules = item!.change.command.slice(3).map((each) => Buffer.from(each as Uint8Array).toString());
    return `${item!.target}: ${rules.join(' ').replace('clearselectors resetkeys resetchannels -@all ', '')}`;
  }

  it('never remove or replace the password of the default user', () => {
    assert.equal(changeOfDefault(`on nopass ${all}`, `on #new ${all}`), 'nothing');
    assert.equal(changeOfDefault(`on #old ${all}`, `on #new ${all}`), 'nothing');
    assert.equal(changeOfDefault('off #old +get', `on #new ${all}`), 'absent: off +get');
    assert.equal(changeOfDefault('off #old +get', 'on #new +set'), 'different: off +get');
  });

  it('give an open default user the passwords of the backup, even if there are none', () => {
    assert.equal(changeOfDefault(`on #old ${all}`, `on nopass ${all}`), `absent: configpass #old on ${all}`);
    assert.equal(changeOfDefault(`on ${all}`, `on nopass ${all}`), `absent: resetpass on ${all}`);
  });

  it('do not merge the conflicting rules of a user, which would grant more than either', () => {
    const [item] = planUsers([user('shop', 'on +get', 'on +set')], []).items;
    assert.ok('problem' in item!.change);
  });
});

describe('a restore of keys', () => {
  const saved = [user('default', `on #old ${all}`), user('a', 'on #a +get'), user('b', 'on #b +get')];
  const defaults: RestoreOptions = {
    selection: { database: undefined, prefixes: [] },
    sections: {},
    isResumed: false,
    allowsOtherCluster: false,
    allowsEviction: false,
    existing: 'refuse',
  };

  /** Returns the first line of the refusal, or "accepted". */
  function outcome(present: UserRecord[], kind: TargetKind, options: Partial<RestoreOptions> = {}): string {
    const obstacle = obstacleOf('users', planUsers(saved, present), kind, { ...defaults, ...options });
    return obstacle?.split('. Use one of')[0] ?? 'accepted';
  }

  it('sets up a new cluster, with or without a password, and accepts one that has all users', () => {
    assert.equal(outcome([openDefault], 'empty'), 'accepted');
    assert.equal(outcome([user('default', `on #new ${all}`)], 'empty'), 'accepted');
    assert.equal(outcome(saved, 'occupied'), 'accepted');
  });

  it('adds users to a cluster that is in use only on request, or to finish an interrupted restore', () => {
    const some = saved.slice(0, 2);
    const lacks = `this cluster is in use, and lacks the backup's user "b"`;
    assert.deepEqual(
      [outcome(some, 'empty'), outcome(some, 'occupied', { isResumed: true })],
      [lacks, lacks],
    );
    assert.equal(outcome(some, 'empty', { isResumed: true }), 'accepted');
    assert.equal(outcome(some, 'occupied', { sections: { users: true } }), 'accepted');
  });

  it('needs a choice for users that differ or that only the cluster has, which --replace alone is not', () => {
    const cases = [
      [[...saved, user('c', 'on nopass +@all')], 'this cluster has its own user "c"'],
      [saved.with(1, user('a', 'on nopass +@all')), 'this cluster has a different user "a"'],
    ] as const;
    for (const [present, refusal] of cases) {
      assert.equal(outcome([...present], 'empty', { existing: 'replace' }), refusal);
      assert.equal(outcome([...present], 'empty', { sections: { users: true } }), refusal);
      for (const existing of ['skip', 'replace'] as const)
        assert.equal(outcome([...present], 'empty', { sections: { users: true }, existing }), 'accepted');
    }
  });

  it('is refused if a policy needs more replicas than the cluster has', () => {
    const plan = policyPlan([rule('run-time', 'a:', 'R=1 W=3 STRICT')], [builtIn], false, 2);
    assert.match(
      obstacleOf('policies', plan, 'empty', defaults)!,
      /W=3 is impossible with N=2.*--no-policies/,
    );
  });
});
