/** The tour of gossip: each node's own member list, while one member dies and returns. */

import { formatDuration } from '../src/base/format.ts';
import type { StatusResponse } from '../src/http/status.ts';
import type { Translated } from './messages.ts';
import type { TourCluster } from './tour-cluster.ts';
import { type Action, type Cell, ELAPSED, NO_ANSWER, type Table, type Tour } from './tour-steps.ts';

type Member = StatusResponse['members'][number];
/** The member list of each node, by its id; undefined if the node does not answer. */
type MemberLists = ReadonlyMap<string, readonly Member[] | undefined>;

const statusNames: Readonly<Record<Member['status'], Translated>> = {
  alive: ['alive', '정상'],
  suspect: ['suspect', '의심'],
  down: ['down', '장애'],
  left: ['left', '종료'],
};
const listOwner: Translated = ['Member list of', '멤버 목록을 가진 노드'];

async function memberLists(cluster: TourCluster): Promise<MemberLists> {
  const entries = cluster.nodeIds
    .toSorted()
    .map(async (id) => [id, (await cluster.status(id))?.members] as const);
  return new Map(await Promise.all(entries));
}

function describe(
  cluster: TourCluster,
  { id, status, incarnation, silenceMs }: Member,
  isSelf: boolean,
): Translated {
  const [en, ko] = statusNames[status];
  // A node that has just started knows no incarnation of the others.
  const number = incarnation === 0 ? '' : ` #${cluster.rankOf(id, incarnation)}`;
  const details = isSelf ? number : `${number}, ${formatDuration(silenceMs)}`;
  return [en + details, ko + details];
}

function tableOf(cluster: TourCluster, lists: MemberLists): Table {
  // Nodes may know different incarnations of a member, and a rank depends on the lower ones.
  for (const { id, incarnation } of [...lists.values()].flatMap((members) => members ?? []))
    if (incarnation > 0) cluster.rankOf(id, incarnation);
  const ids = [...lists.keys()];
  const cellsOf = (owner: string, members: readonly Member[]): Cell[] =>
    ids.map((id) => {
      const member = members.find((each) => each.id === id);
      return member === undefined ? '' : describe(cluster, member, id === owner);
    });
  return {
    head: [listOwner, ...ids],
    rows: [...lists].map(([id, members]) => [
      id,
      ...(members === undefined ? ids.map(() => NO_ANSWER) : cellsOf(id, members)),
    ]),
  };
}

/** Returns an action that applies a fault to node 1, and records what the others think of it until all say `last`. */
function follow(fault: 'kill' | 'revive', last: Member['status']): Action {
  return async (cluster, preview) => {
    const subject = cluster.nodeIds[1]!;
    const statusAt = new Map<string, Member['status']>();
    const changes: Cell[][] = [];
    const began = performance.now();
    await cluster.apply(fault, subject);
    await cluster.until(async () => {
      const lists = await memberLists(cluster);
      for (const [owner, members] of lists) {
        const status = members?.find(({ id }) => id === subject)?.status;
        if (owner === subject || status === undefined || status === statusAt.get(owner)) continue;
        statusAt.set(owner, status);
        changes.push([formatDuration(performance.now() - began), owner, statusNames[status]]);
      }
      preview([tableOf(cluster, lists), { head: [ELAPSED, listOwner, subject], rows: changes }]);
      return [...lists.keys()].every((id) => id === subject || statusAt.get(id) === last) || undefined;
    });
    await cluster.settle();
    return [
      tableOf(cluster, await memberLists(cluster)),
      { head: [ELAPSED, listOwner, subject], rows: changes },
    ];
  };
}

export const GOSSIP_TOUR: Tour = {
  id: 'gossip',
  name: ['Gossip and failure detection', '가십 프로토콜과 장애 감지'],
  manual: 'docs/internals/gossip.md',
  steps: [
    {
      description: [
        "Every node keeps its own member list. Five times a second it sends a heartbeat to two peers, with some entries of that list. Ask each node for its list: a member's state, its incarnation (#, numbered from 1 in this tour), and the time since its last message.",
        '노드마다 자기 멤버 목록을 관리하고, 1초에 다섯 번 다른 노드 둘에게 목록의 일부를 실은 하트비트를 보냅니다. 각 노드의 목록을 봅니다. 멤버의 상태, 인카네이션 번호(#, 이 실험에서 1부터 표시), 마지막 메시지 이후 지난 시간입니다.',
      ],
      actions: [async (cluster) => [tableOf(cluster, await memberLists(cluster))]],
    },
    {
      description: [
        'Kill {1}. A node that misses its heartbeats asks other members to probe it. If they fail too, {1} becomes suspect, and gossip spreads that. Nobody refutes the suspicion, so {1} is declared down.',
        '{1} 노드를 죽입니다. 하트비트가 끊긴 것을 본 노드는 다른 멤버에게 확인을 부탁합니다. 그것도 실패하면 의심 상태가 되고, 이 소식이 가십으로 퍼집니다. 반박이 없으므로 장애로 판정합니다.',
      ],
      actions: [follow('kill', 'down')],
    },
    {
      description: [
        'Revive {1}. It announces a higher incarnation number, which overrides every older rumor of its failure.',
        '{1} 노드를 되살립니다. 더 큰 인카네이션 번호를 알리므로, 장애가 났다는 옛 소식은 모두 무효가 됩니다.',
      ],
      actions: [follow('revive', 'alive')],
    },
  ],
};
