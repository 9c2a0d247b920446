import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import {
  type Footprint,
  GROUP_NONE,
  type KeyMode,
  PipelineOrder,
  type Stage,
  type WriteRank,
} from '../../../src/commands/session/pipeline-order.ts';

class Car implements Footprint {
  started = false;
  left = false;
  readonly name: string;
  readonly keys: readonly string[];
  readonly mode: KeyMode;
  readonly barrier: boolean;
  readonly overlaps: boolean;
  afterWrites = false;
  rank: WriteRank = 0;
  stage: Stage = 'waiting';
  group = GROUP_NONE;
  isRepeatable = false;

  constructor(name: string, mode: KeyMode, keys: readonly string[], barrier = false, overlaps = false) {
    this.name = name;
    this.mode = mode;
    this.keys = keys;
    this.barrier = barrier;
    this.overlaps = overlaps && mode === 'write';
  }

  findGroup(): number {
    return this.group;
  }

  start(): void {
    assert.equal(this.started, false, 'started once');
    this.started = true;
  }
}

function leave(lane: PipelineOrder, car: Car): void {
  car.left = true;
  lane.leave(car);
}

function entered(...cars: Car[]): { lane: PipelineOrder; started: () => string } {
  const lane = new PipelineOrder();
  for (const car of cars) lane.enter(car);
  return {
    lane,
    started: () =>
      cars
        .filter((car) => car.started)
        .map((car) => car.name)
        .join(' '),
  };
}

describe('a lane', () => {
  it('lets a read of another key pass, and holds a read of the same', () => {
    const set = new Car('set-a', 'write', ['a']);
    const { lane, started } = entered(set, new Car('get-b', 'read', ['b']), new Car('get-a', 'read', ['a']));
    assert.equal(started(), 'set-a get-b');
    leave(lane, set);
    assert.equal(started(), 'set-a get-b get-a');
  });

  it('runs reads of one key together', () => {
    assert.equal(entered(new Car('1', 'read', ['a']), new Car('2', 'read', ['a'])).started(), '1 2');
  });

  it('runs writes of one key together only where their order is kept', () => {
    const write = (name: string, overlaps: boolean): Car => new Car(name, 'write', ['a'], false, overlaps);
    assert.equal(entered(write('1', true), write('2', true)).started(), '1 2');
    assert.equal(entered(write('1', false), write('2', false)).started(), '1');
  });

  it('never runs an update beside anything on its key', () => {
    const update = new Car('u', 'update', ['a']);
    assert.equal(entered(update, new Car('w', 'write', ['a'], false, true)).started(), 'u');
    const write = new Car('w', 'write', ['a'], false, true);
    assert.equal(entered(write, new Car('u', 'update', ['a'])).started(), 'w');
  });

  it('gives a barrier the road for itself', () => {
    const first = new Car('1', 'read', ['a']);
    const barrier = new Car('b', 'read', [], true);
    const { lane, started } = entered(first, barrier, new Car('2', 'read', ['z']));
    assert.equal(started(), '1');
    leave(lane, first);
    assert.equal(started(), '1 b');
    leave(lane, barrier);
    assert.equal(started(), '1 b 2');
  });

  it('lets a message wait for the writes before it, and hold back nothing', () => {
    const message = (name: string): Car => Object.assign(new Car(name, 'read', []), { afterWrites: true });
    const [read, write, first] = [
      new Car('get', 'read', ['a']),
      new Car('set', 'write', ['b']),
      message('1'),
    ];
    const { lane, started } = entered(read, write, first, message('2'), new Car('later', 'write', ['b']));
    assert.equal(started(), 'get set');
    leave(lane, write);
    assert.equal(started(), 'get set 1 2 later');
    leave(lane, first);
    assert.equal(lane.pending, 3);
  });

  it('starts a write after the earlier ones of a lower rank, and lets other keys pass it', () => {
    const ranked = (name: string, rank: WriteRank): Car =>
      Object.assign(new Car(name, 'update', [name]), { rank });
    const [data, index, later] = [ranked('data', 0), ranked('index', 1), ranked('later', 0)];
    const { lane, started } = entered(
      data,
      index,
      ranked('queue', 2),
      later,
      new Car('pop', 'update', ['queue']),
    );
    assert.equal(started(), 'data later');
    leave(lane, data);
    assert.equal(started(), 'data index later');
    leave(lane, index);
    assert.equal(started(), 'data index queue later');
  });

  it('loads 640 jobs and their queue in few round trips', () => {
    const lane = new PipelineOrder();
    let inFlight: Footprint[] = [];
    const enter = (key: string, rank: WriteRank): void => {
      const car = Object.assign(new Car(key, 'update', [key]), { rank });
      car.start = () => inFlight.push(car, ...lane.takeBatch(car, ({ keys }) => keys[0] === key));
      lane.enter(car);
    };
    for (let job = 0; job < 640; job++) {
      enter(`job${job}`, 0);
      enter('queue', 2);
    }
    let roundTrips = 0;
    for (; inFlight.length > 0; roundTrips++) {
      const answered = inFlight;
      inFlight = [];
      for (const command of answered) lane.leave(command);
    }
    assert.equal(lane.pending, 0);
    assert.ok(roundTrips <= 40, `${roundTrips} round trips`);
  });

  it('does not grow the stack when many commands complete at once', () => {
    const lane = new PipelineOrder();
    const first = new Car('first', 'update', ['a']);
    lane.enter(first);
    let count = 0;
    for (let i = 0; i < 50_000; i++) {
      const command: Footprint = {
        keys: ['a'],
        mode: 'update',
        barrier: false,
        afterWrites: false,
        overlaps: false,
        rank: 0,
        isRepeatable: false,
        stage: 'waiting',
        group: GROUP_NONE,
        findGroup: () => GROUP_NONE,
        start: () => {
          count++;
          lane.leave(command);
        },
      };
      lane.enter(command);
    }
    leave(lane, first);
    assert.equal(count, 50_000);
    assert.equal(lane.pending, 0);
  });

  it('starts everything, in an order that nobody can tell from one after the other', () => {
    const car = fc.record({
      mode: fc.constantFrom<KeyMode>('read', 'write', 'update'),
      keys: fc.array(fc.constantFrom('a', 'b', 'c'), { maxLength: 3 }),
      barrier: fc.boolean(),
      overlaps: fc.boolean(),
      rank: fc.constantFrom<WriteRank>(0, 1, 2),
    });
    fc.assert(
      fc.property(
        fc.array(car, { maxLength: 20 }),
        fc.array(fc.nat(), { maxLength: 60 }),
        (specs, choices) => {
          const cars = specs.map((s, i) =>
            Object.assign(new Car(String(i), s.mode, s.keys, s.barrier, s.overlaps), { rank: s.rank }),
          );
          const lane = new PipelineOrder();
          for (const entering of cars) lane.enter(entering);
          const running = (): Car[] => cars.filter((one) => one.started && !one.left);
          for (let step = 0; running().length > 0; step++) {
            checkCompatible(running());
            checkOrder(cars);
            const choice = running();
            leave(lane, choice[(choices[step] ?? 0) % choice.length]!);
          }
          assert.ok(
            cars.every((one) => one.left),
            'all came through',
          );
          assert.equal(lane.pending, 0);
        },
      ),
      { numRuns: 2000 },
    );
  });
});

describe('a pipeline of logged commands', () => {
  it('makes the decisive requests of each group in order, however many requests a command needs', () => {
    const spec = fc.record({
      mode: fc.constantFrom<KeyMode>('read', 'read', 'update'),
      group: fc.constantFrom(0, 1),
      rank: fc.constantFrom<WriteRank>(0, 1, 2),
      requests: fc.constantFrom('one', 'one-unannounced', 'two', 'deferred'),
    });
    fc.assert(
      fc.property(
        fc.array(spec, { maxLength: 24, size: 'max' }),
        fc.infiniteStream(fc.nat()),
        (specs, choices) => {
          const pipeline = new PipelineOrder();
          const replies: (() => void)[] = [];
          const lastRequests: number[] = [];
          let requestCount = 0;
          for (const [at, { mode, group, rank, requests }] of specs.entries()) {
            const isRepeatable = mode === 'read';
            const command = Object.assign(new Car('', mode, [`${group}:${at % 3}`]), {
              group,
              rank,
              isRepeatable,
            });
            const request = (then: () => void): void => {
              lastRequests[at] = requestCount++;
              replies.push(then);
            };
            const finish = (): void => {
              if (pipeline.isConfirmed(command)) pipeline.leave(command);
              else pipeline.confirm(command, () => pipeline.leave(command), command.start);
            };
            const last = (): void => {
              if (isRepeatable) pipeline.readsAgain(command, true);
              request(finish);
              pipeline.sent(command, 'sent');
            };
            command.start = () => {
              assert.ok(isRepeatable || lastRequests[at] === undefined, 'a write runs once');
              if (requests === 'one') last();
              else if (requests === 'deferred') request(() => pipeline.defer(command, last));
              else request(requests === 'two' ? last : finish);
            };
            pipeline.enter(command);
          }
          while (replies.length > 0) replies.splice(choices.next().value % replies.length, 1)[0]!();
          assert.equal(pipeline.pending, 0);
          for (const group of [0, 1]) {
            const order = lastRequests.filter((_, at) => specs[at]!.group === group);
            assert.deepEqual(
              order,
              order.toSorted((a, b) => a - b),
            );
          }
        },
      ),
      { numRuns: 2000 },
    );
  });
});

/** A command starts only after the earlier updates of its keys, and the earlier writes of a lower rank. */
function checkOrder(cars: readonly Car[]): void {
  for (const [index, later] of cars.entries()) {
    for (const earlier of later.started ? cars.slice(0, index).filter(({ left }) => !left) : []) {
      const areWrites = earlier.mode !== 'read' && later.mode !== 'read';
      assert.ok(!areWrites || earlier.rank >= later.rank, 'ranks are in order');
      assert.ok(earlier.mode !== 'update' || !earlier.keys.some((key) => later.keys.includes(key)));
    }
  }
}

function checkCompatible(running: readonly Car[]): void {
  for (const [index, earlier] of running.entries()) {
    for (const later of running.slice(index + 1)) {
      assert.ok(!earlier.barrier && !later.barrier, 'a barrier is alone');
      if (!earlier.keys.some((key) => later.keys.includes(key))) continue;
      const reads = earlier.mode === 'read' && later.mode === 'read';
      const writes = earlier.mode === 'write' && later.mode === 'write' && later.overlaps;
      assert.ok(reads || writes, `${earlier.mode} and ${later.mode} on one key`);
    }
  }
}
