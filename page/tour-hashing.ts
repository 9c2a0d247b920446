/**
 * The tour of consistent hashing. A node joins, changes its weight and leaves, and the tour compares the cluster's
 * partition tables before and after. Placement modulo the number of nodes is computed from the same hashes.
 */

import type { TopologyResponse } from '../src/http/api/topology-json.ts';
import type { TopologyPlan } from '../src/http/api/topology-plan.ts';
import { SLOT_COUNT } from '../src/ring/slots.ts';
import { send } from './change-preview.ts';
import type { Translated } from './messages.ts';
import { locateKey } from './ring.ts';
import { type Action, type Cell, NODE, note, type Table, type Tour } from './tour-steps.ts';

/** Returns the replicas of the keys with a hash, first choice first. */
type Placement = (hash: number) => readonly string[];

const sampleKeys = Array.from({ length: 8 }, (_, index) => `key${index}`);
const ringName: Translated = ['Consistent hashing', '안정 해시'];
const lowerWeight = 0.5;

/** The node that the running tour has added. */
let added = '';

function ringOf({ lists, partitions }: TopologyResponse): Placement {
  const { ids, read } = lists!;
  return (hash) => read[Math.floor(hash / (SLOT_COUNT / partitions))]!.map((index) => ids[index]!);
}

/** The first replica is node `hash mod n`, and the others follow it. */
function moduloOf({ lists, replicas }: TopologyResponse, joining: readonly string[] = []): Placement {
  const ids = [...lists!.ids.toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true })), ...joining];
  const length = Math.min(replicas, ids.length);
  return (hash) => Array.from({ length }, (_, rank) => ids[(hash + rank) % ids.length]!);
}

function percent(share: number): string {
  return `${Math.round(share * 100)} %`;
}

function change(before: string, after: string): string {
  return before === after ? before : `${before} → ${after}`;
}

/** Returns the share of all hashes whose first node differs, and the share of all replicas that must be copied. */
function movement(before: Placement, after: Placement): readonly string[] {
  let firstsMoved = 0;
  let copied = 0;
  for (let hash = 0; hash < SLOT_COUNT; hash++) {
    const old = before(hash);
    const next = after(hash);
    if (old[0] !== next[0]) firstsMoved++;
    copied += next.filter((id) => !old.includes(id)).length / next.length;
  }
  return [percent(firstsMoved / SLOT_COUNT), percent(copied / SLOT_COUNT)];
}

function movementTable(before: TopologyResponse, after: TopologyResponse): Table {
  const rows: Cell[][] = [[ringName, ...movement(ringOf(before), ringOf(after))]];
  if (before.members.length !== after.members.length) {
    const name = `hash mod ${before.members.length} → ${after.members.length}`;
    rows.push([name, ...movement(moduloOf(before), moduloOf(after))]);
  }
  return {
    head: [
      ['Of all keys', '전체 키 중'],
      ['First node changed', '첫 노드가 바뀐 키'],
      ['Replicas copied', '복사한 복제본'],
    ],
    rows,
  };
}

function keysTable(before: TopologyResponse, after: TopologyResponse): Table {
  const moduloName = `hash mod ${change(String(before.members.length), String(after.members.length))}`;
  return {
    head: [['Key', '키'], ['Hash', '해시'], ['Partition', '파티션'], ringName, moduloName],
    rows: sampleKeys.map((key) => {
      const { slot, partition } = locateKey(key, after);
      const firsts = [ringOf, moduloOf].map((of) => change(of(before)(slot)[0]!, of(after)(slot)[0]!));
      return [key, String(slot), String(partition), ...firsts];
    }),
  };
}

function sharesTable(before: TopologyResponse, after: TopologyResponse): Table {
  const cellsOf = ({ members, partitions }: TopologyResponse, id: string): readonly string[] => {
    const { weight = 0, primaries = 0, replicas = 0 } = members.find((each) => each.id === id) ?? {};
    return [String(weight), percent(primaries / partitions), percent(replicas / partitions)];
  };
  const ids = new Set([...before.members, ...after.members].map(({ id }) => id));
  return {
    head: [
      NODE,
      ['Weight', '가중치'],
      [`Of ${after.partitions} partitions: first node`, `파티션 ${after.partitions}개 중: 첫 노드`],
      ['Has a replica', '복제본 보유'],
    ],
    rows: [...ids].map((id) => {
      const next = cellsOf(after, id);
      return [id, ...cellsOf(before, id).map((cell, index) => change(cell, next[index]!))];
    }),
  };
}

const showPlacement: Action = async (cluster) => {
  added = '';
  const topology = await cluster.topology();
  return [keysTable(topology, topology), sharesTable(topology, topology)];
};

const join: Action = async (cluster) => {
  const before = await cluster.topology();
  added = await cluster.addNode();
  const after = await cluster.topology();
  return [
    note(`${added} has joined.`, `${added} 노드가 참가했습니다.`),
    keysTable(before, after),
    movementTable(before, after),
  ];
};

/**
 * Asks the cluster to plan one more join, which changes nothing. The first join of three nodes says little about copies:
 * they held all keys, so under any placement only the new node receives some.
 */
const planNextJoin: Action = async (cluster) => {
  const topology = await cluster.topology();
  const { members, partitions, replicas } = topology;
  const { host, zone, site } = members.find(({ id }) => id === added)!;
  const unused = (port: 'respPort' | 'peerPort' | 'httpPort'): number =>
    Math.max(...members.map((member) => member[port] ?? 0)) + 1;
  const body = {
    id: 'next',
    host,
    zone,
    site,
    respPort: unused('respPort'),
    peerPort: unused('peerPort'),
    httpPort: unused('httpPort'),
  };
  const plan = (await (
    await send({ path: 'v1/nodes?plan=true', method: 'POST', body })
  ).json()) as TopologyPlan;
  const ring = percent(plan.copies / (partitions * replicas));
  const [, modulo] = movement(moduloOf(topology), moduloOf(topology, [body.id]));
  const count = members.length + 1;
  return [
    note(
      `The gap in copies grows with the cluster. A dry run for ${count} nodes copies ${ring} of the replicas; modulo would copy ${modulo}.`,
      `복사량의 차이는 클러스터가 클수록 벌어집니다. 노드 ${count}개로 늘리는 계획은 복제본의 ${ring}를 복사하고, 나머지 연산이라면 ${modulo}를 복사합니다.`,
    ),
  ];
};

const reweigh: Action = async (cluster) => {
  const before = await cluster.topology();
  await cluster.setWeight(added, lowerWeight);
  const after = await cluster.topology();
  return [sharesTable(before, after), movementTable(before, after)];
};

const leave: Action = async (cluster) => {
  const before = await cluster.topology();
  await cluster.removeAddedNodes();
  const after = await cluster.topology();
  return [sharesTable(before, after), movementTable(before, after)];
};

export const HASHING_TOUR: Tour = {
  id: 'consistent-hashing',
  name: ['Consistent hashing and virtual nodes', '안정 해시와 가상 노드'],
  manual: 'docs/internals/ring.md',
  steps: [
    {
      description: [
        "A key's hash is its position on the ring. The ring is cut into equal partitions, and each has a preference list of nodes. See the first node of eight keys, and the node that hashing modulo the number of nodes would choose.",
        '키의 해시는 링 위의 위치입니다. 링은 같은 크기의 파티션으로 나뉘고, 파티션마다 노드의 선호 목록이 있습니다. 키 여덟 개의 첫 노드와, 해시를 노드 수로 나눈 나머지로 골랐을 때의 노드를 봅니다.',
      ],
      actions: [showPlacement],
    },
    {
      description: [
        'Add a node; that takes a moment. It takes over some partitions, and most keys keep their first node. Modulo the number of nodes, most keys would change it.',
        '노드를 추가합니다. 시간이 조금 걸립니다. 새 노드가 파티션 일부를 넘겨받고, 대부분의 키는 첫 노드가 그대로입니다. 나머지 연산으로 골랐다면 대부분의 키가 옮겨 갑니다.',
      ],
      actions: [join, planNextJoin],
    },
    {
      description: [
        'Partitions do the work of virtual nodes: a node gets them in proportion to its weight, within a few percent, but never two replicas of one. Halve the weight of the new node, as for a smaller machine.',
        '파티션이 가상 노드의 역할을 합니다. 노드는 몇 퍼센트 오차 안에서 가중치에 비례해 파티션을 맡되, 한 파티션의 복제본을 둘 갖지는 않습니다. 더 작은 서버인 것처럼 새 노드의 가중치를 절반으로 줄입니다.',
      ],
      actions: [reweigh],
    },
    {
      description: [
        'Decommission the new node. It hands its partitions to the others, and exits.',
        '새 노드를 내보냅니다. 맡았던 파티션을 다른 노드에 넘기고 종료합니다.',
      ],
      actions: [leave],
    },
  ],
};
