/** The tour of the write path and the read path: one key in the storage engine of the node that served the page. */

import { formatBytes, formatCount } from '../src/base/format.ts';
import type { TraceResponse } from '../src/http/page/inspection.ts';
import type { Translated } from './messages.ts';
import type { TourCluster } from './tour-cluster.ts';
import { type Action, at, type Cell, note, type Table, type Tour } from './tour-steps.ts';

type Lookup = TraceResponse['lookups'][number];

const policy = 'PC/EC';
/** They sort after `book`, so that the key range of its SSTable does not rule them out. */
const missingNames = Array.from({ length: 200 }, (_, index) => `missing${index + 1}`);

const results: Readonly<Record<Lookup[number]['result'], Translated>> = {
  found: ['found', '찾음'],
  absent: ['not there', '없음'],
  filtered: ['skipped: the Bloom filter rules it out', '건너뜀: 블룸 필터가 없다고 답함'],
};

function trace(cluster: TourCluster, names: readonly string[]): Promise<TraceResponse> {
  return cluster.inspect<TraceResponse>({ action: 'trace', keys: names.map((name) => cluster.keyOf(name)) });
}

/** Waits until a lookup of the tour's key ends in this place. */
function whenIn(cluster: TourCluster, place: Lookup[number]['place']): Promise<TraceResponse> {
  return cluster.until(async () => {
    const traced = await trace(cluster, ['book']);
    const last = traced.lookups[0]!.at(-1);
    return last?.result === 'found' && last.place === place ? traced : undefined;
  });
}

function layoutTable(before: TraceResponse, after: TraceResponse): Table {
  const row = (label: Cell, { wal, memtableRows, sstables }: TraceResponse): Cell[] => [
    label,
    `${wal.file}, ${formatBytes(wal.bytes)}`,
    formatCount(wal.commit),
    formatCount(memtableRows),
    formatCount(sstables),
  ];
  return {
    head: [
      '',
      ['Commit log', '커밋 로그'],
      ['Last commit', '마지막 커밋'],
      ['Rows in the memtable', '멤테이블의 행'],
      ['SSTables', 'SSTable 수'],
    ],
    rows: [row(['Before', '전'], before), row(['After', '후'], after)],
  };
}

function lookupTable(key: string, lookup: Lookup): Table {
  return {
    head: [
      [`Lookup of ${key}`, `${key} 조회`],
      ['Result', '결과'],
      ['Disk reads', '디스크 읽기'],
    ],
    rows: lookup.map(({ place, file, result, fileReads }) => [
      place === 'memtable' ? [`memtable of ${file}`, `${file}의 멤테이블`] : `SSTable ${file}`,
      results[result],
      String(fileReads),
    ]),
  };
}

const write: Action = async (cluster) => {
  const before = await trace(cluster, []);
  const line = await cluster.run(cluster.nodeIds[0]!, policy, 'SET book dynamo', 'ok');
  return [line, layoutTable(before, await whenIn(cluster, 'memtable'))];
};

const showLookup: Action = async (cluster) => [
  lookupTable(cluster.keyOf('book'), (await trace(cluster, ['book'])).lookups[0]!),
];

const flush: Action = async (cluster) => {
  const before = await trace(cluster, []);
  await cluster.inspect({ action: 'flush' });
  return [layoutTable(before, await whenIn(cluster, 'sstable'))];
};

const lookUpMissing: Action = async (cluster) => {
  const { lookups } = await trace(cluster, missingNames);
  const visits = lookups.flat().filter(({ place }) => place === 'sstable');
  const spared = visits.filter(({ result }) => result === 'filtered').length;
  const example = Math.max(
    0,
    lookups.findIndex((lookup) => lookup.at(-1)?.result === 'filtered'),
  );
  const name = missingNames[example]!;
  return [
    lookupTable(cluster.keyOf(name), lookups[example]!),
    await cluster.run(cluster.nodeIds[0]!, policy, `GET ${name}`, 'ok'),
    note(
      `For ${lookups.length} missing keys, Bloom filters spared ${spared} of ${visits.length} searches of an SSTable. False positives: ${visits.length - spared}.`,
      `없는 키 ${lookups.length}개를 찾는 동안 블룸 필터가 SSTable 검색 ${visits.length}번 중 ${spared}번을 아꼈습니다. 거짓 양성은 ${visits.length - spared}번입니다.`,
    ),
  ];
};

export const STORAGE_TOUR: Tour = {
  id: 'write-and-read-path',
  name: ['Write path and read path', '쓰기 경로와 읽기 경로'],
  manual: 'docs/internals/storage-engine.md',
  steps: [
    {
      description: [
        "Write a key. Each replica appends it to its commit log (the write-ahead log) on disk, and inserts it into its memtable in memory. This is the storage of {0}, which also holds the replicated log and the node's own records.",
        '키를 씁니다. 각 복제본은 디스크의 커밋 로그(WAL)에 덧붙이고, 메모리의 멤테이블에 넣습니다. 아래는 {0} 노드의 저장소이며, 복제 로그와 노드 자신의 기록도 여기에 들어갑니다.',
      ],
      actions: [write],
    },
    {
      description: [
        'Read it. A lookup starts in memory, and finds the key there.',
        '키를 읽습니다. 조회는 메모리에서 시작하고, 거기서 키를 찾습니다.',
      ],
      actions: [showLookup, at(0, policy, 'GET book', 'ok')],
    },
    {
      description: [
        'A full memtable is flushed to an SSTable: an immutable, sorted file with an index and a Bloom filter. Make {0} flush now. It starts a new commit log and a new memtable.',
        '멤테이블이 가득 차면 SSTable로 플러시합니다. SSTable은 인덱스와 블룸 필터가 딸린, 정렬된 불변 파일입니다. {0} 노드가 지금 플러시하게 합니다. 커밋 로그와 멤테이블은 새로 시작합니다.',
      ],
      actions: [flush],
    },
    {
      description: [
        'Read it again. The memtable no longer has the key. The Bloom filter of the SSTable says that the key may be there, and the index names the one block to read.',
        '다시 읽습니다. 이제 멤테이블에는 키가 없습니다. SSTable의 블룸 필터가 있을 수 있다고 답하고, 인덱스가 읽을 블록 하나를 알려 줍니다.',
      ],
      actions: [showLookup, at(0, policy, 'GET book', 'ok')],
    },
    {
      description: [
        'Look up keys that were never written. The Bloom filter is in memory, and rules out almost all of them without a disk read.',
        '쓴 적 없는 키들을 찾습니다. 메모리에 있는 블룸 필터가 디스크를 읽지 않고도 거의 모두 없다고 답합니다.',
      ],
      actions: [lookUpMissing],
    },
  ],
};
