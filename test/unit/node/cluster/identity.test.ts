/** The identity record on disk: the actor, and the counter below which its dots may have been used. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { CodedError } from '../../../../src/base/errors.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { Identity } from '../../../../src/node/cluster/identity/identity.ts';
import type { Random } from '../../../../src/ports/random.ts';
import type { Storage } from '../../../../src/ports/storage.ts';
import type { Replica } from '../../../../src/replica/replica.ts';

type Stored = (error?: CodedError) => void;

/** A disk of metadata records, whose writes become durable in order when the test completes them. */
class MetadataDisk {
  readonly records: Map<string, Uint8Array> = new Map();
  readonly #pending: { readonly key: string; readonly value: Uint8Array; readonly stored: Stored }[] = [];

  get replica(): Replica {
    const writeMetadata = (key: string, value: Uint8Array, { stored }: { readonly stored: Stored }): void => {
      this.#pending.push({ key, value: value.slice(), stored });
    };
    return { writeMetadata } as unknown as Replica;
  }

  get storage(): Storage {
    return { get: (key: string) => this.records.get(key) } as unknown as Storage;
  }

  /** Makes the oldest pending write durable. */
  complete(): void {
    const { key, value, stored } = this.#pending.shift()!;
    this.records.set(key, value);
    stored();
  }

  get waiting(): number {
    return this.#pending.length;
  }
}

function randomOf(seed: number): Random {
  const prng = new Prng(seed);
  return { u32: () => prng.below(0x1_0000_0000) } as unknown as Random;
}

function opened(disk: MetadataDisk, random: Random): Identity {
  const identity = new Identity();
  identity.open(disk.storage, random);
  identity.isSettled = true;
  return identity;
}

describe('counters of an actor', () => {
  it('are not reissued if the identity is rewritten while a reservation is in flight (seed 312775)', () => {
    const disk = new MetadataDisk();
    const random = randomOf(1);
    const first = opened(disk, random);
    // After a loss, the new actor's first reservation is still in flight when the identity is stored again.
    first.renew(random);
    first.start(disk.replica, () => {});
    first.persist(disk.replica, () => {});
    disk.complete();
    const issued = first.next(1000, disk.replica);
    disk.complete();

    const second = opened(disk, random);
    second.start(disk.replica, () => {});
    disk.complete();
    const again = second.next(2000, disk.replica);
    assert.equal(again.actor, issued.actor);
    assert.ok(again.counter > issued.counter, `counter ${again.counter} was issued before`);
  });

  it('are not reissued if the identity is rewritten while the next block is being reserved', () => {
    const disk = new MetadataDisk();
    const random = randomOf(2);
    const first = opened(disk, random);
    first.start(disk.replica, () => {});
    disk.complete();
    let last = first.next(1000, disk.replica);
    // When half of a block is used, the next is reserved. Another write of the identity follows that one.
    while (disk.waiting === 0) last = first.next(1000, disk.replica);
    first.persist(disk.replica, () => {});
    disk.complete();
    disk.complete();
    // The next block is durable, and is used until the one after it is reserved.
    while (disk.waiting === 0) last = first.next(1000, disk.replica);

    const second = opened(disk, randomOf(3));
    assert.ok(second.opened.reserved > last.counter, `counter ${last.counter} could be reissued`);
  });
});

describe('an identity', () => {
  it('counts as durable only when its current actor and generation are stored', () => {
    const disk = new MetadataDisk();
    const random = randomOf(4);
    const identity = opened(disk, random);
    assert.deepEqual([identity.isReserved, identity.isDurable], [false, false]);
    identity.start(disk.replica, () => {});
    // A loss of rows is detected before that write is durable.
    identity.generation = 1;
    identity.renew(random);
    identity.start(disk.replica, () => {});
    disk.complete();
    assert.deepEqual(
      [identity.isReserved, identity.isDurable],
      [false, false],
      'the previous actor was stored',
    );
    disk.complete();
    assert.deepEqual([identity.isReserved, identity.isDurable], [true, true]);
    identity.generation = 5;
    identity.persist(disk.replica, () => {});
    assert.deepEqual([identity.isReserved, identity.isDurable], [true, false]);
    disk.complete();
    assert.equal(identity.isDurable, true);
  });
});
