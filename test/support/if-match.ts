/**
 * Checks of `If-Match` and `If-None-Match: *`. They run against a fake node, against faulty nodes that they must detect,
 * and against a real cluster.
 */

import assert from 'node:assert/strict';

/** A key, accessed through one server or several. */
export interface MatchedKey {
  /** Writes `value` as client number `writer`, and returns the status. */
  put(writer: number, value: string, headers: Readonly<Record<string, string>>): Promise<number>;
  /** `etag` is empty if the key does not exist. */
  get(): Promise<{ readonly etag: string; readonly value: string }>;
}

const wrote = (status: number): boolean => status === 204 || status === 201;

/** Of concurrent writes with the same precondition, exactly one succeeds, and the others get 412. */
export async function checkOneWins(
  key: MatchedKey,
  headers: Readonly<Record<string, string>>,
  writers = 24,
): Promise<void> {
  const writes = Array.from({ length: writers }, (_, writer) => key.put(writer, `by ${writer}`, headers));
  const statuses = await Promise.all(writes);
  const winners = statuses.flatMap((status, writer) => (wrote(status) ? [writer] : []));
  assert.equal(winners.length, 1, `exactly one write succeeds, not ${winners.length}: ${statuses}`);
  assert.ok(
    statuses.every((status) => wrote(status) || status === 412),
    `the others get 412: ${statuses}`,
  );
  assert.equal((await key.get()).value, `by ${winners[0]}`);
}

/** A conditional write fails after any other write, even one of the same bytes. */
export async function checkChangeIsDetected(key: MatchedKey): Promise<void> {
  assert.equal(await key.put(0, 'first', {}), 204);
  const { etag: first } = await key.get();
  assert.equal(await key.put(0, 'second', { 'if-match': first }), 204, 'there was no other write');
  assert.equal(await key.put(1, 'late', { 'if-match': first }), 412, 'there was another write');
  const { etag: second } = await key.get();
  assert.equal(await key.put(1, 'second', {}), 204);
  assert.equal(await key.put(0, 'late', { 'if-match': second }), 412, 'the same bytes, written again');
  assert.equal((await key.get()).value, 'second');
  await checkOneWins(key, { 'if-match': (await key.get()).etag });
}

/** Concurrent increments with `If-Match` are never lost. Returns the number of conflicts. */
export async function checkCounter(key: MatchedKey, workers: number, increments: number): Promise<number> {
  assert.equal(await key.put(0, '0', {}), 204);
  let collisions = 0;
  const work = async (worker: number): Promise<void> => {
    for (let done = 0; done < increments;) {
      const { etag, value } = await key.get();
      const status = await key.put(worker, String(Number(value) + 1), { 'if-match': etag });
      assert.ok(status === 204 || status === 412, String(status));
      if (status === 204) done++;
      else collisions++;
    }
  };
  await Promise.all(Array.from({ length: workers }, (_, worker) => work(worker)));
  assert.equal((await key.get()).value, String(workers * increments), 'no increment is lost');
  return collisions;
}
