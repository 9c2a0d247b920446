/** The CPU time of changing and reading one field of a JSON document, beside SET and GET of the same text, on Dure and Kvrocks. */

import { join } from 'node:path';
import type { Recipe } from '../load/job.ts';
import { LoadGenerator } from '../load/load-generator.ts';
import { positive, readFlags, whole } from '../support/flags.ts';
import { count, table } from '../support/format.ts';
import { publish } from '../support/publish.ts';
import { scratchDirectory } from '../support/scratch.ts';
import { median } from '../support/statistics.ts';
import { startDure } from '../systems/dure.ts';
import { startKvrocks } from '../systems/kvrocks.ts';
import type { System, SystemStart } from '../systems/system.ts';
import { cpuMsOf } from '../systems/usage.ts';

const usage = `npm run bench -- json [options]     kvrocks must be on the PATH
  --warm-up 3         seconds for each row on Dure, while V8 compiles
  --seconds 1         of each round
  --rounds 3
  --built             run dist/ (npm run build) instead of the sources
  --profile           record CPU profiles of the nodes
  --publish           write the table into docs/reference/benchmarks.md`;

const flags = readFlags(usage, {
  'warm-up': { type: 'string', default: '3' },
  seconds: { type: 'string', default: '1' },
  rounds: { type: 'string', default: '3' },
  built: { type: 'boolean', default: false },
  profile: { type: 'boolean', default: false },
  publish: { type: 'boolean', default: false },
});

interface Size {
  readonly name: string;
  readonly bytes: number;
  readonly keys: number;
  readonly connections: number;
}

const sizes: readonly Size[] = [
  { name: '5 KB', bytes: 5000, keys: 1000, connections: 64 },
  { name: '1 MB', bytes: 1_000_000, keys: 8, connections: 4 },
];

/** A product, whose price lies between two lists of variants. */
function documentOf(bytes: number): string {
  const variantOf = (at: number): object => ({
    sku: `SKU-${100_000 + at}`,
    barcode: 8_801_234_000_000 + at,
    title: `A cotton shirt in size ${at % 7}`,
    weight: 0.25,
    tags: ['summer', 'sale'],
  });
  const length = Math.round(bytes / 2 / JSON.stringify(variantOf(0)).length);
  const variants = Array.from({ length }, (_, at) => variantOf(at));
  return JSON.stringify({ variants, price: 1, related: variants });
}

interface Row {
  readonly name: string;
  readonly recipe: Recipe;
  /** The index of the row that it is compared with. */
  readonly baseline?: number;
}

/** The first two rows also create the keys. */
function rowsOf({ bytes }: Size): readonly Row[] {
  const [text, string, json] = [documentOf(bytes), `s${bytes}:<key>`, `j${bytes}:<key>`];
  const write = (...command: string[]): Recipe => ({ commands: [command], isWrite: true });
  const read = (...command: string[]): Recipe => ({ commands: [command], isWrite: false });
  return [
    { name: '`SET`', recipe: write('SET', string, text) },
    { name: '`JSON.SET` of the document', recipe: write('JSON.SET', json, '$', text), baseline: 0 },
    { name: '`JSON.SET` of a field', recipe: write('JSON.SET', json, '$.price', '1<random>'), baseline: 0 },
    { name: '`GET`', recipe: read('GET', string) },
    { name: '`JSON.GET` of a field', recipe: read('JSON.GET', json, '$.price'), baseline: 3 },
  ];
}

const directory = scratchDirectory(flags.profile);
const startIn = (folder: string): SystemStart => ({
  directory: join(directory, folder),
  durability: 'always',
  isBuilt: flags.built,
  isProfiled: flags.profile,
});
const systems = [await startDure(startIn('dure')), await startKvrocks(startIn('kvrocks'))];
const generator = new LoadGenerator();
let seed = 0;

/** Returns the servers' CPU time for each request, in microseconds. @param measureMs 0 to use each key once */
async function measure(
  system: System,
  { keys, connections }: Size,
  row: Row,
  measureMs: number,
): Promise<number> {
  const { targets, waitReplicas, processes } = system;
  const cpuMsBefore = cpuMsOf(processes);
  const { operations, errors, firstError } = await generator.perform({
    ...{ protocol: 'resp', targets, isRouted: false, waitReplicas, operation: row.recipe, pipeline: 1, keys },
    ...{
      connections,
      isOnce: measureMs === 0,
      isDrained: true,
      valueBytes: 0,
      warmUpMs: 0,
      measureMs,
      seed: ++seed,
    },
  });
  if (errors > 0) throw new Error(`${system.label}: ${errors} requests failed, the first with ${firstError}`);
  return ((cpuMsOf(processes) - cpuMsBefore) * 1000) / operations;
}

const lines: string[][] = [];
for (const size of sizes) {
  const rows = rowsOf(size);
  for (const system of systems) for (const row of rows.slice(0, 2)) await measure(system, size, row, 0);
  for (const row of rows) await measure(systems[0]!, size, row, positive(flags, 'warm-up') * 1000);
  const runs = rows.map(() => systems.map((): number[] => []));
  for (let round = 0; round < whole(flags, 'rounds'); round++) {
    console.log(`${size.name}: round ${round + 1} of ${flags.rounds}`);
    for (const [column, system] of systems.entries())
      for (const [at, row] of rows.entries())
        runs[at]![column]!.push(await measure(system, size, row, positive(flags, 'seconds') * 1000));
  }
  const medians = runs.map((own) => own.map(median));
  for (const [at, { name, baseline }] of rows.entries()) {
    const [dure, kvrocks] = medians[at] as [number, number];
    const ratio = baseline === undefined ? '' : (dure / medians[baseline]![0]!).toFixed(2);
    lines.push([size.name, name, count(dure), ratio, count(kvrocks)]);
  }
}
const results = table(['Document', 'Request', 'Dure, µs', '÷ SET or GET', 'Kvrocks, µs'], lines, 2);
console.log(results);
if (flags.publish) publish('json', results);
