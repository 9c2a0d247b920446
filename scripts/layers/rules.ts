/**
 * What may import what, as data (drawn in ARCHITECTURE.md). Whoever adds a folder under `src/`, or a room under
 * `src/node/`, adds its line here.
 */

/** Layer of each folder under `src/`: a file imports only strictly lower layers or its own folder. */
export const LAYERS: ReadonlyMap<string, number> = new Map([
  ['base', 0],
  ['ports', 1],
  ['causality', 1],
  ['ring', 1],
  ['paxos', 1],
  ['merkle', 1],
  ['resp', 1],
  ['rows', 2],
  ['topology', 2],
  ['membership', 2],
  ['engine', 2],
  ['wire', 2],
  ['users', 2],
  ['replica', 3],
  ['coordinator', 3],
  ['node', 4],
  ['commands', 5],
  ['autoscale', 5],
  ['server', 6],
  ['http', 6],
  ['adapters', 6],
  ['main', 7],
]);

/** Rooms of a folder, in order: a file in one imports only its own room and those before it. */
export const ROOMS: ReadonlyMap<string, readonly string[]> = new Map([
  [
    'node',
    [
      'api',
      'peers',
      'shared',
      'collections',
      'consensus',
      'requests',
      'handoff',
      'recovery',
      'clocks',
      'tombstones',
      'policies',
      'pubsub',
      'events',
      'scripts',
      'tracking',
      'repair',
      'topology',
      'rebalancing',
      'status',
    ],
  ],
]);

/** Layers up to this one are pure and synchronous. */
export const LAYER_PURE_MAX = 5;

/** The layer that alone reads the command line and the environment. */
export const LAYER_MAIN = 7;

/** Folders beside `src/`: the highest layer of `src/` they see, and which of each other. */
export interface OutsideFolder {
  readonly layerMax: number;
  readonly folders: readonly string[];
  /** Of these layers only these files and folders (`src/base/`); all of them when left out. */
  readonly sources?: readonly string[];
  /** Below it: what is run and not copied, whose imports are its own affair. */
  readonly laboratories?: readonly string[];
  /** Modules of Node.js and packages it may import, and the file or folder (`page/`) that may; any when left out. */
  readonly modules?: ReadonlyMap<string, string>;
}

/**
 * The client shares bytes, the protocol codec and the slots with a node, never the node itself; it is small,
 * has no dependencies, and one file of it knows TCP.
 */
export const OUTSIDE_FOLDERS: ReadonlyMap<string, OutsideFolder> = new Map([
  [
    'client',
    {
      layerMax: 1,
      folders: [],
      sources: ['src/base/', 'src/resp/', 'src/ring/databases.ts', 'src/ring/slots.ts'],
      modules: new Map([
        ['node:net', 'client/socket.ts'],
        ['node:tls', 'client/socket.ts'],
      ]),
    },
  ],
  // The page runs in browsers. Of the node it shares what src/http/page/files.ts serves; of the rest it knows types only.
  [
    'page',
    {
      layerMax: LAYER_MAIN,
      folders: [],
      sources: [
        'src/base/',
        'src/ring/slots.ts',
        'src/http/api/activity.ts',
        'src/http/api/topology-json.ts',
        'src/http/api/topology-plan.ts',
        'src/http/api/policies.ts',
        'src/http/repair.ts',
        'src/main/process/cluster-overview.ts',
      ],
      modules: new Map([
        ['preact', 'page/'],
        ['preact/hooks', 'page/'],
        ['htm/preact', 'page/'],
        ['uplot', 'page/chart.ts'],
      ]),
    },
  ],
  // An embedded node is a composition root like src/main, and speaks to programs as the client does.
  ['embed', { layerMax: LAYER_MAIN, folders: ['client'] }],
  // Examples use the package as it is exported, and nothing behind that: what a reader copies must run there too.
  [
    'examples',
    {
      layerMax: LAYER_MAIN,
      folders: ['client', 'embed'],
      sources: [],
      laboratories: ['examples/consistency/'],
    },
  ],
]);

/** npm packages that layers 0 to 5 may import: those that do no IO and read no clock. None so far. */
export const PURE_PACKAGES: ReadonlySet<string> = new Set<string>();

/** Names that bring in time, randomness, timers, environment or IO, and what to use instead. */
export const AMBIENT: ReadonlyMap<string, string> = new Map([
  ...each('Date performance Temporal', 'take `now` as an argument, or the Clock port'),
  ...each('crypto', 'use the Random port'),
  ...each(
    'setTimeout setInterval setImmediate clearTimeout clearInterval clearImmediate queueMicrotask MessageChannel AbortSignal',
    'let the driver call `tick`, or use the Turn port',
  ),
  ...each('WeakRef FinalizationRegistry', 'do not depend on when garbage is collected'),
  ...each('process navigator __dirname __filename', 'take it as an option from src/main'),
  ...each('Buffer', 'use Uint8Array and src/base/bytes.ts'),
  ...each('console', 'use the Log port'),
  ...each(
    'fetch XMLHttpRequest WebSocket EventSource BroadcastChannel Worker localStorage sessionStorage indexedDB',
    'move it to src/adapters behind a port',
  ),
  ...each('globalThis global require eval', 'name what you need and import it'),
  ...each('Intl', 'compare and format without a locale'),
]);

/** Members that read the machine's locale: two nodes would differ. */
export const AMBIENT_MEMBERS: ReadonlySet<string> = new Set([
  'localeCompare',
  'toLocaleString',
  'toLocaleDateString',
  'toLocaleTimeString',
  'toLocaleUpperCase',
  'toLocaleLowerCase',
]);

/** Words of asynchronous code. */
export const ASYNCHRONOUS: ReadonlySet<string> = new Set([
  'async',
  'await',
  'Promise',
  'PromiseLike',
  'AsyncIterable',
  'AsyncIterator',
  'AsyncIterableIterator',
  'AsyncGenerator',
  'AsyncDisposable',
]);

/** Lengths in lines: above these a warning. */
export interface LengthLimits {
  readonly fileLines: number;
  readonly functionLines: number;
}

export const LENGTH_LIMITS_DEFAULT: LengthLimits = { fileLines: 500, functionLines: 70 };

function each(names: string, advice: string): [string, string][] {
  return names.split(' ').map((name) => [name, advice]);
}
