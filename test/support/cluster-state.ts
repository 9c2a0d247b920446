/** Changes of the cluster state in a pumped cluster, and the records that release 0.5.0 stores instead. */

import assert from 'node:assert/strict';
import { type ByteString, ByteWriter, byteString, bytesOf } from '../../src/base/bytes.ts';
import { withChecksum } from '../../src/base/checksummed-record.ts';
import type { CodedError } from '../../src/base/errors.ts';
import type { PolicyChange, PolicyDone } from '../../src/node/api/api.ts';
import { type FormerRule, writeRules } from '../../src/node/cluster/former-rules/format.ts';
import type { Policies } from '../../src/node/cluster/policies/policies.ts';
import type { Policy, PolicyRule, PolicyTable } from '../../src/policy/policy.ts';
import {
  CONFIGURED_POLICIES_ENTRY,
  encodeConfiguredPolicies,
  encodeRunTimeRules,
  RUN_TIME_POLICIES_ENTRY,
} from '../../src/policy/policy-entries.ts';
import type { PumpedCluster } from './pumped-cluster.ts';
import { advanceUntil } from './pumped-faults.ts';

export interface Answer {
  isDone: boolean;
  error: CodedError | undefined;
  change: PolicyChange | undefined;
}

/** Begins a change. Its answer is filled in when it comes. */
export function begin(start: (done: PolicyDone) => void): Answer {
  const answer: Answer = { isDone: false, error: undefined, change: undefined };
  start((error, change) => {
    assert.equal(answer.isDone, false, 'a change is answered once');
    Object.assign(answer, { isDone: true, error, change });
  });
  return answer;
}

/** Begins a change, and lets time pass until it is answered. */
export function answerOf(cluster: PumpedCluster, start: (done: PolicyDone) => void): Answer {
  const answer = begin(start);
  advanceUntil(cluster, () => answer.isDone, 20_000);
  return answer;
}

export function setEntries(
  cluster: PumpedCluster,
  id: string,
  entries: Record<string, string | undefined>,
): Answer {
  const changes = new Map(
    Object.entries(entries).map(([name, value]) => [name, value === undefined ? undefined : bytesOf(value)]),
  );
  return answerOf(cluster, (done) => cluster.node(id).setMetadata(changes, done));
}

export function entryAt(cluster: PumpedCluster, id: string, name: ByteString): ByteString | undefined {
  const value = cluster.node(id).metadata.get(name);
  return value && byteString(value);
}

export function setPolicy(
  cluster: PumpedCluster,
  id: string,
  prefix: string,
  policy: Policy | undefined,
  force = false,
): Answer {
  return answerOf(cluster, (done) => cluster.node(id).setPolicy(prefix, policy, done, { force }));
}

/** Puts an entry in force on one node, as if only that node had received a decree. */
export function applyAt(cluster: PumpedCluster, id: string, name: ByteString, value: Uint8Array): void {
  const policies = cluster.node(id).groups.environment.context.policies as Policies;
  policies.use(new Map([...policies.metadata, [name, value]]));
}

/** Returns the entries of a state with these policies. */
export function policyEntries(
  configured: PolicyTable,
  runTime: readonly PolicyRule[],
): Map<ByteString, Uint8Array> {
  return new Map([
    [
      CONFIGURED_POLICIES_ENTRY,
      encodeConfiguredPolicies({
        isNamed: true,
        defaultPolicy: configured.defaultPolicy,
        rules: configured.rules,
      }),
    ],
    [RUN_TIME_POLICIES_ENTRY, encodeRunTimeRules(runTime.map((rule) => ({ ...rule, time: 1 })))],
  ]);
}

/** Returns the metadata record in which release 0.5.0 stores these rules. */
export function formerRulesRecord(rules: readonly FormerRule[]): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u8(1);
  writeRules(writer, rules);
  return withChecksum(writer.view());
}

/** Replaces the disk of a killed node, by an empty one if `image` is omitted. */
export function replaceDisk(
  cluster: PumpedCluster,
  id: string,
  image: ReadonlyMap<string, Uint8Array> = new Map(),
): void {
  const { entries } = cluster.machine(id).storage;
  entries.clear();
  for (const entry of image) entries.set(...entry);
}

export function imageOf(cluster: PumpedCluster, id: string): ReadonlyMap<string, Uint8Array> {
  return new Map(cluster.machine(id).storage.entries);
}
