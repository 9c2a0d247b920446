/**
 * Gossip while the member list changes. Processes join and leave, and learn each new list at different times, on a
 * network that delays and loses messages. No live member is ever declared down, all members converge on one list, and
 * removed members do not reappear.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { ByteReader, ByteWriter } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { bootNumberOfStart, copyEntry, GossipEntry, STATUS_DOWN } from '../../src/membership/entry.ts';
import { Membership } from '../../src/membership/membership.ts';
import { membershipTimes } from '../../src/membership/times.ts';

const tickMs = 25;
const times = membershipTimes(200, 1000);
/** A process learns of a new list within this time, milliseconds. */
const lagMs = 3000;

type Adopt = (process: Process, members: readonly string[], now: number) => void;

class Process {
  readonly id: string;
  core: Membership;
  members: readonly string[];
  /** The lists that the process is yet to learn, and when. */
  next: { readonly members: readonly string[]; readonly at: number }[] = [];

  constructor(id: string, members: readonly string[], core: Membership) {
    this.id = id;
    this.members = members;
    this.core = core;
  }

  idOf(number: number): string {
    return this.core.list.index.ids[number]!;
  }

  numberOf(id: string): number {
    return this.core.list.index.numberOf(id) ?? -1;
  }
}

interface Message {
  readonly at: number;
  readonly from: string;
  /** The sending process. Its messages are lost when it ends. */
  readonly sender: Process;
  readonly to: string;
  readonly kind: 'ping' | 'pong' | 'request' | 'confirm';
  /** The member that an indirect ping is about. */
  readonly target: string;
  readonly bytes: Uint8Array;
}

/** The processes and the messages in flight between them. */
class World {
  now = 0;
  readonly processes: Map<string, Process> = new Map();
  members: readonly string[];
  readonly #random: Prng;
  readonly #loss: number;
  readonly #adopt: Adopt;
  #messages: Message[] = [];
  readonly #starts: Map<string, number> = new Map();

  constructor(seed: number, loss: number, members: readonly string[], adopt: Adopt) {
    this.#random = new Prng(seed);
    this.#loss = loss;
    this.#adopt = adopt;
    this.members = members;
    for (const id of members) this.start(id);
  }

  start(id: string): void {
    const starts = (this.#starts.get(id) ?? 0) + 1;
    this.#starts.set(id, starts);
    const process = new Process(id, this.members, undefined as unknown as Membership);
    const random = new Prng(this.#random.u32());
    const incarnation = bootNumberOfStart(starts * 0x1_0000);
    process.core = new Membership(
      { self: id, members: this.members, incarnation, times, random },
      {
        ping: (peer) => this.#gossip('ping', process, process.idOf(peer)),
        pingRequest: (via, target) =>
          this.#send('request', process, process.idOf(via), process.idOf(target), new Uint8Array()),
        confirm: (requester, target) =>
          this.#send('confirm', process, process.idOf(requester), process.idOf(target), new Uint8Array()),
        changed: () => {},
        refuted: () => {},
      },
      this.now,
    );
    this.processes.set(id, process);
  }

  #gossip(kind: 'ping' | 'pong', from: Process, to: string): void {
    const writer = new ByteWriter();
    from.core.writeGossip(writer, from.numberOf(to));
    this.#send(kind, from, to, '', writer.take());
  }

  #send(kind: Message['kind'], sender: Process, to: string, target: string, bytes: Uint8Array): void {
    if (this.#random.chance(this.#loss)) return;
    const at = this.now + this.#random.between(1, 80);
    this.#messages.push({ at, from: sender.id, sender, to, kind, target, bytes });
  }

  /** Changes the list. One member learns it at once, the others within `lagMs`, and joining members start with it. */
  change(members: readonly string[]): void {
    const before = this.members;
    this.members = members;
    for (const id of members) if (!before.includes(id)) this.start(id);
    const first = this.#random.pick(before.filter((id) => members.includes(id)));
    for (const id of members) {
      if (!before.includes(id)) continue;
      const at = id === first ? this.now : this.now + this.#random.below(lagMs);
      const { next } = this.processes.get(id)!;
      // A process learns the lists in order.
      next.push({ members, at: Math.max(at, next.at(-1)?.at ?? 0) });
    }
  }

  run(forMs: number): void {
    for (const end = this.now + forMs; this.now < end; this.now += tickMs) {
      for (const process of this.processes.values()) {
        for (const { members, at } of process.next) if (at <= this.now) this.#learn(process, members);
        process.next = process.next.filter(({ at }) => at > this.now);
        process.core.tick(this.now);
      }
      const due = this.#messages.filter(({ at }) => at <= this.now);
      this.#messages = this.#messages.filter(({ at }) => at > this.now);
      for (const message of due) this.#deliver(message);
      this.#check();
    }
  }

  #learn(process: Process, members: readonly string[]): void {
    const before = new Map(process.members.map((id) => [id, this.#stateOf(process, id)]));
    this.#adopt(process, members, this.now);
    process.members = members;
    for (const id of members) {
      const known = before.get(id);
      if (known !== undefined)
        assert.deepEqual(this.#stateOf(process, id), known, `${process.id} keeps its state of ${id}`);
    }
  }

  /** Returns the state of a member that a change of the list must preserve. */
  #stateOf(process: Process, id: string): unknown {
    const number = process.numberOf(id);
    const entry = new GossipEntry();
    copyEntry(entry, process.core.list.entries[number]!);
    const view = process.core.view(number, this.now);
    return { entry, status: view?.status, avoided: view?.avoided };
  }

  #deliver(message: Message): void {
    const process = this.processes.get(message.to);
    const from = process?.numberOf(message.from) ?? -1;
    // Messages from non-members are ignored.
    if (process === undefined || from === -1 || this.processes.get(message.from) !== message.sender) return;
    const { core } = process;
    core.heard(from, this.now);
    if (message.kind === 'request') core.pingRequested(from, process.numberOf(message.target), this.now);
    else if (message.kind === 'confirm') core.confirmed(from, process.numberOf(message.target), this.now);
    else {
      core.readGossip(new ByteReader(message.bytes), from, this.now);
      if (message.kind === 'ping') this.#gossip('pong', process, message.from);
      else core.answered(from, this.now);
    }
  }

  /** Asserts that no process considers a live member down. */
  #check(): void {
    for (const id of this.members) {
      const process = this.processes.get(id)!;
      for (const other of process.members) {
        const number = process.numberOf(other);
        if (other === id || !this.processes.has(other)) continue;
        assert.notEqual(process.core.view(number, this.now)?.status, 'down', `${id} considers ${other} down`);
        assert.ok(process.core.list.entries[number]!.status < STATUS_DOWN, `gossip reports ${other} as down`);
      }
    }
  }
}

const universe = ['a', 'b', 'c', 'd', 'e', 'f', 'g'];

const history = fc.record({
  seed: fc.nat(1_000_000),
  loss: fc.constantFrom(0, 0.02),
  first: fc.integer({ min: 1, max: 5 }),
  changes: fc.array(
    fc.record({
      toggled: fc.uniqueArray(fc.nat(universe.length - 1), { minLength: 1, maxLength: 2 }),
      waitMs: fc.integer({ min: 100, max: 4000 }),
      /** Whether removed members keep running and sending messages. */
      zombies: fc.boolean(),
    }),
    { minLength: 1, maxLength: 6 },
  ),
});

function checkHistory(run: typeof history extends fc.Arbitrary<infer T> ? T : never, adopt: Adopt): void {
  const world = new World(run.seed, run.loss, universe.slice(0, run.first), adopt);
  world.run(2000);
  for (const { toggled, waitMs, zombies } of run.changes) {
    const before = world.members;
    const members = universe.filter((id, i) => before.includes(id) !== toggled.includes(i));
    // At least one member remains, as in every topology change.
    if (!members.some((id) => before.includes(id))) continue;
    world.change(members);
    if (!zombies) for (const id of before) if (!members.includes(id)) world.processes.delete(id);
    world.run(waitMs);
  }
  world.run(lagMs + 4000);
  for (const id of world.members) {
    const { core, numberOf } = world.processes.get(id)!;
    assert.deepEqual(core.list.index.ids, world.members, `${id} has the final member list`);
    for (const other of world.members) {
      if (other === id) continue;
      const view = core.view(numberOf.call(world.processes.get(id), other), world.now)!;
      assert.equal(view.status, 'alive', `${id} considers ${other} alive`);
      assert.equal(view.avoided, false, `${id} reaches ${other}`);
      assert.equal(view.incarnation, world.processes.get(other)!.core.list.own.incarnation);
    }
  }
}

test('members converge on one list after any joins and removals, and never declare a live member down', async () => {
  await fc.assert(
    fc.property(history, (run) =>
      checkHistory(run, ({ core }, members, now) => core.setMembers(members, now)),
    ),
    { numRuns: 100 },
  );
});

test('the property detects a process that discards its membership state with each new list', async () => {
  const resetting: Adopt = ({ id, core }, members, now) => {
    // A member that is not in the list loses its state.
    core.setMembers([id], now);
    core.setMembers(members, now);
  };
  await assert.rejects(
    fc.assert(
      fc.property(history, (run) => checkHistory(run, resetting)),
      { numRuns: 100 },
    ),
  );
});
