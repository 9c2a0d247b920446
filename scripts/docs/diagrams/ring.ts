/** The diagram of the ring: a key's way to its replicas, and the tables that Dure computes before and after a join. */

import { place } from '../../../src/ring/placement.ts';
import { SLOT_COUNT, slotOf } from '../../../src/ring/slots.ts';
import { PARTITION_COUNT_DEFAULT, type Table } from '../../../src/ring/table.ts';
import { Drawing, type Language, onCircle, type Point } from './drawing.ts';

const key = 'user:7';
/** Fewer than in a real cluster, so that each is visible. */
const partitionCount = 32;
const colors: Readonly<Record<string, string>> = {
  n1: '#4e9be6',
  n2: '#3fb68b',
  n3: '#a07be0',
  n4: '#d9b23a',
  n5: '#f0563f',
};
const outerRadius = 140;
const trackWidth = 22;

type Lists = readonly (readonly string[])[];

function listsOf(table: Table): Lists {
  return Array.from({ length: partitionCount }, (_, partition) => table.preferenceListOfPartition(partition));
}

/** Orders `next` so that the replicas that stay keep their tracks. */
function aligned(previous: readonly string[], next: readonly string[]): string[] {
  const added = next.filter((id) => !previous.includes(id));
  return previous.map((id) => (next.includes(id) ? id : added.shift()!));
}

/** Draws a sector for each partition, and a track for each replica. Replicas that are also in `previous` are faded. */
function drawTable(drawing: Drawing, center: Point, lists: Lists, previous: Lists = []): void {
  for (const [partition, list] of lists.entries()) {
    const from = partition / partitionCount;
    const to = (partition + 1) / partitionCount;
    for (const [track, id] of list.entries()) {
      const outer = outerRadius - track * trackWidth;
      const inner = outer - trackWidth;
      const outline =
        `M${onCircle(center, outer, from)}A${outer},${outer} 0 0 1 ${onCircle(center, outer, to)}` +
        `L${onCircle(center, inner, to)}A${inner},${inner} 0 0 0 ${onCircle(center, inner, from)}z`;
      const classes = previous[partition]?.includes(id) ? 'cell faded' : 'cell';
      drawing.add(`<path d="${outline}" fill="${colors[id]}" class="${classes}"/>`);
    }
  }
}

function drawLookup(drawing: Drawing): void {
  const slot = slotOf(key);
  const partition = Math.floor((slot * PARTITION_COUNT_DEFAULT) / SLOT_COUNT);
  drawing.box([12, 12, 150, 56], key, ['a key', '키']);
  drawing.box([254, 12, 150, 56], [`slot ${slot}`, `슬롯 ${slot}`], ['of 16,384', '16,384개 중']);
  drawing.box(
    [496, 12, 150, 56],
    [`partition ${partition}`, `파티션 ${partition}`],
    ['of 1,024', '1,024개 중'],
  );
  drawing.box(
    [738, 12, 150, 56],
    ['3 replicas', '복제본 3개'],
    ['on distinct machines', '서로 다른 장비에'],
    'box active',
  );
  for (const [at, step] of (['CRC16', '÷ 16', ['table', '배치 표']] as const).entries()) {
    drawing.arrow([166 + at * 242, 44], [250 + at * 242, 44]);
    drawing.label([208 + at * 242, 29], step);
  }
}

export function drawRing(language: Language): Drawing {
  const members = Object.keys(colors).map((id) => ({ id, weight: 1, zone: 'default' }));
  const table = place(undefined, members.slice(0, -1), { partitionCount });
  const before = listsOf(table);
  const after = listsOf(place(table, members)).map((list, partition) => aligned(before[partition]!, list));
  const moved = after.flatMap((list, partition) =>
    list.filter((id) => !before[partition]!.includes(id)),
  ).length;
  const all = after.flat().length;

  const drawing = new Drawing(language, 430, ['The hash ring', '해시 링']);
  drawLookup(drawing);
  drawTable(drawing, [210, 240], before);
  drawing.label([210, 230], ['Four nodes', '노드 네 개'], 'name');
  drawing.label([210, 250], [`${all} replicas`, `복제본 ${all}개`]);
  drawTable(drawing, [690, 240], after, before);
  drawing.label([690, 230], ['Five nodes', '노드 다섯 개'], 'name');
  drawing.label([690, 250], [`${moved} have moved`, `${moved}개만 이동`]);
  drawing.arrow([375, 240], [525, 240]);
  drawing.label([450, 222], ['n5 joins', 'n5 합류'], 'name');
  for (const [at, [id, color]] of Object.entries(colors).entries()) {
    drawing.add(`<rect x="${376 + at * 32}" y="264" width="20" height="20" rx="4" fill="${color}"/>`);
    drawing.label([386 + at * 32, 296], id);
  }
  drawing.label(
    [450, 406],
    [
      `Each sector is one of ${partitionCount} partitions in this example, and its three cells are its replicas. Faded ones have not moved.`,
      `부채꼴 하나가 파티션(이 예에서는 ${partitionCount}개)이고, 그 안의 세 칸이 복제본입니다. 흐린 칸은 이동하지 않았습니다.`,
    ],
  );
  return drawing;
}
