import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Prng } from '../../../../src/base/prng.ts';
import { AccessTable } from '../../../../src/node/execution/capacity/access-table.ts';

const start = 1_800_000_000_000;

function filled(bytesMax: number, count: number): { table: AccessTable; hashes: number[] } {
  const [table, random] = [new AccessTable(), new Prng(1)];
  table.bytesMax = bytesMax;
  const hashes = [...new Set(Array.from({ length: count }, () => random.u32()))];
  for (const [at, hash] of hashes.entries()) table.set(hash, start + 16 * at, at & 0xff);
  return { table, hashes };
}

it('the access table grows, and loses few entries', () => {
  const { table, hashes } = filled(2 ** 30, 200_000);
  let found = 0;
  for (const [at, hash] of hashes.entries()) {
    const access = table.get(hash, start + 16 * hashes.length);
    if (access === undefined) continue;
    assert.deepEqual(access, { ageMs: 16 * (hashes.length - at), frequency: at & 0xff });
    found++;
  }
  assert.ok(found > 0.98 * hashes.length, `${found}`);
  table.delete(hashes.at(-1)!);
  assert.equal(table.get(hashes.at(-1)!, start), undefined);
});

it('a full access table keeps the latest entries', () => {
  const { table, hashes } = filled(64 * 1024, 100_000);
  const kept = (some: readonly number[]) =>
    some.filter((hash) => table.get(hash, start) !== undefined).length;
  assert.equal(kept(hashes), 8192);
  assert.equal(kept(hashes.slice(-1000)), 1000);
});

it('queued accesses take effect in order with the other calls', () => {
  const [queued, direct] = [new AccessTable(), new AccessTable()];
  const random = new Prng(2);
  const hashes = Array.from({ length: 200 }, () => random.u32() | 0);
  let now = start;
  for (let step = 0; step < 20_000; step++) {
    const hash = random.pick(hashes);
    if (random.chance(0.02)) now += 16;
    if (random.chance(0.97)) {
      queued.setSoon(hash, now, 5);
      direct.set(hash, now, 5);
    } else if (random.chance(0.3)) for (const table of [queued, direct]) table.delete(hash);
    else if (random.chance(0.4)) for (const table of [queued, direct]) table.set(hash, now, 9);
    else assert.deepEqual(queued.get(hash, now), direct.get(hash, now));
  }
});
