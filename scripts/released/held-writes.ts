/** Writes that a release acknowledges while `hold-entries.ts` keeps their rows out of its key space. */

import assert from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { JournaledProbe } from '../../test/released/manifest.ts';
import { type Command, command } from './collections.ts';
import type { Writer } from './writer.ts';

/** A line of words without blanks, or the words. */
type Line = string | readonly string[];

export interface HeldWrite {
  /** Runs before rows are held. */
  readonly setup: readonly Line[];
  readonly write: readonly Line[];
  /** Commands whose reply the write changes, each with the new reply. */
  readonly reads: Readonly<Record<string, string>>;
}

export function commandsOf(lines: readonly Line[]): Command[] {
  return lines.map((line) => (typeof line === 'string' ? command(line) : { words: line }));
}

/** Switches the holding of rows, for all nodes that run `command`. */
export class RowHold {
  readonly command: readonly string[];
  readonly #flag: string;

  constructor(scratch: string, released: readonly string[]) {
    this.#flag = join(scratch, 'hold-rows');
    const hook = new URL('hold-entries.ts', import.meta.url);
    hook.searchParams.set('flag', this.#flag);
    this.command = released.toSpliced(1, 0, '--import', hook.href);
  }

  start(): void {
    writeFileSync(this.#flag, '');
  }

  end(): void {
    rmSync(this.#flag, { force: true });
  }
}

/** Runs the setup of the writes. Returns their reads, with the present replies and those that the writes must cause. */
export async function prepare(
  nodes: Writer,
  name: string,
  writes: readonly HeldWrite[],
): Promise<JournaledProbe[]> {
  await nodes.record(name, commandsOf(writes.flatMap(({ setup }) => setup)));
  const reads = writes.flatMap((write) => Object.entries(write.reads));
  const present = await nodes.record(name, commandsOf(reads.map(([line]) => line)));
  return present.map(({ words, reply: before }, i) => {
    const [line, reply] = reads[i]!;
    assert.notEqual(before, reply, line);
    return { words, reply, before };
  });
}
