/**
 * The guided tours, in the order of docs/concepts/design.md. Those defined here are the experiments of
 * docs/concepts/consistency.md, and the recovery of a node that was unavailable. They are declarative, except for a few
 * steps that measure latency or wait for a specific event.
 */

import { formatDuration } from '../src/base/format.ts';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import type { TourCluster, Transcript } from './tour-cluster.ts';
import { ELECTION_TOUR } from './tour-election.ts';
import { GOSSIP_TOUR } from './tour-gossip.ts';
import { HASHING_TOUR } from './tour-hashing.ts';
import { type Action, at, inject, note, type Output, type Tour } from './tour-steps.ts';
import { STORAGE_TOUR } from './tour-storage.ts';
import { VECTOR_CLOCKS_TOUR } from './tour-vector-clocks.ts';

const consistencyPage = 'docs/concepts/consistency.md';
const isolate = (first: number, end?: number): Action => inject('cut', first, end);
const heal = (first: number, end?: number): Action => inject('mend', first, end);
/** Waits for all three replicas. Used to set up the state before a fault. */
const allReplicas = 'R=1 W=3 SLOPPY LEADERLESS';
/** Plain quorums. Under the default policy, the log would deliver what a replica has missed. */
const leaderless = 'PA/EC LEADERLESS';
/**
 * For each policy: the outcome of a write on the isolated node, and the value after the network partition
 * heals.
 */
const partitionOutcomes = [
  ['PA/EL', 'ok', '"bob"'],
  ['PA/EC', 'refused', '"ann"'],
  ['PC/EL', 'refused', '"ann"'],
  ['PC/EC', 'refused', '"ann"'],
  ['PA/EL SIBLINGS', 'ok', '"bob", "ann"'],
] as const;
const repeats = 5;
/** Round-trip time over a slowed link. */
const roundTripMs = 200;
/** Limit on the requests sent while waiting for a link fault to take effect. */
const triesMax = 1000;

async function timed(cluster: TourCluster, policy: string, command: string): Promise<number> {
  const began = performance.now();
  await cluster.run(cluster.nodeIds[0]!, policy, command, 'ok');
  return performance.now() - began;
}

/** Measures the latency of each preset. Uses the median, so that a single stall does not skew the result. */
const timePresets: Action = async (cluster) => {
  const median = async (policy: string, command: string): Promise<string> => {
    const times: number[] = [];
    for (let i = 0; i < repeats; i++) times.push(await timed(cluster, policy, command));
    return formatDuration(times.sort((a, b) => a - b)[repeats >> 1]!);
  };
  const lines: Output[] = [];
  for (const policy of ['PA/EL', 'PA/EC', 'PC/EL', 'PC/EC']) {
    const [write, read] = [await median(policy, 'SET time now'), await median(policy, 'GET time')];
    lines.push({ line: `${policy}: SET ${write}, GET ${read}` });
  }
  return lines;
};

/** The delay is injected asynchronously, so send writes until one is slow. */
const slowDown: Action = async (cluster) => {
  await cluster.inject('slow', [cluster.nodeIds[0]!]);
  for (let left = triesMax; left > 0; left--) {
    if ((await timed(cluster, 'PA/EC', 'SET time now')) >= roundTripMs) break;
  }
  return [];
};

/** The value of the write whose outcome was unknown, as `TourCluster.run` prints it. */
let uncertainValue = '';

/**
 * Isolates a node and writes to it until a write ends with an unknown outcome. That happens only before the
 * node detects the network partition.
 */
const writeDuringIsolation: Action = async (cluster) => {
  const id = cluster.nodeIds[1]!;
  let line: Transcript | undefined;
  let detected: Promise<void> | undefined;
  for (let attempt = 1; attempt <= triesMax && line?.result !== 'unknown'; attempt++) {
    if (line?.result === 'refused') {
      // The node detected the network partition before the write arrived. Heal it and try again.
      await detected;
      await cluster.inject('mend', [id]);
      detected = undefined;
    }
    detected ??= cluster.inject('cut', [id]);
    // It is awaited only later, and fails earlier if the tour is cancelled.
    detected.catch(() => {});
    uncertainValue = `"bob${attempt}"`;
    line = await cluster.run(id, leaderless, `SET name bob${attempt}`);
  }
  await detected;
  return [line!];
};

/** Waits until anti-entropy has found the keys that a node is missing. */
const awaitAntiEntropy: Action = async (cluster) => {
  const found = ({ nodes }: ClusterOverview): readonly Output[] =>
    nodes.flatMap(({ id, own }) =>
      (own?.descents ?? [])
        .filter(({ partition }) => partition === cluster.partition)
        .map(({ peer, rowsDiffering }) =>
          note(
            `${id} ↔ ${peer}, partition ${cluster.partition}: ${rowsDiffering} keys differed`,
            `${id} ↔ ${peer}, 파티션 ${cluster.partition}: 키 ${rowsDiffering}개가 달랐습니다`,
          ),
        ),
    );
  return found(await cluster.wait((overview) => found(overview).length > 0));
};

export const TOURS: readonly Tour[] = [
  {
    id: 'cap',
    name: ['CAP theorem: availability or consistency', 'CAP 정리: 가용성이냐, 일관성이냐'],
    manual: consistencyPage,
    steps: [
      {
        description: [
          'Write a value, isolate {1}, and change the value on the majority side under the default policy, PC/EC.',
          '값을 쓰고 {1} 연결을 끊은 뒤, 반대쪽에서 기본 정책인 PC/EC로 값을 바꿉니다.',
        ],
        actions: [
          at(0, allReplicas, 'SET seat free', 'ok'),
          isolate(1),
          at(0, 'PC/EC', 'SET seat ann', 'ok'),
        ],
      },
      {
        description: [
          'Try a linearizable read and a write on {1}. It rejects both, because it cannot reach a majority.',
          '{1}에 최신 값을 묻고, 써 봅니다. 나머지가 무엇을 하는지 알 수 없으므로 둘 다 거부합니다.',
        ],
        actions: [at(1, 'PC/EC', 'GET seat', 'refused'), at(1, 'PC/EC', 'SET seat bob', 'refused')],
      },
      {
        description: [
          'Ask for PA/EL instead, which reads a single replica. It answers immediately, with a stale value.',
          '대신 PA/EL을 지정해 복제본 하나만 읽습니다. 바로 답하지만 옛 값입니다.',
        ],
        actions: [at(1, 'PA/EL', 'GET seat', 'ok')],
      },
      {
        description: [
          'Restore the links, and repeat the linearizable read.',
          '연결을 복구하고 최신 값을 다시 묻습니다.',
        ],
        actions: [heal(1), at(1, 'PC/EC', 'GET seat', '"ann"')],
      },
    ],
  },
  {
    id: 'pacelc',
    name: ['PACELC: what consistency costs in latency', 'PACELC: 일관성과 지연'],
    manual: consistencyPage,
    steps: [
      {
        description: [
          'Slow {0} down: a request to another node now takes it 200 ms. Then measure the latency of each policy there.',
          '{0} 노드를 느리게 합니다. 이제 다른 노드에 묻는 데 200 ms가 걸립니다. 정책마다 시간을 잽니다.',
        ],
        actions: [slowDown, timePresets],
      },
      {
        description: [
          'Even without a failure there is a trade-off: wait for another node (EC), or not (EL). Restore the links.',
          '고장이 없어도 선택이 있습니다. 다른 노드를 기다리거나(EC), 기다리지 않거나(EL). 연결을 복구합니다.',
        ],
        actions: [heal(0), timePresets],
      },
    ],
  },
  {
    id: 'policies',
    name: ['CP and AP: all policies in a network partition', 'CP와 AP: 모든 정책 비교'],
    manual: consistencyPage,
    steps: [
      {
        description: [
          'Isolate {1}, and write on both sides under each policy.',
          '{1} 연결을 끊고, 정책마다 양쪽에서 씁니다.',
        ],
        actions: [
          isolate(1),
          ...partitionOutcomes.flatMap(([policy, outcome], index) => [
            at(0, policy, `SET key${index} ann`, 'ok'),
            at(1, policy, `SET key${index} bob`, outcome),
          ]),
        ],
      },
      {
        description: [
          'Restore the links. A write acknowledged on only one side is now on every replica. Where both ' +
            'sides acknowledged, the later write wins, or both remain as siblings.',
          '연결을 복구합니다. 한쪽에서만 받은 쓰기는 모든 곳에 있습니다. 양쪽에서 받은 쓰기는 나중 것이 남거나, 동시 값으로 둘 다 남습니다.',
        ],
        actions: [
          heal(1),
          ...partitionOutcomes.map(([policy, , value], index) => at(1, policy, `GET key${index}`, value)),
        ],
      },
    ],
  },
  HASHING_TOUR,
  {
    id: 'quorum',
    name: ['Quorum consensus: N, R, W', '정족수 합의: N, R, W'],
    manual: consistencyPage,
    steps: [
      {
        description: [
          'Three nodes hold a replica of each key (N=3). Isolate {1}, and write: two replicas are enough (W=2).',
          '키마다 복제본이 셋입니다(N=3). {1} 연결을 끊고 씁니다. 복제본 둘이면 충분합니다(W=2).',
        ],
        actions: [
          at(0, allReplicas, 'SET name one', 'ok'),
          isolate(1),
          at(0, 'R=1 W=2 STRICT LEADERLESS', 'SET name two', 'ok'),
        ],
      },
      {
        description: [
          'Read from one replica (R=1) on {1}: R+W is not greater than N, so the value may be stale.',
          '{1}에서 복제본 하나에만 묻습니다(R=1). R+W가 N보다 크지 않으므로 옛 값일 수 있습니다.',
        ],
        actions: [at(1, 'R=1 W=2 STRICT LEADERLESS', 'GET name', 'ok')],
      },
      {
        description: [
          'Read from two (R=2): one of any two replicas has the write. {1} reaches only itself, and rejects the read.',
          '둘에 묻습니다(R=2). 어느 둘을 골라도 하나는 새 값을 압니다. {1} 노드는 자기 것에만 닿으므로 거부합니다.',
        ],
        actions: [
          at(0, 'R=2 W=2 STRICT LEADERLESS', 'GET name', 'ok'),
          at(1, 'R=2 W=2 STRICT LEADERLESS', 'GET name', 'refused'),
        ],
      },
      {
        description: [
          'A write that needs all replicas (W=3) is rejected while one is unavailable. Restore the links, and it succeeds.',
          '셋을 모두 기다리는 쓰기(W=3)는 하나라도 없으면 거부됩니다. 연결을 복구하면 됩니다.',
        ],
        actions: [
          at(0, 'R=1 W=3 STRICT LEADERLESS', 'SET name three', 'refused'),
          heal(1),
          at(0, 'R=1 W=3 STRICT LEADERLESS', 'SET name three', 'ok'),
        ],
      },
    ],
  },
  {
    id: 'unknown',
    name: ['Unknown: the third outcome of a write', '알 수 없음: 쓰기의 세 번째 결과'],
    manual: consistencyPage,
    steps: [
      {
        description: [
          'Isolate {1}, and write there before it detects the network partition. It sends the value and gets no acknowledgement, so it reports that the outcome is unknown.',
          '{1} 연결을 끊고, 알아채기 전에 씁니다. 값을 보냈지만 아무도 답하지 않습니다. 쓰기가 되었는지 알 수 없으므로 그렇게 말합니다.',
        ],
        actions: [at(0, allReplicas, 'SET name ann', 'ok'), writeDuringIsolation],
      },
      {
        description: [
          'Now it has detected the network partition, and rejects the write immediately: nothing was written.',
          '이제 알아챘으므로 바로 거부합니다. 아무것도 쓰지 않은 것이 확실합니다.',
        ],
        actions: [at(1, leaderless, 'SET name eve', 'refused')],
      },
      {
        description: [
          'Restore the links, and read the key to learn the outcome. The write took effect: {1} had stored it, and now replicates it.',
          '연결을 복구하고 키를 읽어 확인합니다. 쓰기가 이루어졌습니다. {1} 노드가 갖고 있다가 전했습니다.',
        ],
        actions: [
          heal(1),
          async (cluster) => [await cluster.run(cluster.nodeIds[0]!, leaderless, 'GET name', uncertainValue)],
        ],
      },
    ],
  },
  ELECTION_TOUR,
  {
    id: 'last-write-wins',
    name: ['Eventual consistency: last write wins', '최종 일관성: 마지막 쓰기 우선'],
    manual: consistencyPage,
    steps: [
      {
        description: [
          'Isolate {1}. Under PA/EL, each side writes a name, counts a visit and takes a lock, and every command succeeds.',
          '{1} 연결을 끊습니다. PA/EL을 지정해 양쪽에서 이름을 쓰고, 방문을 세고, 잠금을 얻습니다. 모두 되었다고 답합니다.',
        ],
        actions: [
          isolate(1),
          at(0, 'PA/EL', 'SET name ann', 'ok'),
          at(1, 'PA/EL', 'SET name bob', 'ok'),
          at(0, 'PA/EL', 'INCR visits', 'ok'),
          at(1, 'PA/EL', 'INCR visits', 'ok'),
          at(0, 'PA/EL', 'SET lock ann NX', 'ok'),
          at(1, 'PA/EL', 'SET lock bob NX', 'ok'),
        ],
      },
      {
        description: [
          'Restore the links. The later write wins: one name is lost, two visits count as one, and both ' +
            'sides held the lock. Siblings would keep both values, and the default, PC/EC, would have rejected one side.',
          '연결을 복구합니다. 나중 쓰기가 이겼습니다. 이름 하나가 사라졌고, 방문 둘이 하나가 되었고, 잠금은 둘 다 가졌습니다. 동시 값(SIBLINGS)은 둘 다 남기고, 기본 정책인 PC/EC는 한쪽을 거부했을 것입니다.',
        ],
        actions: [
          heal(1),
          at(0, 'PA/EL', 'GET name', '"bob"'),
          at(0, 'PA/EL', 'GET visits', '"1"'),
          at(0, 'PA/EL', 'GET lock', '"bob"'),
        ],
      },
    ],
  },
  VECTOR_CLOCKS_TOUR,
  {
    id: 'tombstones',
    name: ['Tombstones: why a delete is a write', '툼스톤: 삭제도 쓰기다'],
    manual: consistencyPage,
    steps: [
      {
        description: [
          'Write a key, isolate {1}, and delete the key under PA/EL. {1} has not received the delete, and still returns the value.',
          '키를 쓰고 {1} 연결을 끊은 뒤 PA/EL로 삭제합니다. {1} 노드는 듣지 못해 아직 보여 줍니다.',
        ],
        actions: [
          at(0, allReplicas, 'SET item old', 'ok'),
          isolate(1),
          at(0, 'PA/EL', 'DEL item', 'ok'),
          at(1, 'PA/EL', 'GET item', 'ok'),
        ],
      },
      {
        description: [
          'Restore the links. The old value does not come back: a delete writes a tombstone, which has the later timestamp.',
          '연결을 복구합니다. 옛 값은 되살아나지 않습니다. 삭제도 쓰기이고, 더 나중이기 때문입니다.',
        ],
        actions: [heal(1), at(1, 'PA/EL', 'GET item', '(nil)'), at(0, 'PA/EL', 'GET item', '(nil)')],
      },
    ],
  },
  GOSSIP_TOUR,
  {
    id: 'sloppy-quorum',
    name: ['Sloppy quorum: a stale read', '느슨한 정족수: 옛 값 읽기'],
    manual: consistencyPage,
    steps: [
      {
        description: [
          'A fallback node must be a node that is not a replica of the key. If there are only three nodes, a fourth joins for this tour; that takes a moment.',
          '대신 맡아 줄 노드는 복제본이 없는 노드입니다. 노드가 셋뿐이면 이 실험 동안 넷째가 참가하며, 시간이 조금 걸립니다.',
        ],
        actions: [
          async (cluster) => {
            await cluster.grow(4);
            return [];
          },
          at(0, allReplicas, 'SET name first', 'ok'),
        ],
      },
      {
        description: [
          'Isolate {0} and {1} separately, and write on {2} under PA/EC. {3} is not a replica but acts as a fallback node, so two nodes acknowledge (W=2).',
          '{0}, {1} 연결을 각각 끊고 {2}에 PA/EC로 씁니다. 복제본이 없는 {3} 노드가 대신 맡아, 둘이 저장했다고 답합니다(W=2).',
        ],
        actions: [isolate(0, 2), at(2, 'PA/EC', 'SET name second', 'ok')],
      },
      {
        description: [
          'Now the others are isolated, and {0} and {1} reconnect. Two replicas agree (R=2) on the old value: R+W>N does not prevent stale reads with a sloppy quorum. The default, PC/EC, would have rejected the write.',
          '이번에는 나머지를 끊고 {0}, {1} 노드를 다시 잇습니다. 복제본 둘이 같은 답을 하지만(R=2) 옛 값입니다. 다른 노드가 대신 맡으면 R+W>N도 소용없습니다. 기본 정책인 PC/EC는 그 쓰기를 거부했을 것입니다.',
        ],
        actions: [isolate(2, Number.POSITIVE_INFINITY), heal(0, 2), at(0, 'PA/EC', 'GET name', 'ok')],
      },
      {
        description: [
          'Restore all links. Hinted handoff delivers the write: it was delayed, not lost.',
          '모든 연결을 복구합니다. 맡아 둔 값이 전해집니다. 늦었을 뿐 잃지 않았습니다.',
        ],
        actions: [heal(2, Number.POSITIVE_INFINITY), at(0, 'PA/EC', 'GET name', '"second"')],
      },
    ],
  },
  {
    id: 'hinted-handoff',
    name: [
      'Hinted handoff: writes that a dead node misses',
      '단서 후 임시 위탁(힌트): 죽은 노드가 놓친 쓰기',
    ],
    manual: 'docs/internals/hinted-handoff.md',
    steps: [
      {
        description: [
          'Kill {1}, and write without the log (LEADERLESS). Two replicas are enough, and the others store hints for it: see its card above.',
          '{1} 노드를 죽이고 로그 없이 씁니다(LEADERLESS). 복제본 둘이면 충분하고, 나머지가 놓친 것을 적어 둡니다. 위의 카드를 보세요.',
        ],
        actions: [inject('kill', 1), at(0, leaderless, 'SET cart bread', 'ok')],
      },
      {
        description: [
          'Revive it, and read its local replica: hinted handoff has delivered what it missed.',
          '되살리고 자기 복제본을 묻습니다. 놓친 것을 넘겨받았습니다.',
        ],
        actions: [inject('revive', 1), at(1, 'PA/EL', 'GET cart', '"bread"')],
      },
    ],
  },
  {
    id: 'read-repair',
    name: ['Read repair: a read updates a stale replica', '읽기 복구: 읽으면서 옛 복제본 고치기'],
    manual: consistencyPage,
    steps: [
      {
        description: [
          'Isolate {1}, and write on {2} without the log (LEADERLESS). {1} keeps the old value.',
          '{1} 연결을 끊고 {2}에 로그 없이 씁니다(LEADERLESS). {1}에는 옛 값이 남습니다.',
        ],
        actions: [
          at(0, allReplicas, 'SET price old', 'ok'),
          isolate(1),
          at(2, 'PC/EC LEADERLESS', 'SET price new', 'ok'),
          at(1, 'PA/EL', 'GET price', 'ok'),
        ],
      },
      {
        description: [
          'Isolate {2}, which has the hint, and reconnect {1}. A read of two replicas finds the newer value, and stores it on {1} unless anti-entropy was faster.',
          '힌트를 가진 {2} 연결을 끊고 {1} 노드를 다시 잇습니다. 복제본 둘을 읽으면 새 값을 찾고, 복제본 비교가 먼저 고치지 않았다면 {1}에도 저장합니다.',
        ],
        actions: [
          isolate(2),
          heal(1),
          at(1, 'PC/EC LEADERLESS', 'GET price', 'ok'),
          at(1, 'PA/EL', 'GET price', 'ok'),
          heal(2),
        ],
      },
    ],
  },
  {
    id: 'merkle-trees',
    name: ['Anti-entropy and Merkle trees', '안티 엔트로피와 머클 트리'],
    manual: 'docs/internals/anti-entropy.md',
    steps: [
      {
        description: [
          'Kill {1}, and write on {2}: only that node stores hints for {1}.',
          '{1} 노드를 죽이고 {2}에 씁니다. {1} 노드가 놓친 것은 {2}만 적어 둡니다.',
        ],
        actions: [
          inject('kill', 1),
          ...[1, 2, 3, 4].map((index) => at(2, 'PC/EL LEADERLESS', `SET item${index} new`, 'ok')),
        ],
      },
      {
        description: [
          'Kill {2} too, and revive {1}. No running node has the hints, so anti-entropy compares the replicas: the drawing below shows how.',
          '{2}도 죽이고 {1} 노드를 되살립니다. 놓친 것을 넘겨줄 노드가 없으므로 복제본끼리 비교합니다. 아래 그림을 보세요.',
        ],
        actions: [inject('kill', 2), inject('revive', 1), awaitAntiEntropy],
      },
      {
        description: ['Revive {2}.', '{2} 노드를 되살립니다.'],
        actions: [inject('revive', 2), at(1, 'PA/EL', 'GET item1', '"new"')],
      },
    ],
  },
  STORAGE_TOUR,
];
