/** The scheduler and its concurrency limit under virtual time, in front of a cluster that is modelled as one queue. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  ClientScheduler,
  Flow,
  ITERATION_COMMANDS_MAX,
  RESERVE,
} from '../../../src/server/client-scheduler.ts';

class Client {
  /** When each command that is not dispatched yet was sent. A flood always has another one. */
  readonly sent: number[] = [];
  isFlood = false;
  /** Sends the next command when it has a reply. */
  isClosedLoop = false;
  /** Its commands take no capacity and never finish. */
  isStuck = false;
  unanswered = 0;
  answered = 0;
  latencyMaxMs = 0;
  readonly flow: Flow;

  constructor(dispatch: (client: Client) => void) {
    this.flow = new Flow(() => dispatch(this));
  }
}

class World {
  now = 0;
  readonly scheduler = new ClientScheduler(
    () => this.now,
    () => {},
  );
  readonly clients: Client[] = [];
  perSecond: number;
  /** Added to every command, whatever the load. */
  readonly networkMs: number;
  /** The longest time from dispatch to reply, which a request's deadline must cover. */
  inFlightMaxMs = 0;
  #freeAt = 0;
  #running: { client: Client; sentAt: number; startedAt: number; endsAt: number }[] = [];

  constructor(perSecond: number, networkMs = 0) {
    this.perSecond = perSecond;
    this.networkMs = networkMs;
  }

  add(count: number, kind: Partial<Client> = {}): Client[] {
    const added = Array.from({ length: count }, () =>
      Object.assign(new Client((client) => this.#dispatch(client)), kind),
    );
    this.clients.push(...added);
    for (const client of added) if (client.isFlood || client.isClosedLoop) this.send(client);
    return added;
  }

  send(client: Client): void {
    client.sent.push(this.now);
    this.#dispatch(client);
  }

  #dispatch(client: Client): void {
    while ((client.isFlood || client.sent.length > 0) && this.scheduler.mayStart(client.flow)) {
      const sentAt = client.sent.shift() ?? this.now;
      client.unanswered++;
      this.scheduler.started(client.flow, true);
      if (client.isStuck) continue;
      this.#freeAt = Math.max(this.#freeAt, this.now) + 1000 / this.perSecond;
      this.#running.push({ client, sentAt, startedAt: this.now, endsAt: this.#freeAt + this.networkMs });
    }
  }

  /** Runs one iteration a millisecond. Returns the share of the capacity that was used. */
  run(ms: number, each: () => void = () => {}): number {
    let answered = 0;
    for (const end = this.now + ms; this.now < end;) {
      this.now++;
      each();
      while (this.#running.length > 0 && this.#running[0]!.endsAt <= this.now) {
        const { client, sentAt, startedAt } = this.#running.shift()!;
        answered++;
        client.answered++;
        client.latencyMaxMs = Math.max(client.latencyMaxMs, this.now - sentAt);
        this.inFlightMaxMs = Math.max(this.inFlightMaxMs, this.now - startedAt);
        this.scheduler.update(client.flow, --client.unanswered);
        if (client.isClosedLoop) this.send(client);
      }
      this.scheduler.endIteration();
      if (this.now % 1000 !== 0) continue;
      this.scheduler.limit.sweep(this.networkMs / 2);
      for (const { flow } of this.clients) this.scheduler.sweep(flow, this.now);
    }
    return answered / ((this.perSecond * ms) / 1000);
  }
}

describe('the client scheduler', () => {
  for (const perSecond of [1000, 8000, 30_000]) {
    for (const connections of [1, 60, 2000]) {
      it(`uses a capacity of ${perSecond}/s, and serves a quiet client beside ${connections} floods`, () => {
        const world = new World(perSecond);
        const floods = world.add(connections, { isFlood: true });
        const [quiet] = world.add(1) as [Client];
        // Every new connection counts as quiet for its first 16 commands.
        world.run(1000 + (2 * 16 * connections * 1000) / perSecond);
        for (const flood of floods) flood.answered = 0;
        // No more than its share of a round, which lasts long with many floods.
        const everyMs = Math.max(50, (2 * connections * 1000) / perSecond);
        const used = world.run(40_000, () => world.now % Math.ceil(everyMs) === 0 && world.send(quiet));
        assert.ok(used > 0.95, `used ${used}`);
        assert.ok(world.inFlightMaxMs < 300, `in flight for ${world.inFlightMaxMs} ms`);
        assert.ok(quiet.answered >= 9 && quiet.latencyMaxMs < 150, `waited ${quiet.latencyMaxMs} ms`);
        const counts = floods.map(({ answered }) => answered);
        assert.ok(Math.max(...counts) - Math.min(...counts) <= 32, `shares of ${[...new Set(counts)]}`);
        assert.ok(world.scheduler.saturatedMs > 40_000);
      });
    }
  }

  it('makes a quiet client wait for one command of each flood that has just begun, not for 16', () => {
    const world = new World(8000);
    world.add(600, { isFlood: true });
    const [quiet] = world.add(1) as [Client];
    world.run(3000, () => world.now % 300 === 1 && world.send(quiet));
    assert.ok(quiet.answered === 10 && quiet.latencyMaxMs < 300, `waited ${quiet.latencyMaxMs} ms`);
  });

  it('starves neither floods nor clients without pipelining', () => {
    const world = new World(8000);
    const classes = [world.add(10, { isFlood: true }), world.add(5000, { isClosedLoop: true })];
    world.run(30_000);
    for (const clients of classes) assert.ok(clients.every(({ answered }) => answered >= 16));
    assert.ok(world.inFlightMaxMs < 300, `in flight for ${world.inFlightMaxMs} ms`);
  });

  it('does not mistake the latency to a peer for overload', () => {
    const world = new World(8000, 200);
    world.add(8, { isFlood: true });
    world.run(5000);
    assert.ok(world.run(10_000) > 0.95);
  });

  it('stays within the request timeout when commands suddenly cost thirty times as much', () => {
    const world = new World(30_000);
    world.add(60, { isFlood: true });
    world.run(5000);
    world.perSecond = 1000;
    world.run(5000);
    assert.ok(world.inFlightMaxMs < 3000, `in flight for ${world.inFlightMaxMs} ms`);
    world.inFlightMaxMs = 0;
    assert.ok(world.run(5000) > 0.95 && world.inFlightMaxMs < 150);
  });

  it('delays no client while a tenth of the commands wait for a failed node', () => {
    const world = new World(8000);
    const healthy = world.add(9);
    world.run(900, () => {
      for (const client of healthy) if (world.now % 2 === 0) world.send(client);
      if (world.now % 2 === 0) world.send(world.add(1, { isStuck: true })[0]!);
    });
    assert.equal(world.scheduler.saturatedMs, 0);
    assert.ok(world.scheduler.inFlight >= 450);
  });

  it('serves other clients at once beside a pipeline that is stuck', () => {
    const world = new World(8000);
    world.add(1, { isStuck: true, isFlood: true });
    const others = world.add(8, { isClosedLoop: true });
    world.run(3000);
    for (const { answered, latencyMaxMs } of others) assert.ok(answered > 1000 && latencyMaxMs <= 3);
  });

  it('serves others within two seconds if the commands of the reserve are stuck too', () => {
    const world = new World(8000);
    for (const stuck of world.add(256 + RESERVE, { isStuck: true })) world.send(stuck);
    const [other] = world.add(1) as [Client];
    world.send(other);
    world.run(500);
    assert.equal(other.answered, 0);
    world.run(1500);
    assert.equal(other.answered, 1);
  });

  it('ends an iteration of commands that complete at once, and asks for the next', () => {
    let [started, wakes] = [0, 0];
    const scheduler = new ClientScheduler(
      () => 0,
      () => wakes++,
    );
    const dispatch = (): void => {
      for (; scheduler.mayStart(flow); started++) scheduler.started(flow, false);
    };
    const flow: Flow = new Flow(dispatch);
    dispatch();
    assert.deepEqual([started, wakes], [ITERATION_COMMANDS_MAX, 1]);
    scheduler.endIteration();
    assert.equal(started, 2 * ITERATION_COMMANDS_MAX);
    assert.ok(wakes > 1);
  });
});
