/** A string in chunks may exceed the limit for one value. It can then be used, copied, dumped and loaded like any other. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { OPERATIONS } from '../../../sim/world/resp.ts';
import { Prng } from '../../../src/base/prng.ts';
import { policyFor } from '../../../src/policy/policy.ts';
import { dumpOfString } from '../../../src/rdb/value-writer.ts';
import { CHUNKED_BYTES_MAX } from '../../../src/rows/chunked-string.ts';
import { isHeadKey, isRowKey } from '../../../src/rows/key.ts';
import { PART_LIMITS } from '../../../src/rows/parts.ts';
import type { PumpedOptions } from '../../support/pumped-cluster.ts';
import { CommandCluster, PumpedClient } from '../../support/pumped-commands.ts';
import { PumpedLoad, piecesOf, rdbValue } from '../../support/pumped-loader.ts';

const limits = { pairBytesMax: 20_000 };

function begin(options: PumpedOptions = { limits }) {
  const cluster = new CommandCluster({ updates: OPERATIONS, ...options });
  const client = new PumpedClient(cluster, cluster.ids.at(-1)!);
  const ask = (...args: (string | Uint8Array)[]): string => client.askAndWait(args);
  return { cluster, client, ask };
}

/** Returns text with runs of zeros that are longer than a chunk. */
function sparseText(length: number, seed = 1): string {
  const prng = new Prng(seed);
  let text = '';
  while (text.length < length) text += prng.pick(['\0', 'a', 'z']).repeat(prng.below(9000));
  return text.slice(0, length);
}

const bulk = (text: string): string => `$${text.length}|${text}|`;
const dumpOf = (text: string): Uint8Array => dumpOfString(Buffer.from(text, 'latin1'));

describe('a string above the limit for one value', () => {
  for (const nodes of [1, 3, 5]) {
    it(`is built, read, combined, copied, renamed and restored on ${nodes} nodes`, () => {
      const { client, ask } = begin({ nodes, limits });
      const text = sparseText(150_000);
      for (let at = 0; at < text.length; at += 15_000) ask('APPEND', 'k', text.slice(at, at + 15_000));
      assert.equal(ask('GET', 'k'), bulk(text));
      assert.equal(ask('GETRANGE', 'k', '7', '-7'), bulk(text.slice(7, -6)));
      assert.equal(ask('GETEX', 'k', 'PXAT', '4000000000000'), bulk(text));
      assert.equal(client.askAndWait('HSET copy f v', 'COPY k copy'), ':0|');
      assert.equal(client.askAndWait('COPY k copy REPLACE', 'RENAME copy renamed', 'MOVE renamed 1'), ':1|');
      assert.equal(client.askAndWait('SELECT 1', 'PEXPIRETIME renamed'), ':4000000000000|');
      assert.equal(ask('GET', 'renamed'), bulk(text));
      assert.equal(client.askAndWait('SELECT 0', 'EXISTS copy renamed'), ':0|');
      assert.equal(client.askAndWait('BITOP NOT not k', 'BITOP XOR not not k', 'BITCOUNT not'), ':1200000|');

      const dump = dumpOf(text);
      assert.equal(ask('DUMP', 'k'), bulk(Buffer.from(dump).toString('latin1')).replaceAll('\r\n', '|'));
      assert.match(ask('RESTORE', 'not', '0', dump), /^-BUSYKEY/);
      assert.equal(ask('RESTORE', 'not', '4000000000001', dump, 'REPLACE', 'ABSTTL'), '+OK|');
      ask('MULTI');
      ask('RESTORE', 'k', '0', dumpOf(`${text}!`), 'REPLACE');
      assert.equal(client.askAndWait('PEXPIRETIME not', 'PTTL k', 'EXEC'), '*3|+OK|:4000000000001|:-1|');
      assert.equal(ask('MGET', 'not', 'k'), `*2|${bulk(text)}${bulk(`${text}!`)}`);
      assert.equal(ask('RESTORE', 'not', '1', dump, 'REPLACE', 'ABSTTL'), '+OK|');
      assert.equal(ask('EXISTS', 'not'), ':0|');
    });
  }

  it('is a source of every operation of BITOP, beside shorter, plain and missing ones', () => {
    const { ask } = begin();
    const texts = [sparseText(70_001), sparseText(140_003, 2), 'plain', ''];
    for (const [at, text] of texts.entries()) ask('SETRANGE', `k${at}`, '0', text);
    const union = (bytes: readonly number[]): number => bytes.reduce((a, b) => a | b);
    const operations: Record<string, (bytes: readonly number[]) => number> = {
      OR: union,
      XOR: (bytes) => bytes.reduce((a, b) => a ^ b),
      ONE: (bytes) => union(bytes.map((byte, at) => byte & ~union(bytes.with(at, 0)))),
      DIFF: (bytes) => bytes[0]! & ~union(bytes.slice(1)),
      DIFF1: (bytes) => ~bytes[0]! & union(bytes.slice(1)),
      ANDOR: (bytes) => bytes[0]! & union(bytes.slice(1)),
      AND: (bytes) => bytes[0]! & bytes[1]!,
    };
    for (const [name, apply] of Object.entries(operations)) {
      const sources = name === 'AND' ? ['k0', 'k1'] : ['k0', 'k1', 'k2', 'k3'];
      const bytes = Uint8Array.from({ length: 140_003 }, (_, at) =>
        apply(texts.map((text) => text.charCodeAt(at) || 0)),
      );
      assert.equal(ask('BITOP', name, 'result', ...sources), ':140003|');
      assert.ok(ask('GET', 'result') === bulk(Buffer.from(bytes).toString('latin1')), name);
    }
  });

  it('has up to 64 MiB, and stores only the chunks that were written', () => {
    const { cluster, client, ask } = begin({});
    const last = 8 * CHUNKED_BYTES_MAX - 1;
    assert.equal(client.askAndWait('SETBIT k 300000000 1', `SETBIT k ${last} 1`, 'STRLEN k'), ':67108864|');
    for (const line of [`SETBIT k ${last + 1} 1`, 'APPEND k v', `SETRANGE k ${CHUNKED_BYTES_MAX} v`])
      assert.match(
        client.askAndWait(line),
        /^-ERR the string would be 67108865 bytes .* nothing was written/,
      );
    assert.equal(client.askAndWait('RENAME k renamed', 'BITPOS renamed 1 37400000'), ':300000000|');
    assert.equal(ask('BITCOUNT', 'renamed', '-10000', '-1'), ':1|');
    const parts = [...cluster.machine('n1').storage.entries.keys()].filter(
      (key) => isRowKey(key) && !isHeadKey(key),
    );
    assert.ok(parts.length < 20, `${parts.length} parts`);
  });

  it('is refused where a key cannot have chunks, and the key is unchanged', () => {
    const { client } = begin({
      limits,
      rules: [{ prefix: 'loose', policy: policyFor('PA/EL', 3) }],
      crossSlot: 'split',
    });
    const refusal =
      /^-ERR key and value together would exceed the limit of 20000 bytes .* nothing was written/;
    client.askAndWait('SETRANGE k 50000 v', 'SET loose v');
    assert.match(client.askAndWait('SETRANGE loose 50000 v'), refusal);
    assert.match(client.askAndWait('DURE.WITH PA/EL DO RENAME k loose'), refusal);
    assert.equal(client.askAndWait('GET loose'), '$1|v|');
    assert.equal(client.askAndWait('STRLEN k'), ':50001|');
  });

  it('stays readable if its index has no room for another chunk', () => {
    const { client } = begin({ limits: { parts: { ...PART_LIMITS, indexBytesMax: 40_000 } } });
    let written = 0;
    while (written < 200 && client.askAndWait(`SETRANGE k ${100_000 + 5000 * written} v`).startsWith(':'))
      written++;
    assert.ok(written > 10 && written < 200);
    assert.equal(client.askAndWait('STRLEN k'), `:${100_000 + 5000 * (written - 1) + 1}|`);
    assert.equal(client.askAndWait('BITCOUNT k'), `:${5 * written}|`);
  });
});

describe('the loader', () => {
  const text = sparseText(700_000);
  const expireAt = 4_000_000_000_000;

  async function load(world: PumpedLoad, value: string, replace = false): Promise<string[]> {
    const loader = world.loader(replace);
    await world.run(loader.add(piecesOf('k', rdbValue(value), { expireAt })).then(() => loader.flush()));
    return world.skipped.splice(0).map(({ reason }) => reason);
  }

  for (const fault of ['none', 'reply-lost', 'crash'] as const) {
    it(`writes a long string in steps, with the fault ${fault}`, async () => {
      const world = new PumpedLoad({ limits });
      world.fault = (command) => (command === 1 ? fault : 'none');
      assert.deepEqual(await load(world, text), []);
      const survivor = world.cluster.ids.find((id) => world.cluster.machine(id).running)!;
      const client = new PumpedClient(world.cluster, survivor);
      assert.equal(client.askAndWait('GET k'), bulk(text));
      assert.equal(client.askAndWait('PEXPIRETIME k'), `:${expireAt}|`);
    });
  }

  it('accepts an equal long string, and replaces another only if asked', async () => {
    const world = new PumpedLoad({ limits });
    await load(world, text);
    assert.deepEqual(await load(world, text), []);
    for (const other of [`${text}v`, text.slice(0, -1), `${text.slice(0, -1)}!`])
      assert.deepEqual(await load(world, other), ['exists']);
    const other = sparseText(300_000, 2);
    assert.deepEqual(await load(world, other, true), []);
    assert.equal(new PumpedClient(world.cluster, 'n1').askAndWait('GET k'), bulk(other));
  });

  it('reports a long string that the key cannot have, and keeps the old value', async () => {
    const world = new PumpedLoad({ limits, policy: 'PA/EL' });
    await load(world, 'old');
    assert.deepEqual(await load(world, text, true), ['too-large']);
    assert.equal(new PumpedClient(world.cluster, 'n1').askAndWait('GET k'), bulk('old'));
  });
});
