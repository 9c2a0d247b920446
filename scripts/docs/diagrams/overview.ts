/** The diagram of the whole: a request in a cluster of six nodes, and the components of a node. */

import { Drawing, type Language, onCircle, type Point, type Text } from './drawing.ts';

const center: Point = [360, 200];
const radius = 140;

/** Clockwise from the left. */
const nodes = [
  { id: 'n1', isReplica: false },
  { id: 'n2', isReplica: false },
  { id: 'n3', isReplica: true },
  { id: 'n4', isReplica: true },
  { id: 'n5', isReplica: true },
  { id: 'n6', isReplica: false },
];

const components: readonly (readonly [name: Text, detail: Text])[] = [
  [
    ['Client API', '클라이언트 API'],
    ['Redis protocol, HTTP', 'Redis 프로토콜, HTTP'],
  ],
  [
    ['Replication', '데이터 다중화'],
    ['Raft log, quorum consensus', 'Raft 로그, 정족수 합의'],
  ],
  [
    ['Conflict resolution', '충돌 해소'],
    ['vector clocks, timestamps', '벡터 시계, 타임스탬프'],
  ],
  [
    ['Failure detection', '장애 감지'],
    ['gossip, heartbeats', '가십 프로토콜, 하트비트'],
  ],
  [
    ['Repair', '장애 복구'],
    ['hinted handoff, Merkle trees', '임시 위탁, 머클 트리'],
  ],
  [
    ['Storage engine', '저장소 엔진'],
    ['commit log, SSTables', '커밋 로그, SSTable'],
  ],
];

export function drawOverview(language: Language): Drawing {
  const drawing = new Drawing(language, 400, [
    'A cluster, and the components of a node',
    '클러스터와 노드의 구성 요소',
  ]);
  drawing.box([12, 170, 110, 60], ['Client', '클라이언트'], ['calls any node', '어느 노드든 호출']);
  drawing.arrow([124, 192], [190, 192]);
  drawing.label([157, 178], 'SET');
  drawing.arrow([190, 208], [124, 208]);
  drawing.label([157, 223], 'OK');

  drawing.circle(center, radius, 'dashed');
  for (const [at, { id, isReplica }] of nodes.entries()) {
    const position = onCircle(center, radius, 0.75 + at / nodes.length);
    drawing.circle(position, 27, isReplica ? 'box active' : 'box');
    drawing.label(position, id, 'name');
  }
  drawing.label(
    [360, 32],
    ['All nodes are equal, and exchange gossip', '모든 노드는 대등하며, 가십으로 소식을 나눕니다'],
  );
  drawing.label([216, 248], ['coordinator', '중재자'], 'name end');
  drawing.arrow([250, 200], [470, 200]);
  drawing.label([355, 164], ['Consistent hashing', '안정 해시'], 'name');
  drawing.label([355, 184], ["finds the key's replicas", '키의 복제본을 찾습니다']);
  drawing.label([355, 218], 'N = 3, W = 2, R = 2');
  drawing.arrow([485, 174], [445, 105]);
  drawing.arrow([485, 226], [445, 295]);
  drawing.label([468, 72], ['follower', '팔로워'], 'name start');
  drawing.label([536, 200], ['leader', '리더'], 'name start');
  drawing.label([468, 328], ['follower', '팔로워'], 'name start');

  drawing.band([630, 12, 258, 376], ['In every node', '모든 노드의 구성']);
  for (const [at, [name, detail]] of components.entries())
    drawing.box([642, 46 + at * 56, 234, 50], name, detail);
  return drawing;
}
