/**
 * The policy document: the rules that were set at run time, as a value that every node has a copy of.
 *
 * It is a last-write-wins map from prefixes to rules (Shapiro et al. 2011): each entry carries the time of its change,
 * and a merge keeps the later entry of each prefix, so that all copies end up the same, in whatever order and however
 * often they are merged. An entry that was taken back stays as such, or an old copy would bring it back. So changes of
 * different prefixes made at the same time on both sides of a cut network both stay, and of one prefix the later.
 *
 * It also carries notes: a few other things that all nodes are to know, such as the libraries of functions. Their names
 * stand where others have a prefix. Those whose names begin with `+` lose no change to a later one: `joined-note.ts`.
 */

import type { ByteString } from '../base/bytes.ts';
import { ByteReader, ByteWriter, byteString, equalBytes } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { murmur3 } from '../base/murmur3.ts';
import { sealed, unsealedBody } from '../base/sealed-note.ts';
import type { PolicyDigest } from '../wire/policy-messages.ts';
import { readRules, writeRules } from '../wire/policy-messages.ts';
import { joinedNote, versionsOf } from './joined-note.ts';
import type { Policy } from './policy.ts';

/** A line of the document; `policy` is undefined where it was unset. */
export interface StampedRule {
  readonly prefix: ByteString;
  readonly policy: Policy | undefined;
  /** Of a note: what it says. */
  readonly note?: Uint8Array;
  /** A hybrid clock's reading, and the node that took the change. */
  readonly time: number;
  readonly logical: number;
  readonly node: ByteString;
}

/** Lines a document may have, unset ones included: a change that would add one more is refused. */
export const POLICY_RULES_MAX = 1000;

/** What several nodes add at the same time can make it longer; beyond this a line is not taken. */
const POLICY_RULES_HELD_MAX = 2000;

/** The names of notes begin so. No policy can be set for such a prefix. */
export const NOTE_PREFIX: ByteString = '\xff{note}';

/** Notes whose versions stand side by side (`joined-note.ts`): these are the users. */
const joinedPrefix = `${NOTE_PREFIX}+`;

/** Joined notes there may be, dropped ones included. */
export const JOINED_NOTES_MAX = 5000;
const joinedNotesHeldMax = 10_000;

/** Joined notes that were dropped and are remembered, the latest ones: an old copy must not bring a user back. */
const joinedDroppedMax = 1000;

export function isJoined({ prefix }: Pick<StampedRule, 'prefix'>): boolean {
  return prefix.startsWith(joinedPrefix);
}

/** Joined notes that were read, and whether they are gone: a document is looked through at each change. */
const joinedGone: WeakMap<Uint8Array, boolean> = new WeakMap();

function isGone(note: Uint8Array): boolean {
  let isKnown = joinedGone.get(note);
  if (isKnown === undefined) {
    isKnown = versionsOf(note).every(({ length }) => length === 0);
    joinedGone.set(note, isKnown);
  }
  return isKnown;
}

/** A note that is gone. */
export function isDropped(rule: StampedRule): boolean {
  const { prefix, note } = rule;
  if (!prefix.startsWith(NOTE_PREFIX)) return false;
  return note === undefined || (isJoined(rule) && isGone(note));
}

/** What becomes of a line that is known when another of its prefix comes; the same object if nothing. */
function combined(known: StampedRule, rule: StampedRule): StampedRule {
  const later = compareRules(rule, known) > 0 ? rule : known;
  if (!isJoined(rule) || known.note === undefined || rule.note === undefined) return later;
  const note = joinedNote(known.note, rule.note);
  return later === known && equalBytes(note, known.note) ? known : { ...later, note };
}

/** Notes that were dropped are remembered up to this number, the latest ones: who was away for longer may bring one back. */
const notesDroppedMax = 200;

const noteVersion = 1;

/** Greater for the one that stays. 0 for the same line. */
export function compareRules(a: StampedRule, b: StampedRule): number {
  const order = a.time - b.time || a.logical - b.logical;
  if (order !== 0) return order;
  if (a.node !== b.node) return a.node < b.node ? -1 : 1;
  // The same reading twice: a node that lost its disk and whose clock was set back. Any order will do that all keep.
  const [left, right] = [contentOf(a), contentOf(b)];
  return left === right ? 0 : left < right ? -1 : 1;
}

function contentOf(rule: StampedRule): ByteString {
  const writer = new ByteWriter(64);
  writeRules(writer, [rule]);
  return byteString(writer.view());
}

/** Forgets the notes that were dropped longest ago, where there are many. */
function withoutOldest(rules: Map<ByteString, StampedRule>): ReadonlyMap<ByteString, StampedRule> {
  const dropped = [...rules.values()].filter(isDropped);
  forget(rules, dropped.filter(isJoined), joinedDroppedMax);
  forget(
    rules,
    dropped.filter((rule) => !isJoined(rule)),
    notesDroppedMax,
  );
  return rules;
}

function forget(rules: Map<ByteString, StampedRule>, dropped: readonly StampedRule[], most: number): void {
  const surplus = dropped.length - most;
  if (surplus > 0)
    for (const { prefix } of dropped.toSorted(compareRules).slice(0, surplus)) rules.delete(prefix);
}

/** Immutable. */
export class PolicyDocument {
  static readonly EMPTY: PolicyDocument = new PolicyDocument(new Map());
  readonly #rules: ReadonlyMap<ByteString, StampedRule>;
  #digest: PolicyDigest | undefined = undefined;
  #joinedCount: number | undefined = undefined;

  private constructor(rules: ReadonlyMap<ByteString, StampedRule>) {
    this.#rules = rules;
  }

  get size(): number {
    return this.#rules.size;
  }

  /** Lines that are joined notes. */
  get joinedCount(): number {
    this.#joinedCount ??= [...this.#rules.values()].filter(isJoined).length;
    return this.#joinedCount;
  }

  #hasRoomFor(rule: StampedRule): boolean {
    if (isJoined(rule)) return this.joinedCount < joinedNotesHeldMax;
    return this.size - this.joinedCount < POLICY_RULES_HELD_MAX;
  }

  /** The notes by their names, in the order in which they were written. */
  notes(): ReadonlyMap<ByteString, Uint8Array> {
    const notes = new Map<ByteString, Uint8Array>();
    for (const { prefix, note } of [...this.#rules.values()].sort(compareRules)) {
      if (note !== undefined) notes.set(prefix.slice(NOTE_PREFIX.length), note);
    }
    return notes;
  }

  /** By prefix, upwards. */
  rules(): readonly StampedRule[] {
    return [...this.#rules.values()].sort((a, b) => (a.prefix < b.prefix ? -1 : 1));
  }

  get(prefix: ByteString): StampedRule | undefined {
    return this.#rules.get(prefix);
  }

  /** This document and those lines, each the later one, or both joined; the same object if nothing of it is new. */
  with(rules: Iterable<StampedRule>): PolicyDocument {
    let merged: Map<ByteString, StampedRule> | undefined;
    for (const rule of rules) {
      const known = (merged ?? this.#rules).get(rule.prefix);
      if (known === undefined && !this.#hasRoomFor(rule)) continue;
      const next = known === undefined ? rule : combined(known, rule);
      if (next === known) continue;
      merged ??= new Map(this.#rules);
      merged.set(rule.prefix, next);
    }
    return merged === undefined ? this : new PolicyDocument(withoutOldest(merged));
  }

  /** Equal for equal documents, and as good as never for others. */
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

  /** The sealed note to keep it in. */
  note(): Uint8Array {
    return sealed(this.#encoded());
  }

  #encoded(): Uint8Array {
    const writer = new ByteWriter(64 * (this.#rules.size + 1));
    writer.u8(noteVersion);
    writeRules(writer, this.rules());
    return writer.take();
  }

  /** Reads a note back; undefined if it is damaged. */
  static ofNote(note: Uint8Array): PolicyDocument | undefined {
    const body = unsealedBody(note);
    if (body === undefined) return undefined;
    const reader = new ByteReader(body);
    try {
      if (reader.u8() !== noteVersion) return undefined;
      return PolicyDocument.EMPTY.with(readRules(reader));
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      return undefined;
    }
  }
}
