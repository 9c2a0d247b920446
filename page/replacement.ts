/** What the cluster will do by itself about the nodes that are down, and what it has done. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { formatDuration } from '../src/base/format.ts';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import type { Say, Translated } from './messages.ts';

type Status = NonNullable<ClusterOverview['replacement']>;
type Obstacle = NonNullable<Status['obstacle']>;

function causeOf({ code, nodes }: Obstacle): Translated {
  const names = nodes.join(', ');
  const causes: Record<Obstacle['code'], Translated> = {
    upgrade: ['The upgrade from 0.5.0 is not finished.', '0.5.0에서의 업그레이드가 끝나지 않았습니다.'],
    'many-down': ['Too many nodes are down at once.', '너무 많은 노드가 한꺼번에 중단되었습니다.'],
    'machine-up': [
      `The machine still runs ${names}.`,
      `같은 머신의 프로세스가 아직 실행 중입니다: ${names}.`,
    ],
    unreachable: [`${names} cannot be reached either.`, `${names}에도 닿지 않습니다.`],
    'no-quorum': ['Too few members can vote.', '투표할 수 있는 멤버가 부족합니다.'],
    'only-copy': ['Acknowledged writes could be lost.', '확인된 쓰기를 잃을 수 있습니다.'],
    'no-http': ['No other member has an HTTP port.', 'HTTP 포트가 있는 다른 멤버가 없습니다.'],
    'few-nodes': ['Too few nodes would remain: add one.', '남는 노드가 부족합니다. 노드를 추가하세요.'],
    'few-zones': [
      'No other node is in that zone: add one there.',
      '그 영역에 다른 노드가 없습니다. 그 영역에 노드를 추가하세요.',
    ],
    'no-room': [
      `There is too little room on ${names}: add a node.`,
      `${names}의 공간이 부족합니다. 노드를 추가하세요.`,
    ],
  };
  return causes[code];
}

function forecastOf({ nodes, inMs, obstacle }: Status, say: Say): string {
  const names = nodes.join(', ');
  if (obstacle !== undefined) return `${say('notReplaced', names)} ${say(causeOf(obstacle))}`;
  return inMs === 0 ? say('replacedNow', names) : say('replacedIn', names, formatDuration(inMs));
}

export function Replacement({
  overview,
  say,
}: {
  readonly overview: ClusterOverview;
  readonly say: Say;
}): VNode {
  const { replacement, replaced, maintenanceMs } = overview;
  return html`${replacement !== null && html`<p>${forecastOf(replacement, say)}</p>`}
    ${maintenanceMs > 0 && html`<p>${say('maintenance', formatDuration(maintenanceMs))}</p>`}
    ${replaced.map(({ id, ageMs }) => html`<p key=${id} class="dim">${say('wasReplaced', id, formatDuration(ageMs))}</p>`)}`;
}
