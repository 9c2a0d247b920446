/**
 * Histories of strict keys through the client, on real processes, checked for linearizability (`sim/oracles/linearizability`).
 * Retrying a write of unknown outcome with its request id keeps the history linearizable, and a blind retry does not
 * (docs/internals/client.md).
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { type Client, connect, DureError } from '../../client/index.ts';
import { type Dial, dialTcp, type Transport } from '../../client/socket.ts';
import { checkHistory } from '../nemesis/checker.ts';
import type { Op } from '../nemesis/history.ts';
import { TestCluster } from '../support/cluster.ts';
import { delay, until } from '../support/wait.ts';

/** A client that records its operations in a history. */
class RecordingClient {
  readonly #client: Client<string>;
  readonly #name: string;
  readonly #history: Op[];

  constructor(client: Client<string>, name: string, history: Op[]) {
    this.#client = client;
    this.#name = name;
    this.#history = history;
  }

  read(key: string): Promise<Op> {
    return this.#record('read', key, '', async () => (await this.#client.get(key)) ?? null);
  }

  write(key: string, value: string, repeat?: boolean): Promise<Op> {
    return this.#record('write', key, value, async () => {
      await this.#client.put(key, value, { repeat });
      return null;
    });
  }

  async #record(
    kind: 'read' | 'write',
    key: string,
    value: string,
    act: () => Promise<string | null>,
  ): Promise<Op> {
    const at = performance.now();
    const [id, client] = [this.#history.length, this.#name];
    const pending = {
      end: Number.NaN,
      outcome: 'pending',
      code: '',
      seen: null,
      removed: false,
      expireAt: 0,
    } as const;
    const op: Op = { id, group: 'strict', key, kind, value, client, at, ...pending };
    this.#history.push(op);
    try {
      op.seen = await act();
      op.outcome = 'ok';
    } catch (error) {
      if (!(error instanceof DureError)) throw error;
      op.code = error.code;
      op.outcome = error.outcome === 'none' ? 'fail' : error.outcome;
    }
    op.end = performance.now();
    return op;
  }
}

/** Connections whose replies can be dropped, and which can be closed. */
class FaultyConnections {
  dropsReplies = false;
  #open: { readonly transport: Transport; readonly closed: (reason: string) => void }[] = [];

  readonly dial: Dial = (host, port, events) => {
    const transport = dialTcp(host, port, {
      opened: () => events.opened(),
      data: (chunk) => {
        if (!this.dropsReplies) events.data(chunk);
      },
      drained: () => events.drained(),
      closed: (reason) => events.closed(reason),
    });
    this.#open.push({ transport, closed: (reason) => events.closed(reason) });
    return transport;
  };

  cut(): void {
    this.dropsReplies = false;
    for (const { transport, closed } of this.#open.splice(0)) {
      transport.destroy();
      closed('cut by the test');
    }
  }
}

describe('strict keys through the client', () => {
  let cluster: TestCluster;
  let nodes: string[];

  before(async () => {
    cluster = await TestCluster.start();
    nodes = [0, 1, 2].map((index) => `127.0.0.1:${cluster.respPort(index)}`);
  });

  after(() => cluster.close());

  for (const repeat of [undefined, true]) {
    it(`${repeat ? 'are not linearizable if a write is retried blindly' : 'stay linearizable with default retries'} after a lost reply`, async () => {
      const history: Op[] = [];
      const connections = new FaultyConnections();
      const [near, far] = [
        await connect<string>({ nodes, dial: connections.dial }),
        await connect<string>({ nodes }),
      ];
      const [a, b] = [new RecordingClient(near, 'a', history), new RecordingClient(far, 'b', history)];
      const key = `register:${repeat}`;
      try {
        connections.dropsReplies = true;
        const writing = a.write(key, 'first', repeat);
        await until(async () => (await b.read(key)).seen === 'first', 'the first write is applied');
        assert.equal((await b.write(key, 'second')).outcome, 'ok');
        assert.equal((await b.read(key)).seen, 'second');
        connections.cut();
        const { outcome, code } = await writing;
        assert.deepEqual([outcome, code], ['ok', '']);
        assert.equal((await b.read(key)).seen, repeat ? 'first' : 'second');
      } finally {
        await Promise.all([near.close(), far.close()]);
      }
      assert.equal(checkHistory(history, []).strictViolated, repeat ? 1 : 0);
    });
  }

  it('stay linearizable while nodes are killed one after the other', async () => {
    const history: Op[] = [];
    const clients = await Promise.all([0, 1, 2].map(() => connect<string>({ nodes, deadlineMs: 2000 })));
    let isOver = false;
    const work = async (w: number): Promise<void> => {
      const recorder = new RecordingClient(clients[w % clients.length]!, `c${w}`, history);
      for (let i = 0; !isOver; i++) {
        const key = `register:${(w + i) % 3}`;
        if ((w + i) % 2 === 0) await recorder.write(key, `${w}.${i}`);
        else await recorder.read(key);
        await delay(5);
      }
    };
    const working = Array.from({ length: 8 }, (_, w) => work(w));
    const progress = (): Promise<void> => {
      const from = history.length;
      return until(() => history.length >= from + 300, '300 more operations');
    };
    try {
      for (const node of [0, 1]) {
        await progress();
        await cluster.kill(node);
        await progress();
        await cluster.restart(node);
      }
      await progress();
    } finally {
      isOver = true;
      await Promise.all(working);
      await Promise.all(clients.map((client) => client.close()));
    }
    const result = checkHistory(history, []);
    const unknown = history.filter(({ outcome }) => outcome === 'unknown').length;
    console.log({ operations: result.strictOperations, unknown });
    assert.deepEqual([result.strictViolated, result.strictUnknown, result.strictKeys], [0, 0, 3]);
    assert.ok(result.strictOperations > 200);
  });
});
