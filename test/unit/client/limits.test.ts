/**
 * The limits of a call, against scripted nodes: the abort signal at every stage, the deadline of operations that make
 * several calls, and which writes are retried.
 */

import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { test } from 'node:test';
import { type Client, type ConnectOptions, connect, type DureError } from '../../../client/index.ts';
import { bytesOf, utf8Bytes } from '../../../src/base/bytes.ts';
import { ErrorReply, MapReply } from '../../../src/resp/value.ts';
import { failure } from '../../support/failure.ts';
import { ScriptedCluster } from '../../support/scripted-cluster.ts';
import { delay, until } from '../../support/wait.ts';

async function withClient(
  options: Partial<ConnectOptions<unknown>>,
  run: (client: Client<unknown>, nodes: ScriptedCluster) => Promise<void>,
): Promise<void> {
  const nodes = await ScriptedCluster.start(2);
  const client = await connect({ nodes: nodes.addresses, ...options });
  try {
    await until(() => client.metrics().connectionsMade >= 2, 'both nodes are connected');
    await run(client, nodes);
  } finally {
    await client.close({ graceMs: 0 });
    await nodes.close();
  }
}

async function timed<T>(work: Promise<T>): Promise<[T, number]> {
  const from = performance.now();
  const value = await work;
  return [value, performance.now() - from];
}

const listeners = (signal: AbortSignal): number => getEventListeners(signal, 'abort').length;

test('a call sends nothing if it is aborted beforehand or in the same event-loop iteration', async () => {
  await withClient({}, async (client, nodes) => {
    const signal = AbortSignal.abort(new Error('enough'));
    for (const call of [
      client.put('a', 1, { signal }),
      client.delete('a', { signal }),
      client.update('a', () => 1, { signal }),
      client.get('a', { signal }),
      client.getVersions('a', { signal }),
      client.scan({ signal }).next(),
    ]) {
      const error = await failure(call);
      assert.equal(error.code, 'aborted');
      assert.notEqual(error.outcome, 'unknown');
    }
    const [line] = await client.batch([{ put: 'a', value: 1 }], { signal });
    assert.ok(line?.ok === false && line.error.outcome === 'fail');
    // The command is in the connection's outbox, which is written at the end of the iteration.
    const controller = new AbortController();
    const call = client.put('a', 2, { signal: controller.signal });
    controller.abort();
    const error = await failure(call);
    assert.deepEqual([error.code, error.outcome], ['aborted', 'fail']);
    await client.get('b');
    for (const name of ['SET', 'DEL', 'DURE.GET', 'SCAN']) assert.equal(nodes.count(name), 0, name);
  });
});

test('an abort ends a call that waits for a reply, for its next attempt or for a node', async () => {
  await withClient({}, async (client, nodes) => {
    nodes.script = (args) => (args[1] === 'slow' ? 'silence' : 'default');
    for (const [call, outcome] of [
      [(signal: AbortSignal) => client.put('slow', 1, { signal }), 'unknown'],
      [(signal: AbortSignal) => client.get('slow', { signal }), 'none'],
    ] as const) {
      const controller = new AbortController();
      const [error, tookMs] = await timed(abortedAfter(20, controller, call(controller.signal)));
      assert.deepEqual([error.code, error.outcome, listeners(controller.signal)], ['aborted', outcome, 0]);
      assert.ok(tookMs < 500);
    }
  });
  await withClient({ random: () => 0.99 }, async (client, nodes) => {
    let refusals = 0;
    nodes.script = (args) => {
      if (args[0] !== 'SET') return 'default';
      refusals += 1;
      return new ErrorReply('TRYAGAIN', 'no quorum');
    };
    const controller = new AbortController();
    const call = client.put('a', 1, { signal: controller.signal });
    client.on('retry', ({ attempt }) => {
      // The backoff before the third retry is 40 ms here.
      if (attempt === 4) setImmediate(() => controller.abort());
    });
    const error = await failure(call);
    // Every attempt was refused, so the outcome is known.
    assert.deepEqual([error.code, error.outcome], ['aborted', 'fail']);
    const before = refusals;
    await delay(100);
    assert.equal(refusals, before, 'no attempt after the abort');

    await nodes.close();
    await until(() => client.metrics().connectionsLost === 2, 'the loss is noticed');
    const last = new AbortController();
    const lost = await abortedAfter(10, last, client.put('a', 1, { signal: last.signal }));
    assert.deepEqual([lost.code, lost.outcome], ['aborted', 'fail']);
  });
});

function abortedAfter(ms: number, controller: AbortController, call: Promise<unknown>): Promise<DureError> {
  setTimeout(() => controller.abort(), ms);
  return failure(call);
}

test('thousands of calls can share a signal, and leave no listener on it', async () => {
  await withClient({}, async (client) => {
    const warnings: Error[] = [];
    const onWarning = (warning: Error): number => warnings.push(warning);
    process.on('warning', onWarning);
    const controller = new AbortController();
    const { signal } = controller;
    const lines = Array.from({ length: 2000 }, (_, i) => ({ put: `k${i}`, value: i }));
    const results = await client.batch(lines, { signal });
    assert.ok(results.every(({ ok }) => ok));
    assert.equal(listeners(signal), 0, 'no listener remains on the signal');
    const value = client.get('k7', { signal });
    assert.equal(await value, 7);
    controller.abort();
    assert.equal(await value, 7);
    await delay(5);
    process.off('warning', onWarning);
    assert.deepEqual(warnings, []);
  });
});

test('an abort ends the pending operations of a batch, and keeps the completed ones', async () => {
  await withClient({}, async (client, nodes) => {
    nodes.script = (args) => (args[1]?.startsWith('slow') ? 'silence' : 'default');
    const controller = new AbortController();
    setTimeout(() => controller.abort(), 40);
    const lines = [{ put: 'a', value: 1 }, { put: 'slow', value: 1 }, { get: 'slow' }];
    const results = await client.batch(lines, { signal: controller.signal });
    assert.deepEqual(
      results.map((line) => (line.ok ? 'ok' : `${line.error.code} ${line.error.outcome}`)),
      ['ok', 'aborted unknown', 'aborted none'],
    );
  });
});

test('one deadline covers all calls of an operation', async () => {
  await withClient({}, async (client, nodes) => {
    nodes.siblingKeys.add('s');
    await client.put('s', ['a']);
    await client.put('s', ['b']);
    const merge = (values: readonly unknown[]): unknown => values.flat();
    nodes.script = (args) => {
      if (args[0] === 'DURE.GET') return { afterMs: 150 };
      return args[0] === 'DURE.SET' ? 'silence' : 'default';
    };
    // The read gets a reply, and the write-back never does.
    const [value, mergedMs] = await timed(client.get('s', { merge, deadlineMs: 250 }));
    assert.deepEqual(value, ['a', 'b']);
    assert.ok(mergedMs >= 230 && mergedMs < 380, `${mergedMs} ms`);
    assert.equal(client.metrics().mergesFailed, 1);
  });
  await withClient({}, async (client, nodes) => {
    nodes.script = (args) => {
      if (args[0] === 'DURE.GET') return { afterMs: 150 };
      return args[0] === 'DURE.SET' ? 'silence' : 'default';
    };
    // The read uses up the deadline, so the write is not sent.
    const sent = nodes.count('DURE.SET');
    assert.equal((await failure(client.update('s', () => 1, { deadlineMs: 40 }))).outcome, 'none');
    assert.equal(nodes.count('DURE.SET'), sent);
    // Replies arrive in order, so wait for that of the abandoned read.
    await delay(200);
    const [error, updateMs] = await timed(failure(client.update('s', () => 1, { deadlineMs: 250 })));
    assert.deepEqual([error.code, error.outcome], ['deadline-exceeded', 'unknown']);
    assert.ok(updateMs < 380, `${updateMs} ms`);
  });
});

test('one deadline covers a whole batch, including its queued operations', async () => {
  await withClient({}, async (client, nodes) => {
    nodes.script = (args) => (args[0] === 'GET' ? 'silence' : 'default');
    const lines = [
      ...Array.from({ length: 1024 }, (_, i) => ({ get: `k${i}` })),
      ...Array.from({ length: 50 }, (_, i) => ({ put: `p${i}`, value: i })),
    ];
    const [results, tookMs] = await timed(client.batch(lines, { deadlineMs: 120 }));
    assert.ok(tookMs < 350, `${tookMs} ms`);
    for (const line of results) assert.ok(!line.ok && line.error.code === 'deadline-exceeded');
    assert.ok(results.slice(1024).every((line) => !line.ok && line.error.outcome === 'fail'));
    assert.equal(nodes.count('SET'), 0, 'nothing is sent past the deadline');
  });
});

test('an invalid deadline is refused, and a call with an expired one sends nothing', async () => {
  await withClient({}, async (client, nodes) => {
    for (const deadlineMs of [Number.NaN, Infinity, 2 ** 31, '5' as unknown as number]) {
      assert.equal((await failure(client.get('a', { deadlineMs }))).code, 'invalid', String(deadlineMs));
    }
    for (const deadlineMs of [0, -1]) {
      const error = await failure(client.put('a', 1, { deadlineMs }));
      assert.deepEqual([error.code, error.outcome, error.retryable], ['deadline-exceeded', 'fail', true]);
    }
    assert.equal(nodes.count('GET') + nodes.count('SET'), 0);
  });
});

test('a write without an id is retried after an unknown outcome only if its consistency is sloppy, and options override this', async () => {
  const cases: [Partial<ConnectOptions<unknown>>, object, object, boolean][] = [
    [{}, {}, {}, false],
    [{ consistency: 'PA/EC' }, {}, {}, true],
    [{}, {}, { consistency: 'PA/EC' }, true],
    [{}, {}, { consistency: 'PC/EC' }, false],
    [{}, {}, { consistency: { r: 2, w: 2, quorum: 'strict' } }, false],
    [{}, {}, { consistency: { preset: 'PC/EL', quorum: 'sloppy' } }, true],
    [{}, { consistency: 'PC/EL' }, {}, false],
    [{}, { consistency: 'PC/EL' }, { consistency: 'PA/EL' }, true],
    [{ consistency: 'PC/EC' }, {}, {}, false],
    [{ consistency: 'PC/EC' }, { consistency: 'PA/EC' }, {}, true],
    [{ consistency: 'PC/EC' }, {}, { repeat: true }, true],
    [{ consistency: 'PC/EC', repeatWrites: true }, {}, {}, true],
    [{ consistency: 'PA/EC', repeatWrites: false }, {}, {}, false],
    [{ repeatWrites: false }, { repeatWrites: true }, {}, true],
    [{}, { repeatWrites: true }, { repeat: false }, false],
  ];
  for (const [clientOptions, spaceOptions, callOptions, isRepeated] of cases) {
    await withClient({ ...clientOptions, requestIds: false }, async (client, nodes) => {
      let unknowns = 1;
      nodes.script = (args) =>
        args.includes('SET') && unknowns-- > 0 ? new ErrorReply('UNKNOWN', 'half written') : 'default';
      const put = client.space('s:', spaceOptions).put('a', 1, callOptions);
      const outcome = await put.then(
        () => 'ok',
        (error: DureError) => error.outcome,
      );
      assert.equal(
        outcome,
        isRepeated ? 'ok' : 'unknown',
        JSON.stringify([clientOptions, spaceOptions, callOptions]),
      );
    });
  }
});

test('a node that refuses every write does not exhaust the retry budget, and is used again when it recovers', async () => {
  await withClient({ retryBudget: { share: 0, reserve: 30 } }, async (client, nodes) => {
    let refuses = true;
    nodes.script = (args, { index }) =>
      refuses && index === 0 && args[0] === 'SET' ? new ErrorReply('TRYAGAIN', 'no quorum') : 'default';
    const keys = Array.from({ length: 20 }, (_, i) => `k${i}`);
    for (let round = 0; round < 30; round++) {
      await Promise.all(keys.map((key) => client.put(key, round)));
      await delay(10);
    }
    const { failures, retries } = client.metrics();
    assert.equal(failures, 0);
    assert.ok(retries > 0 && retries <= 30, `${retries} retries`);
    // If all nodes refuse, a call still makes all its attempts.
    nodes.script = (args) => (args[0] === 'SET' ? new ErrorReply('TRYAGAIN', 'no quorum') : 'default');
    const once = await connect({ nodes: nodes.addresses, retryBudget: { attemptsMax: 3 } });
    await until(() => once.metrics().connectionsMade === 2, 'the second client is connected');
    assert.match((await failure(once.put('a', 1))).message, /3 attempts/);
    assert.match((await failure(once.put('a', 1))).message, /3 attempts/);
    await once.close();
    refuses = false;
    nodes.script = () => 'default';
    const before = nodes.nodes[0]!.received.length;
    await until(async () => {
      await Promise.all(keys.map((key) => client.put(key, 0)));
      return nodes.nodes[0]!.received.slice(before).some(([name]) => name === 'SET');
    }, 'the node receives writes again');
  });
});

test("the cluster's policies decide which keys are strict, and are refreshed", async () => {
  const nodes = await ScriptedCluster.start(1);
  let policies: [string, string][] = [
    ['', 'PC/EC'],
    ['loose:', 'PA/EC SIBLINGS'],
    ['loose:not:', 'R=3 W=1 STRICT SIBLINGS-READ=ERROR'],
    ['é:', 'R=2 W=2 SLOPPY'],
  ];
  nodes.script = (args) => {
    if (args[0] === 'SET') return new ErrorReply('UNKNOWN', 'half written');
    if (args[0] !== 'DURE.POLICY') return 'default';
    return policies.map(
      ([prefix, policy]) =>
        new MapReply([
          ['prefix', utf8Bytes(prefix)],
          ['policy', policy],
          ['set-at', 0],
        ]),
    );
  };
  const nearCacheOptions = { entriesMax: 100, bytesMax: 100_000, ttlMs: 60_000 };
  const options = { retryBudget: { attemptsMax: 2 }, topologyRefreshMs: 20, nearCache: nearCacheOptions };
  const client = await connect({ nodes: nodes.addresses, requestIds: false, ...options });
  const isRepeated = async (key: string): Promise<boolean> => {
    const before = nodes.count('SET');
    assert.equal((await failure(client.put(key, 1))).outcome, 'unknown');
    return nodes.count('SET') - before > 1;
  };
  const isCached = async (key: string): Promise<boolean> => {
    const before = client.metrics().nearHits;
    for (let i = 0; i < 2; i++) await client.get(key);
    return client.metrics().nearHits > before;
  };
  try {
    for (const [key, isStrict] of [
      ['any', true],
      ['loose:a', false],
      ['loose:not:a', true],
      ['é:a', false],
    ] as const) {
      assert.equal(await isRepeated(key), !isStrict, key);
      assert.equal(await isCached(key), !isStrict, key);
    }
    policies = [
      ['', 'PA/EC'],
      ['loose:', 'PC/EL'],
    ];
    await until(async () => !(await isRepeated('loose:a')), 'the client has the new policies');
    assert.ok(await isRepeated('any'));
  } finally {
    await client.close();
    await nodes.close();
  }
});

test('a retried write overwrites a later one only under a sloppy quorum, also if the policies are unknown', async () => {
  const cases = [
    { mayList: true, survivor: 'later' },
    { mayList: false, survivor: 'later' },
    { policy: 'PA/EC', mayList: true, survivor: 'retried' },
  ];
  for (const { policy, mayList, survivor } of cases) {
    const nodes = await ScriptedCluster.start(2, policy);
    let attempts = 0;
    nodes.script = ([name]) => {
      if (name === 'DURE.POLICY' && !mayList) return new ErrorReply('NOPERM', 'denied');
      if (name !== 'SET') return 'default';
      if (++attempts === 1) return 'lose-reply';
      // Another client writes between the attempts.
      nodes.set('a', bytesOf('"later"'), () => true);
      return 'default';
    };
    const client = await connect({ nodes: nodes.addresses });
    try {
      await client.put('a', 'retried');
      assert.deepEqual([attempts, await client.get('a')], [2, survivor], `${policy} ${mayList}`);
    } finally {
      await client.close({ graceMs: 0 });
      await nodes.close();
    }
  }
});
