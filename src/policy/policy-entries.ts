/**
 * The two entries of the cluster state that hold its policies: those from the configuration, and those that were set at run time,
 * which override them. Equal policies have equal bytes.
 *
 *   configured  u8 1 if the default was named · policy: the default · rules
 *   run time    rules
 *   rules       u16 count, then each in the order of prefixes: text prefix · u48 time at which it was set · policy
 *   policy      see `src/wire/policy-messages.ts`
 */

import { ByteReader, type ByteString, ByteWriter } from '../base/bytes.ts';
import { readPolicy, writePolicy } from '../wire/policy-messages.ts';
import type { Policy, PolicyRule } from './policy.ts';

export const CONFIGURED_POLICIES_ENTRY: ByteString = 'configured policies';
export const RUN_TIME_POLICIES_ENTRY: ByteString = 'policies';

export interface ConfiguredPolicies {
  /** False if `defaultPolicy` is the built-in one. */
  readonly isNamed: boolean;
  readonly defaultPolicy: Policy;
  readonly rules: readonly PolicyRule[];
}

export interface RunTimeRule extends PolicyRule {
  /** Unix milliseconds. */
  readonly time: number;
}

export function encodeConfiguredPolicies({ isNamed, defaultPolicy, rules }: ConfiguredPolicies): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u8(Number(isNamed));
  writePolicy(writer, defaultPolicy);
  writer.raw(encodeRunTimeRules(rules.map((rule) => ({ ...rule, time: 0 }))));
  return writer.take();
}

export function decodeConfiguredPolicies(entry: Uint8Array): ConfiguredPolicies {
  const reader = new ByteReader(entry);
  return {
    isNamed: reader.u8() === 1,
    defaultPolicy: readPolicy(reader),
    rules: decodeRunTimeRules(reader.rest()),
  };
}

export function encodeRunTimeRules(rules: readonly RunTimeRule[]): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u16(rules.length);
  for (const { prefix, time, policy } of rules.toSorted((a, b) => (a.prefix < b.prefix ? -1 : 1))) {
    writer.text(prefix);
    writer.u48(time);
    writePolicy(writer, policy);
  }
  return writer.take();
}

export function decodeRunTimeRules(entry: Uint8Array | undefined): RunTimeRule[] {
  if (entry === undefined) return [];
  const reader = new ByteReader(entry);
  return Array.from({ length: reader.u16() }, () => ({
    prefix: reader.text(),
    time: reader.u48(),
    policy: readPolicy(reader),
  }));
}
