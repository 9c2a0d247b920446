/** A real S3 server on loopback (SeaweedFS), behind a proxy that can inject faults. */

import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer, type IncomingMessage, request, type Server } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { freePortBase } from './ports.ts';
import { TestProcess } from './process.ts';
import { reference } from './tools.ts';
import { until } from './wait.ts';

export const BUCKET = 'backups';
/** The server takes `BUCKET.DOMAIN` for a bucket. The name does not resolve. */
export const DOMAIN = 's3.test';
const credentials = { accessKeyId: 'dure-test', secretAccessKey: 'dure-test-secret' };

/** `reject` answers 503, `reset` closes the connection, and `truncate` closes it within the response body. */
export type Fault = 'reject' | 'reset' | 'truncate';

/** Returns the status and code of the error with which another service would answer a request. 200 is an empty result. */
export type Refusal = (request: IncomingMessage) => readonly [number, string] | false;

export class S3Server {
  /** The address of the proxy. */
  readonly endpoint: string;
  /** A client that bypasses the proxy. */
  readonly client: S3;
  /** Chooses the fault for a request, given as `METHOD /path?query`. */
  fault: (request: string) => Fault | false = () => false;
  refusal: Refusal = () => false;
  readonly #directory: string;
  readonly #process: TestProcess;
  readonly #proxy: Server;

  private constructor(directory: string, port: number) {
    this.#directory = directory;
    const ports = ['s3', 'master', 'volume', 'filer'].flatMap((server, i) => [
      `-${server}.port=${port + i}`,
      `-${server}.port.grpc=${port + 1000 + i}`,
    ]);
    this.#process = new TestProcess(
      [
        ...[reference('weed'), `-logdir=${directory}`, 'server', `-dir=${directory}`, ...ports],
        ...['-ip=127.0.0.1', '-ip.bind=127.0.0.1', '-master.telemetry=false', '-master.peers=none'],
        ...['-master.volumeSizeLimitMB=256', '-volume.max=32', '-volume.minFreeSpace=0'],
        ...['-s3', '-s3.config=s3.json', '-s3.port.iceberg=0', `-s3.domainName=${DOMAIN}`],
        ...['-s3.localSocket=s3.sock', '-filer.localSocket=filer.sock'],
      ],
      { cwd: directory },
    );
    const endpoint = `http://127.0.0.1:${port}`;
    this.client = new S3({
      endpoint,
      region: 'us-east-1',
      forcePathStyle: true,
      credentials,
      defaultsMode: 'standard',
    });
    this.endpoint = `http://127.0.0.1:${port + 4}`;
    this.#proxy = this.#createProxy(port).listen(port + 4, '127.0.0.1');
  }

  static async start(): Promise<S3Server> {
    const directory = await mkdtemp(join(tmpdir(), 'dure-s3-'));
    const keys = [{ accessKey: credentials.accessKeyId, secretKey: credentials.secretAccessKey }];
    const identities = [{ name: 'test', credentials: keys, actions: ['Admin'] }];
    await writeFile(join(directory, 's3.json'), JSON.stringify({ identities }));
    const server = new S3Server(directory, await freePortBase(5));
    try {
      await server.#process.waitForOutput(/Start Seaweed S3 API Server/);
      for (const step of [
        () => server.client.createBucket({ Bucket: BUCKET }),
        () => server.client.putObject({ Bucket: BUCKET, Key: 'ready', Body: Buffer.alloc(4096) }),
      ])
        await until(
          () => step().then(Boolean, () => false),
          () => `S3 to be ready:\n${server.#process.stderr}`,
        );
    } catch (error) {
      await server.end();
      throw error;
    }
    return server;
  }

  /** Variables that make the SDK use this server, and look nowhere else for credentials or a region. */
  get env(): Record<string, string> {
    return {
      AWS_ENDPOINT_URL: this.endpoint,
      AWS_ENDPOINT_URL_S3: '',
      AWS_ACCESS_KEY_ID: credentials.accessKeyId,
      AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey,
      AWS_SESSION_TOKEN: '',
      AWS_PROFILE: '',
      AWS_CONFIG_FILE: join(this.#directory, 'none'),
      AWS_SHARED_CREDENTIALS_FILE: join(this.#directory, 'none'),
      AWS_EC2_METADATA_DISABLED: 'true',
      AWS_MAX_ATTEMPTS: '3',
    };
  }

  async end(): Promise<void> {
    this.client.destroy();
    this.#proxy.close().closeAllConnections();
    await this.#process.end('SIGKILL');
    await rm(this.#directory, { recursive: true, force: true });
  }

  #createProxy(port: number): Server {
    return createServer((incoming, outgoing) => {
      const { method, url: path, headers } = incoming;
      const refusal = this.refusal(incoming);
      if (refusal) {
        const body =
          refusal[0] === 200
            ? '<Result></Result>'
            : `<Error><Code>${refusal[1]}</Code><Message>Refused</Message></Error>`;
        return void incoming.resume().on('end', () => outgoing.writeHead(refusal[0]).end(body));
      }
      const fault = this.fault(`${method} ${path}`);
      if (fault === 'reset') return void outgoing.destroy();
      if (fault === 'reject') return void incoming.resume().on('end', () => outgoing.writeHead(503).end());
      const forward = async (response: IncomingMessage): Promise<void> => {
        outgoing.writeHead(response.statusCode!, response.headers);
        if (fault !== 'truncate') return void response.pipe(outgoing);
        const [chunk] = (await once(response, 'data')) as [Buffer];
        outgoing.write(chunk.subarray(0, chunk.length >> 1), () => outgoing.destroy());
      };
      const upstream = request({ host: '127.0.0.1', port, method, path, headers, agent: false }, forward);
      incoming.pipe(upstream.on('error', () => outgoing.destroy()));
    });
  }
}
