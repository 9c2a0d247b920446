/**
 * One connection to a Redis or Valkey master as its replica: the PSYNC handshake, the RDB of a full
 * synchronization, and the bytes of the command stream. See `replication.c` in Redis.
 *
 * The master must not rely on this replica, which can never be promoted. The link therefore announces no port, so
 * Sentinel cannot reach and elect it, and always acknowledges offset 0, so WAIT does not count it and FAILOVER
 * does not choose it. For the same reason `REPLCONF GETACK` needs no answer besides the periodic one.
 *
 * It does count towards `min-replicas-to-write`. That setting reads the time of the last acknowledgement, and so does
 * `repl-timeout`, which would drop a link without acknowledgements.
 */

import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { formatAddress } from '../../base/address.ts';
import { TransferError } from '../errors.ts';
import { ConnectionError, connectSocket, type Endpoint, encodeCommands } from '../resp-connection.ts';
import { Spool } from './spool.ts';

/** PSYNC is unknown, renamed or not permitted. */
export class ReplicationRefused extends Error {
  override readonly name = 'ReplicationRefused';
}

/** The link failed, or the master is not ready. Another attempt may succeed. */
export class LinkBroken extends Error {
  override readonly name = 'LinkBroken';
}

/** A point in a master's history: its replication id, and the offset of the last byte before that point. */
export interface ReplicationPosition {
  readonly id: string;
  readonly offset: number;
}

/** The master's reply to PSYNC. After `isFull`, an RDB precedes the stream. */
export interface PsyncReply extends ReplicationPosition {
  readonly isFull: boolean;
}

/** The default `repl-timeout` of Redis. A master sends a newline each second, or PING every ten. */
const silenceMsMaxDefault = 60_000;

const notReadyMsMax = 10 * 60_000;
const ticksPerTimeoutMin = 4;
const lineBytesMax = 4096;
const markBytes = 40;
const notReady = /^-(LOADING|NOMASTERLINK|MASTERDOWN|BUSY|TRYAGAIN|ERR max number of clients)\b/;
/** The replies of a replica without a link to its master, which may last. */
const masterless = /^(NOMASTERLINK .*not connected|MASTERDOWN)/;

export class ReplicationLink {
  readonly #source: Endpoint;
  readonly #socket: Socket;
  readonly #chunks: AsyncIterator<Buffer>;
  readonly #timer: NodeJS.Timeout;
  #unread: Buffer = Buffer.alloc(0);
  /** Counted in ticks, so that a blocked event loop is not taken for a silent master. */
  #silentMs = 0;
  #isStreaming = false;
  #rdbEnd: number | Buffer = 0;

  /** @throws LinkBroken */
  static async open(source: Endpoint, silenceMsMax: number = silenceMsMaxDefault): Promise<ReplicationLink> {
    try {
      return new ReplicationLink(source, await connectSocket(source), silenceMsMax);
    } catch (error) {
      throw error instanceof ConnectionError ? new LinkBroken(error.message) : error;
    }
  }

  private constructor(source: Endpoint, socket: Socket, silenceMsMax: number) {
    this.#source = source;
    this.#socket = socket;
    this.#chunks = socket[Symbol.asyncIterator]();
    const tickMs = Math.min(1000, silenceMsMax / ticksPerTimeoutMin);
    this.#timer = setInterval(() => {
      this.#silentMs += tickMs;
      if (this.#silentMs > silenceMsMax) socket.destroy(new Error(`no data for ${silenceMsMax / 1000} s`));
      else if (this.#isStreaming) this.#acknowledge();
    }, tickMs);
  }

  /**
   * Logs in and asks for the stream after `from`, for a full synchronization, or for only an RDB.
   * @throws ReplicationRefused, LinkBroken, or TransferError if the login is rejected
   */
  async psync(from: ReplicationPosition | 'full' | 'rdb-only'): Promise<PsyncReply> {
    await this.#logIn();
    const capabilities = await this.#call(['REPLCONF', 'capa', 'eof', 'capa', 'psync2']);
    // Without REPLCONF ACK, the master would drop the link.
    if (capabilities !== '+OK' && from !== 'rdb-only') throw this.#refusal(capabilities);
    // Masters that lack these options reply with an error. Valkey chooses its RDB format by the version.
    await this.#call(['REPLCONF', 'version', '9.0.0']);
    if (from === 'rdb-only') await this.#call(['REPLCONF', 'rdb-only', '1']);

    const position = typeof from === 'string' ? ['?', '-1'] : [from.id, String(from.offset + 1)];
    const reply = await this.#call(['PSYNC', ...position]);
    const full = /^\+FULLRESYNC (\w{40}) (\d{1,15})$/.exec(reply);
    if (full !== null) return { isFull: true, id: full[1]!, offset: Number(full[2]) };
    const partial = /^\+CONTINUE(?: (\w{40}))?$/.exec(reply);
    if (partial === null || typeof from === 'string') throw this.#refusal(reply);
    return { isFull: false, id: partial[1] ?? from.id, offset: from.offset };
  }

  /** Waits for the start of the RDB: its size or, if the master streams it without a file, its end mark. */
  async awaitRdb(): Promise<void> {
    const line = await this.#readLine();
    if (/^\$\d{1,15}$/.test(line)) {
      this.#rdbEnd = Number(line.slice(1));
      return;
    }
    if (!line.startsWith('$EOF:') || line.length !== '$EOF:'.length + markBytes) {
      throw new LinkBroken(`expected an RDB, found ${JSON.stringify(line.slice(0, 200))}`);
    }
    this.#rdbEnd = Buffer.from(line.slice(-markBytes), 'latin1');
  }

  /** Receives the whole RDB, and ends the spool. */
  async receiveRdb(spool: Spool): Promise<void> {
    const end = this.#rdbEnd;
    if (typeof end === 'number') {
      for (let missing = end; missing > 0;) {
        if (this.#unread.length === 0) await this.#fill();
        const chunk = this.#take(missing);
        missing -= chunk.length;
        spool.write(chunk);
      }
    } else {
      while (!this.#unread.includes(end)) {
        // The bytes that stay may be the beginning of the mark.
        spool.write(this.#take(Math.max(0, this.#unread.length - markBytes)));
        await this.#fill();
      }
      spool.write(this.#take(this.#unread.indexOf(end)));
      this.#take(markBytes);
    }
    spool.end();
  }

  /** Passes on the command stream until the link breaks. Every byte of it counts towards the offset. */
  async receiveStream(onBytes: (chunk: Uint8Array) => void): Promise<never> {
    this.#isStreaming = true;
    // After an RDB with an EOF mark, the master starts the stream only on an acknowledgement.
    this.#acknowledge();
    for (;;) {
      if (this.#unread.length === 0) await this.#fill();
      onBytes(this.#take(this.#unread.length));
    }
  }

  close(): void {
    clearInterval(this.#timer);
    this.#socket.destroy();
  }

  async #logIn(): Promise<void> {
    const { user = '', password = '' } = this.#source;
    if (user === '' && password === '') return;
    const reply = await this.#call(user === '' ? ['AUTH', password] : ['AUTH', user, password]);
    if (reply === '+OK' || /without any password configured|no password is set/.test(reply)) return;
    // The rest of an error may repeat the password.
    throw this.#loginError(reply.slice(1).split(' ')[0]!);
  }

  #refusal(reply: string): ReplicationRefused {
    const reason = reply.replace(/^-/, '').trim().slice(0, 200);
    return new ReplicationRefused(`${addressOf(this.#source)} refuses replication (${reason}).`);
  }

  #loginError(code: string): TransferError {
    return new TransferError(
      `the source ${addressOf(this.#source)} rejected the login (${code}); check its user and password`,
    );
  }

  async #call(args: readonly string[]): Promise<string> {
    this.#send(args);
    const reply = await this.#readLine();
    if (notReady.test(reply)) throw new LinkBroken(reply.slice(1));
    if (reply.startsWith('-NOAUTH')) throw this.#loginError('NOAUTH');
    return reply;
  }

  #acknowledge(): void {
    if (!this.#socket.writableNeedDrain) this.#send(['REPLCONF', 'ACK', '0']);
  }

  #send(args: readonly string[]): void {
    this.#socket.write(encodeCommands([args]));
  }

  /** Reads a line, skipping the newlines that the master sends while it prepares an RDB. */
  async #readLine(): Promise<string> {
    for (;;) {
      const end = this.#unread.indexOf('\n');
      if (end >= 0) {
        const line = this.#take(end + 1).toString('latin1');
        if (end > 0) return line.replace(/\r?\n$/, '');
      } else if (this.#unread.length > lineBytesMax) {
        throw this.#refusal('its reply is not in the Redis protocol');
      } else {
        await this.#fill();
      }
    }
  }

  #take(count: number): Buffer {
    const taken = this.#unread.subarray(0, count);
    this.#unread = this.#unread.subarray(taken.length);
    return taken;
  }

  async #fill(): Promise<void> {
    const next = await this.#chunks.next().catch((error: Error) => {
      throw new LinkBroken(error.message);
    });
    if (next.done) throw new LinkBroken('the source closed the connection');
    this.#silentMs = 0;
    this.#unread = this.#unread.length === 0 ? next.value : Buffer.concat([this.#unread, next.value]);
  }
}

export function addressOf({ host, port }: Endpoint): string {
  return formatAddress(host, port);
}

/** Decides whether to connect again after a failure, and waits before the attempt. */
export class Reconnection {
  #hasConnected = false;
  #failures = 0;
  #failingSince = 0;

  /** Reports that the master accepted PSYNC. */
  reset(): void {
    this.#hasConnected = true;
    this.#failures = 0;
  }

  /** Rethrows any error but `LinkBroken`. Throws `TransferError` once it is time to give up. */
  async pauseAfter(error: unknown, source: Endpoint, signal?: AbortSignal): Promise<void> {
    if (!(error instanceof LinkBroken)) throw error;
    if (this.#failures++ === 0) this.#failingSince = performance.now();
    const isWorthWaiting = this.#hasConnected || notReady.test(`-${error.message}`);
    if (isWorthWaiting ? performance.now() - this.#failingSince > notReadyMsMax : this.#failures >= 3) {
      throw new TransferError(
        `cannot replicate from ${addressOf(source)} (${error.message}), so the import is incomplete; check the source, and import again`,
      );
    }
    await sleep(Math.min(1000, 25 * 2 ** this.#failures), undefined, { signal });
  }
}

/**
 * Fetches the RDB of a full synchronization, and then closes the link.
 * @throws ReplicationRefused or TransferError; the iteration throws TransferError if the link breaks
 */
export async function fetchRdb(source: Endpoint): Promise<AsyncIterable<Uint8Array>> {
  const reconnection = new Reconnection();
  for (;;) {
    let link: ReplicationLink | undefined;
    try {
      link = await ReplicationLink.open(source);
      await link.psync('rdb-only');
      await link.awaitRdb();
      return spooledRdb(link, source);
    } catch (error) {
      link?.close();
      if (error instanceof LinkBroken && masterless.test(error.message))
        throw new ReplicationRefused(`${addressOf(source)} refuses replication (${error.message}).`);
      await reconnection.pauseAfter(error, source);
    }
  }
}

function spooledRdb(link: ReplicationLink, source: Endpoint): AsyncIterable<Uint8Array> {
  const spool = new Spool();
  link
    .receiveRdb(spool)
    .catch((error: Error) => {
      const message = `the link to ${addressOf(source)} broke during the RDB transfer (${error.message}), so the import is incomplete; see the source's log, and import again`;
      spool.destroy(error instanceof LinkBroken ? new TransferError(message) : error);
    })
    .finally(() => link.close());
  return (async function* () {
    try {
      yield* spool.chunks();
    } finally {
      link.close();
    }
  })();
}
