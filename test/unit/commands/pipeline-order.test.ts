import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import * as fc from 'fast-check';
import {
  CONCURRENT_KEYS_MAX,
  type Footprint,
  GROUP_NONE,
  type KeyMode,
  type Stage,
  type Wait,
  type WriteRank,
} from '../../../src/commands/session/order-rules.ts';
import { PipelineOrder } from '../../../src/commands/session/pipeline-order.ts';

class FakeCommand implements Footprint {
  keepsOrder = false;
  started = false;
  isFinished = false;
  readonly name: string;
  readonly keys: readonly string[];
  readonly mode: KeyMode;
  waitsFor: Wait;
  readonly overlaps: boolean;
  publishes = false;
  rank: WriteRank = 0;
  stage: Stage = 'waiting';
  group = GROUP_NONE;
  keyCount: number;

  constructor(name: string, mode: KeyMode, keys: readonly string[], barrier = false, overlaps = false) {
    this.name = name;
    this.mode = mode;
    this.keys = keys;
    this.keyCount = keys.length;
    this.waitsFor = barrier ? 'all' : 'conflicts';
    this.overlaps = overlaps && mode === 'write';
  }

  classify(): void {}

  start(): void {
    assert.equal(this.started, false, 'a command starts once');
    this.started = true;
  }
}

function leave(pipeline: PipelineOrder, command: FakeCommand): void {
  command.isFinished = true;
  pipeline.leave(command);
}

function entered(...commands: FakeCommand[]): { pipeline: PipelineOrder; started: () => string } {
  const pipeline = new PipelineOrder();
  for (const command of commands) pipeline.enter(command);
  return {
    pipeline,
    started: () =>
      commands
        .filter((command) => command.started)
        .map((command) => command.name)
        .join(' '),
  };
}

describe('the order of a pipeline', () => {
  it('lets a read of another key overtake a write, and delays a read of the same key', () => {
    const set = new FakeCommand('set-a', 'write', ['a']);
    const { pipeline, started } = entered(
      set,
      new FakeCommand('get-b', 'read', ['b']),
      new FakeCommand('get-a', 'read', ['a']),
    );
    assert.equal(started(), 'set-a get-b');
    leave(pipeline, set);
    assert.equal(started(), 'set-a get-b get-a');
  });

  it('runs reads of one key concurrently', () => {
    assert.equal(
      entered(new FakeCommand('1', 'read', ['a']), new FakeCommand('2', 'read', ['a'])).started(),
      '1 2',
    );
  });

  it('runs writes of one key concurrently only if they keep their order', () => {
    const write = (name: string, overlaps: boolean): FakeCommand =>
      new FakeCommand(name, 'write', ['a'], false, overlaps);
    assert.equal(entered(write('1', true), write('2', true)).started(), '1 2');
    assert.equal(entered(write('1', false), write('2', false)).started(), '1');
  });

  it('never runs an update concurrently with a write of its key', () => {
    const update = new FakeCommand('u', 'update', ['a']);
    assert.equal(entered(update, new FakeCommand('w', 'write', ['a'], false, true)).started(), 'u');
    const write = new FakeCommand('w', 'write', ['a'], false, true);
    assert.equal(entered(write, new FakeCommand('u', 'update', ['a'])).started(), 'w');
  });

  it('runs a barrier alone', () => {
    const first = new FakeCommand('1', 'read', ['a']);
    const barrier = new FakeCommand('b', 'read', [], true);
    const { pipeline, started } = entered(first, barrier, new FakeCommand('2', 'read', ['z']));
    assert.equal(started(), '1');
    leave(pipeline, first);
    assert.equal(started(), '1 b');
    leave(pipeline, barrier);
    assert.equal(started(), '1 b 2');
  });

  it('starts a publish after the earlier writes, and delays no later command for it', () => {
    const message = (name: string): FakeCommand =>
      Object.assign(new FakeCommand(name, 'read', []), { waitsFor: 'writes' as const });
    const [read, write, first] = [
      new FakeCommand('get', 'read', ['a']),
      new FakeCommand('set', 'write', ['b']),
      message('1'),
    ];
    const { pipeline, started } = entered(
      read,
      write,
      first,
      message('2'),
      new FakeCommand('later', 'write', ['b']),
    );
    assert.equal(started(), 'get set');
    leave(pipeline, write);
    assert.equal(started(), 'get set 1 2 later');
    leave(pipeline, first);
    assert.equal(pipeline.pending, 3);
  });

  it('starts a write after the earlier ones of a lower rank, and lets other keys overtake it', () => {
    const ranked = (name: string, rank: WriteRank): FakeCommand =>
      Object.assign(new FakeCommand(name, 'update', [name]), { rank });
    const [data, index, later] = [ranked('data', 0), ranked('index', 1), ranked('later', 0)];
    const { pipeline, started } = entered(
      data,
      index,
      ranked('queue', 2),
      later,
      new FakeCommand('pop', 'update', ['queue']),
    );
    assert.equal(started(), 'data later');
    leave(pipeline, data);
    assert.equal(started(), 'data index later');
    leave(pipeline, index);
    assert.equal(started(), 'data index queue later');
  });

  it('loads 640 jobs and their queue in few round trips', () => {
    const pipeline = new PipelineOrder();
    let inFlight: Footprint[] = [];
    const enter = (key: string, rank: WriteRank): void => {
      const command = Object.assign(new FakeCommand(key, 'update', [key]), { rank });
      command.start = () =>
        inFlight.push(command, ...pipeline.takeCombinable(command, ({ keys }) => keys[0] === key));
      pipeline.enter(command);
    };
    for (let job = 0; job < 640; job++) {
      enter(`job${job}`, 0);
      enter('queue', 2);
    }
    let roundTrips = 0;
    for (; inFlight.length > 0; roundTrips++) {
      const answered = inFlight;
      inFlight = [];
      for (const command of answered) pipeline.leave(command);
    }
    assert.equal(pipeline.pending, 0);
    assert.ok(roundTrips <= 40, `${roundTrips} round trips`);
  });

  it('does not grow the stack when many commands complete at once', () => {
    const pipeline = new PipelineOrder();
    const first = new FakeCommand('first', 'update', ['a']);
    pipeline.enter(first);
    let count = 0;
    for (let i = 0; i < 50_000; i++) {
      const command: Footprint = {
        keys: ['a'],
        mode: 'update',
        publishes: false,
        overlaps: false,
        rank: 0,
        keyCount: 1,
        keepsOrder: false,
        stage: 'waiting',
        group: GROUP_NONE,
        waitsFor: 'conflicts',
        classify() {},
        start: () => {
          count++;
          pipeline.leave(command);
        },
      };
      pipeline.enter(command);
    }
    leave(pipeline, first);
    assert.equal(count, 50_000);
    assert.equal(pipeline.pending, 0);
  });

  it('starts every command, in an order that is equivalent to serial execution', async () => {
    const command = fc.record({
      mode: fc.constantFrom<KeyMode>('read', 'write', 'update'),
      keys: fc.array(fc.constantFrom('a', 'b', 'c'), { maxLength: 3 }),
      barrier: fc.boolean(),
      overlaps: fc.boolean(),
      rank: fc.constantFrom<WriteRank>(0, 1, 2),
    });
    await fc.assert(
      fc.property(
        fc.array(command, { maxLength: 20 }),
        fc.array(fc.nat(), { maxLength: 60 }),
        (specs, choices) => {
          const commands = specs.map((s, i) =>
            Object.assign(new FakeCommand(String(i), s.mode, s.keys, s.barrier, s.overlaps), {
              rank: s.rank,
            }),
          );
          const pipeline = new PipelineOrder();
          for (const entering of commands) pipeline.enter(entering);
          const running = (): FakeCommand[] => commands.filter((one) => one.started && !one.isFinished);
          for (let step = 0; running().length > 0; step++) {
            checkCompatible(running());
            checkOrder(commands);
            const choice = running();
            leave(pipeline, choice[(choices[step] ?? 0) % choice.length]!);
          }
          assert.ok(
            commands.every((one) => one.isFinished),
            'all commands finished',
          );
          assert.equal(pipeline.pending, 0);
        },
      ),
      { numRuns: 2000 },
    );
  });
});

describe('a pipeline of logged commands', () => {
  const logged = (name: string, keyCount = 1): FakeCommand =>
    Object.assign(new FakeCommand(name, 'read', ['k']), { group: 0, keyCount });

  for (const [keyCount, expected] of [
    [CONCURRENT_KEYS_MAX - 1, 'many one'],
    [CONCURRENT_KEYS_MAX, 'many'],
  ] as const)
    it(`starts "${expected}" if the first command has ${keyCount} keys`, () => {
      const many = logged('many', keyCount);
      const { pipeline, started } = entered(many, logged('one'));
      pipeline.sent(many, 'sent');
      assert.equal(started(), expected);
      leave(pipeline, many);
      assert.equal(started(), 'many one');
    });

  it('lets a command make further requests only until a later one has started', () => {
    const [first, second] = [logged('first'), logged('second')];
    const { pipeline } = entered(first);
    pipeline.sent(first, 'sent');
    assert.equal(pipeline.retract(first), true);
    pipeline.enter(second);
    assert.equal(second.started, false);
    pipeline.sent(first, 'sent');
    assert.deepEqual([second.started, pipeline.retract(first)], [true, false]);
  });

  it('makes the decisive requests of each group in order, however many requests a command needs', async () => {
    const spec = fc.record({
      mode: fc.constantFrom<KeyMode>('read', 'read', 'update'),
      group: fc.constantFrom(0, 1),
      rank: fc.constantFrom<WriteRank>(0, 1, 2),
      requests: fc.constantFrom('one', 'one-unannounced', 'two'),
    });
    await fc.assert(
      fc.property(
        fc.array(spec, { maxLength: 24, size: 'max' }),
        fc.iterator(fc.nat(), { minLength: Infinity }),
        (specs, choices) => {
          const pipeline = new PipelineOrder();
          const replies: (() => void)[] = [];
          const lastRequests: number[] = [];
          let requestCount = 0;
          for (const [at, { mode, group, rank, requests }] of specs.entries()) {
            const command = Object.assign(new FakeCommand('', mode, [`${group}:${at % 3}`]), { group, rank });
            const request = (then: () => void): void => {
              lastRequests[at] = requestCount++;
              replies.push(then);
            };
            const finish = (): void => pipeline.leave(command);
            const last = (): void => {
              request(finish);
              pipeline.sent(command, 'sent');
            };
            command.start = () => {
              assert.equal(lastRequests[at], undefined, 'a command runs once');
              if (requests === 'one') last();
              else request(requests === 'two' ? last : finish);
            };
            pipeline.enter(command);
          }
          while (replies.length > 0) replies.splice(choices.next().value! % replies.length, 1)[0]!();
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
function checkOrder(commands: readonly FakeCommand[]): void {
  for (const [index, later] of commands.entries()) {
    for (const earlier of later.started
      ? commands.slice(0, index).filter(({ isFinished }) => !isFinished)
      : []) {
      const areWrites = earlier.mode !== 'read' && later.mode !== 'read';
      assert.ok(!areWrites || earlier.rank >= later.rank, 'ranks are in order');
      assert.ok(earlier.mode !== 'update' || !earlier.keys.some((key) => later.keys.includes(key)));
    }
  }
}

function checkCompatible(running: readonly FakeCommand[]): void {
  for (const [index, earlier] of running.entries()) {
    for (const later of running.slice(index + 1)) {
      assert.ok(earlier.waitsFor !== 'all' && later.waitsFor !== 'all', 'a barrier runs alone');
      if (!earlier.keys.some((key) => later.keys.includes(key))) continue;
      const reads = earlier.mode === 'read' && later.mode === 'read';
      const writes = earlier.mode === 'write' && later.mode === 'write' && later.overlaps;
      assert.ok(reads || writes, `${earlier.mode} and ${later.mode} on one key`);
    }
  }
}
