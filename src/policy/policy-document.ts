/**
 * The policy document: the policies set at run time, replicated to every node.
 *
 * It is a last-write-wins map from prefixes to rules (Shapiro et al. 2011). A merge keeps the later entry of
 * each prefix, so copies converge regardless of the order and repetition of merges. An unset entry stays as a
 * tombstone, or an old copy would resurrect it. After a network partition, changes to different prefixes all
 * survive, and for one prefix the later change wins.
 *
 * The document also carries cluster metadata, such as function libraries, under reserved prefixes. Entries
 * whose names begin with `+` keep concurrent changes: see `multi-value-register.ts`. Scripts have limits and a
 * deletion rule of their own: see `script-entries.ts`.
 */

import type { ByteString } from '../base/bytes.ts';
import { ByteReader, ByteWriter, byteString, equalBytes } from '../base/bytes.ts';
import { verifiedBody, withChecksum } from '../base/checksummed-record.ts';
import { CodedError } from '../base/errors.ts';
import { murmur3 } from '../base/murmur3.ts';
import type { PolicyDigest, WireRule } from '../wire/policy-messages.ts';
import { readRules, writeRules } from '../wire/policy-messages.ts';
import { mergeRegisters, versionsOf } from './multi-value-register.ts';
import { SCRIPT_ENTRY_PREFIX, SCRIPT_FLUSH_ENTRY, ScriptBudget } from './script-entries.ts';

/** An entry of the document. `policy` is undefined if it was unset. */
export type TimestampedRule = WireRule;

/** The most entries in a document, including unset ones. A change that would add another is rejected. */
export const POLICY_RULES_MAX = 1000;

/**
 * Concurrent additions on several nodes can exceed `POLICY_RULES_MAX`. Merges drop new entries beyond this
 * hard limit.
 */
const POLICY_RULES_HARD_MAX = 2000;

/** The prefix of metadata entries. No policy can be set under it. */
export const METADATA_ENTRY_PREFIX: ByteString = '\xff{note}';

/** The prefix of multi-value entries (`multi-value-register.ts`), which hold the users. */
const multiValuePrefix = `${METADATA_ENTRY_PREFIX}+`;

/** The most multi-value entries, including deleted ones. */
export const MULTI_VALUE_ENTRIES_MAX = 5000;
const multiValueHardMax = 10_000;

/**
 * How many of the latest deleted multi-value entries are kept as tombstones, so that an old copy does not
 * resurrect a user.
 */
const multiValueTombstonesMax = 1000;

/** Returns true for the rule of a key prefix, set or unset. */
export function isPolicyRule({ prefix }: Pick<TimestampedRule, 'prefix'>): boolean {
  return !prefix.startsWith(METADATA_ENTRY_PREFIX);
}

export function isMultiValue({ prefix }: Pick<TimestampedRule, 'prefix'>): boolean {
  return prefix.startsWith(multiValuePrefix);
}

const scriptPrefix = METADATA_ENTRY_PREFIX + SCRIPT_ENTRY_PREFIX;
const scriptFlushPrefix = METADATA_ENTRY_PREFIX + SCRIPT_FLUSH_ENTRY;

export function isScript({ prefix }: Pick<TimestampedRule, 'prefix'>): boolean {
  return prefix.startsWith(scriptPrefix);
}

/** Returns true for a script or the flush mark. */
export function isScriptEntry(rule: Pick<TimestampedRule, 'prefix'>): boolean {
  return isScript(rule) || rule.prefix === scriptFlushPrefix;
}

function isFlushedScript(rules: ReadonlyMap<ByteString, TimestampedRule>, rule: TimestampedRule): boolean {
  const mark = isScript(rule) ? rules.get(scriptFlushPrefix) : undefined;
  return mark !== undefined && compareRules(rule, mark) < 0;
}

/** Drops the flushed scripts, and the latest ones if concurrent loads at several nodes have exceeded the limits. */
function dropSurplusScripts(rules: Map<ByteString, TimestampedRule>): void {
  const budget = new ScriptBudget();
  for (const rule of [...rules.values()].filter(isScript).sort(compareRules)) {
    const { prefix, metadata: source } = rule;
    if (source === undefined || isFlushedScript(rules, rule) || !budget.take(source)) rules.delete(prefix);
  }
}

/** Caches whether a register is deleted, since every change scans the whole document. */
const deletedRegisters: WeakMap<Uint8Array, boolean> = new WeakMap();

function isRegisterDeleted(bytes: Uint8Array): boolean {
  let isDeleted = deletedRegisters.get(bytes);
  if (isDeleted === undefined) {
    isDeleted = versionsOf(bytes).every(({ length }) => length === 0);
    deletedRegisters.set(bytes, isDeleted);
  }
  return isDeleted;
}

/** Returns true for a deleted metadata entry. */
export function isDropped(rule: TimestampedRule): boolean {
  const { prefix, metadata: bytes } = rule;
  if (!prefix.startsWith(METADATA_ENTRY_PREFIX)) return false;
  return bytes === undefined || (isMultiValue(rule) && isRegisterDeleted(bytes));
}

/** Merges two entries with the same prefix. Returns `known` itself if nothing changes. */
function combined(known: TimestampedRule, rule: TimestampedRule): TimestampedRule {
  const later = compareRules(rule, known) > 0 ? rule : known;
  if (!isMultiValue(rule) || known.metadata === undefined || rule.metadata === undefined) return later;
  const bytes = mergeRegisters(known.metadata, rule.metadata);
  return later === known && equalBytes(bytes, known.metadata) ? known : { ...later, metadata: bytes };
}

/**
 * How many of the latest other deleted metadata entries are kept. A node that was down for longer may
 * resurrect an older one.
 */
const metadataTombstonesMax = 200;

const formatVersion = 1;

/** Orders entries so that the greater one wins. Returns 0 for identical entries. */
export function compareRules(a: TimestampedRule, b: TimestampedRule): number {
  const order = a.time - b.time || a.logical - b.logical;
  if (order !== 0) return order;
  if (a.node !== b.node) return a.node < b.node ? -1 : 1;
  // The same timestamp twice: the node lost its disk and its clock was set back. Any deterministic order will
  // do.
  const left = contentOf(a);
  const right = contentOf(b);
  return left === right ? 0 : left < right ? -1 : 1;
}

function contentOf(rule: TimestampedRule): ByteString {
  const writer = new ByteWriter(64);
  writeRules(writer, [rule]);
  return byteString(writer.view());
}

/** Drops the oldest tombstones of metadata entries beyond their limits. */
function withoutOldest(rules: Map<ByteString, TimestampedRule>): ReadonlyMap<ByteString, TimestampedRule> {
  const dropped = [...rules.values()].filter(isDropped);
  forget(rules, dropped.filter(isMultiValue), multiValueTombstonesMax);
  forget(
    rules,
    dropped.filter((rule) => !isMultiValue(rule)),
    metadataTombstonesMax,
  );
  return rules;
}

function forget(
  rules: Map<ByteString, TimestampedRule>,
  dropped: readonly TimestampedRule[],
  limit: number,
): void {
  const surplus = dropped.length - limit;
  if (surplus > 0)
    for (const { prefix } of dropped.toSorted(compareRules).slice(0, surplus)) rules.delete(prefix);
}

/** Immutable. */
export class PolicyDocument {
  static readonly EMPTY: PolicyDocument = new PolicyDocument(new Map());
  readonly #rules: ReadonlyMap<ByteString, TimestampedRule>;
  #digest: PolicyDigest | undefined = undefined;
  #multiValueCount: number | undefined = undefined;
  #ruleCount: number | undefined = undefined;

  private constructor(rules: ReadonlyMap<ByteString, TimestampedRule>) {
    this.#rules = rules;
  }

  get size(): number {
    return this.#rules.size;
  }

  /** The number of multi-value entries. */
  get multiValueCount(): number {
    this.#multiValueCount ??= [...this.#rules.values()].filter(isMultiValue).length;
    return this.#multiValueCount;
  }

  /** The number of entries that count against `POLICY_RULES_MAX`. */
  get ruleCount(): number {
    this.#ruleCount ??= [...this.#rules.values()].filter(
      (rule) => !isMultiValue(rule) && !isScriptEntry(rule),
    ).length;
    return this.#ruleCount;
  }

  #hasRoomFor(rule: TimestampedRule): boolean {
    if (isMultiValue(rule)) return this.multiValueCount < multiValueHardMax;
    return isScriptEntry(rule) || this.ruleCount < POLICY_RULES_HARD_MAX;
  }

  /** Returns the metadata entries by name, in the order in which they were written. */
  metadataEntries(): ReadonlyMap<ByteString, Uint8Array> {
    const entries = new Map<ByteString, Uint8Array>();
    for (const { prefix, metadata: bytes } of [...this.#rules.values()].sort(compareRules)) {
      if (bytes !== undefined) entries.set(prefix.slice(METADATA_ENTRY_PREFIX.length), bytes);
    }
    return entries;
  }

  /** Returns all entries, sorted by prefix. */
  rules(): readonly TimestampedRule[] {
    return [...this.#rules.values()].sort((a, b) => (a.prefix < b.prefix ? -1 : 1));
  }

  get(prefix: ByteString): TimestampedRule | undefined {
    return this.#rules.get(prefix);
  }

  /** Returns this document merged with `rules`, or the same object if nothing changes. */
  with(rules: Iterable<TimestampedRule>): PolicyDocument {
    let merged: Map<ByteString, TimestampedRule> | undefined;
    for (const rule of rules) {
      const known = (merged ?? this.#rules).get(rule.prefix);
      if (known === undefined && (!this.#hasRoomFor(rule) || isFlushedScript(this.#rules, rule))) continue;
      const next = known === undefined ? rule : combined(known, rule);
      if (next === known) continue;
      merged ??= new Map(this.#rules);
      merged.set(rule.prefix, next);
    }
    if (merged === undefined) return this;
    dropSurplusScripts(merged);
    return new PolicyDocument(withoutOldest(merged));
  }

  /** A hash that is equal for equal documents, and almost never otherwise. */
  get digest(): PolicyDigest {
    if (this.#digest === undefined) {
      const text = byteString(this.#encoded());
      this.#digest = { high: murmur3(text, 1), low: murmur3(text, 2) };
    }
    return this.#digest;
  }

  hasDigest({ high, low }: PolicyDigest): boolean {
    return this.digest.high === high && this.digest.low === low;
  }

  /** Encodes the document as a checksummed metadata record. */
  encode(): Uint8Array {
    return withChecksum(this.#encoded());
  }

  #encoded(): Uint8Array {
    const writer = new ByteWriter(64 * (this.#rules.size + 1));
    writer.u8(formatVersion);
    writeRules(writer, this.rules());
    return writer.take();
  }

  /** Decodes a metadata record. Returns undefined if it is corrupt. */
  static decode(bytes: Uint8Array): PolicyDocument | undefined {
    const body = verifiedBody(bytes);
    if (body === undefined) return undefined;
    const reader = new ByteReader(body);
    try {
      if (reader.u8() !== formatVersion) return undefined;
      return PolicyDocument.EMPTY.with(readRules(reader));
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
  }
}
