/**
 * The code of docs/coding/typescript-client.md runs as one program and prints what the page says, and the page names
 * every option.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { TestCluster } from '../support/cluster.ts';
import {
  checkNamed,
  checkPrinted,
  checkTyped,
  namesIn,
  PROPERTY,
  programOf,
  textOf,
} from '../support/guide.ts';

const title = 'docs/coding/typescript-client.md';
const guide = textOf(title);
const client = { name: 'dure/client', entry: 'client/index.ts' };

describe('the client guide', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-guide-'));
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({ hasLongTimeouts: true });
  });

  after(async () => {
    await cluster.close();
    rmSync(directory, { recursive: true, force: true });
  });

  it('has samples that print what they document', async () => {
    const program = programOf(guide, 11).replace(
      /127\.0\.0\.1:637(\d)/g,
      (_, node: string) => `127.0.0.1:${cluster.respPort(Number(node) - 1)}`,
    );
    await checkPrinted(directory, program, { ...client, linesMin: 11 });
  });

  it('has samples that type-check', () => checkTyped(directory, programOf(guide, 11), client));

  it('names every option, event, metric and error code', () => {
    for (const name of [
      ...namesIn('client/options.ts', /interface ConnectOptions<T> \{(.*?)^\}/ms, PROPERTY),
      ...namesIn('client/near-cache.ts', /interface NearCacheOptions \{(.*?)^\}/ms, PROPERTY),
      ...namesIn('client/backoff.ts', /interface RetryBudgetOptions \{(.*?)^\}/ms, PROPERTY),
      ...namesIn('client/events.ts', /interface ClientEvents \{(.*?)^\}/ms, PROPERTY),
      ...namesIn('client/metrics.ts', /interface ClientMetrics \{(.*?)^\}/ms, PROPERTY),
      ...namesIn('client/metrics.ts', /interface LatencySummary \{(.*?)^\}/ms, PROPERTY),
      ...namesIn('client/errors.ts', /type ClientErrorCode =(.*?);/ms, /\| '([\w-]+)'/g),
    ]) {
      checkNamed(guide, name, title);
    }
  });
});
