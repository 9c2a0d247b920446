/**
 * The tour of siblings. It repeats the example of Dynamo's paper (DeCandia et al. 2007, figure 3), and shows the vector
 * clock of each version.
 *
 * A row stores one vector for the key, and only the dot of each version. A version's own clock is the vector that its
 * client had read, plus its dot. An actor is a random number, so it is named after the node that coordinated its write.
 */

import type { Dot, VersionsResponse } from '../src/http/page/inspection.ts';
import type { TourCluster } from './tour-cluster.ts';
import type { Action, Table, Tour } from './tour-steps.ts';

const siblings = 'PA/EC SIBLINGS';

/** The state of the running tour. */
const nodeOfActor = new Map<number, string>();
const clockOfValue = new Map<string, readonly Dot[]>();
let vectorRead: readonly Dot[] = [];

function storedVersions(cluster: TourCluster): Promise<VersionsResponse> {
  return cluster.inspect<VersionsResponse>({ action: 'versions', key: cluster.keyOf('cart') });
}

function formatClock(cluster: TourCluster, clock: readonly Dot[]): string {
  const pairs = clock.map(
    ({ actor, counter }) => `[${nodeOfActor.get(actor) ?? actor}, ${cluster.rankOf(String(actor), counter)}]`,
  );
  return pairs.sort().join(' ');
}

const reset: Action = async () => {
  nodeOfActor.clear();
  clockOfValue.clear();
  vectorRead = [];
  return [];
};

function read(node: number): Action {
  return async (cluster) => {
    const line = await cluster.run(cluster.nodeIds[node]!, siblings, 'GET cart', 'ok');
    vectorRead = (await storedVersions(cluster)).vector;
    return [line];
  };
}

/** Returns an action that writes with the context of the last read, and waits until the page's node has the value. */
function write(node: number, value: string): Action {
  return async (cluster) => {
    const id = cluster.nodeIds[node]!;
    const line = await cluster.run(
      id,
      siblings,
      `SET cart ${value}${vectorRead.length > 0 ? ' SEEN' : ''}`,
      'ok',
    );
    const { dot } = await cluster.until(async () =>
      (await storedVersions(cluster)).versions.find(({ text }) => text === value),
    );
    nodeOfActor.set(dot.actor, id);
    clockOfValue.set(value, [...vectorRead.filter(({ actor }) => actor !== dot.actor), dot]);
    return [line];
  };
}

const showVersions: Action = async (cluster) => {
  const { versions } = await storedVersions(cluster);
  const table: Table = {
    head: [
      ['Stored version', '저장된 버전'],
      ['Vector clock: [node, counter]', '벡터 시계: [노드, 카운터]'],
    ],
    rows: versions
      .toReversed()
      .map(({ text, dot }) => [`"${text}"`, formatClock(cluster, clockOfValue.get(text) ?? [dot])]),
  };
  return [table];
};

export const VECTOR_CLOCKS_TOUR: Tour = {
  id: 'vector-clocks',
  name: ['Versioning and vector clocks: siblings', '버저닝과 벡터 시계: 동시 값'],
  manual: 'docs/concepts/siblings.md',
  steps: [
    {
      description: [
        'Write a cart on {0}. The vector clock of this version is one pair: the node that coordinated the write, and its counter. Only the order of the counters of a node matters, so the tour numbers them from 1.',
        '{0}에 장바구니를 씁니다. 이 버전의 벡터 시계는 쓰기를 중재한 노드와 그 노드의 카운터, 한 쌍입니다. 카운터는 순서만 중요하므로 이 실험에서는 노드마다 1부터 매겨 표시합니다.',
      ],
      actions: [reset, write(0, 'milk'), showVersions],
    },
    {
      description: [
        'A client reads the cart and changes it on {0}, passing the clock that it read (SEEN). The counter rises, so the new version descends from the old one, and replaces it.',
        '클라이언트가 장바구니를 읽고, 읽은 시계(SEEN)와 함께 {0}에 새 값을 씁니다. 카운터가 커졌으므로 새 버전은 옛 버전의 후손이고, 옛 버전을 대체합니다.',
      ],
      actions: [read(0), write(0, 'bread'), showVersions],
    },
    {
      description: [
        'Two clients have read that version. One writes on {1}, the other on {2}. Each clock has a pair that the other lacks, so the writes conflict, and both are kept as siblings.',
        '두 클라이언트가 그 버전을 읽고, 하나는 {1}에, 하나는 {2}에 씁니다. 두 시계에 서로에게 없는 쌍이 있으므로 충돌이며, 둘 다 동시 값으로 남습니다.',
      ],
      actions: [read(0), write(1, 'bread+eggs'), write(2, 'bread+tea'), showVersions],
    },
    {
      description: [
        'The client resolves the conflict: it reads both siblings, and writes their union on {0}. The new clock covers both, so one version remains.',
        '충돌은 클라이언트가 해소합니다. 두 동시 값을 읽고, 합친 값을 {0}에 씁니다. 새 시계가 둘을 모두 포함하므로 버전 하나만 남습니다.',
      ],
      actions: [read(0), write(0, 'bread+eggs+tea'), showVersions],
    },
  ],
};
