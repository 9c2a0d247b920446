/** The tour of an election: the leader of a key's group is killed, another is elected, and the old one catches up. */

import { formatDuration } from '../src/base/format.ts';
import type { StatusResponse } from '../src/http/status.ts';
import type { Translated } from './messages.ts';
import type { TourCluster } from './tour-cluster.ts';
import {
  type Action,
  type Cell,
  ELAPSED,
  NO_ANSWER,
  NODE,
  note,
  type Output,
  type Table,
  type Tour,
} from './tour-steps.ts';

type Group = NonNullable<StatusResponse['groups']>[number];
type Follower = NonNullable<Group['followers']>[number];

const policy = 'PC/EC';
const writesMissed = 20;
const lagHead: Translated = ['Behind the leader', '리더보다 뒤처진 정도'];

/** The leader that the running tour has killed. */
let oldLeader = '';

/** Returns a member's view of the group of the tour's keys, or undefined if it does not answer. */
async function groupAt(cluster: TourCluster, id: string): Promise<Group | undefined> {
  const members = cluster.replicaIds.toSorted().join();
  return (await cluster.status(id))?.groups?.find((group) => group.members.join() === members);
}

/** Returns each member's view, by its id. */
async function viewsOf(cluster: TourCluster): Promise<ReadonlyMap<string, Group | undefined>> {
  const entries = cluster.replicaIds.toSorted().map(async (id) => [id, await groupAt(cluster, id)] as const);
  return new Map(await Promise.all(entries));
}

/** Returns the leader's own view, if all members that answer agree on the leader. */
function leaderView(views: ReadonlyMap<string, Group | undefined>): Group | undefined {
  const [leader = '', ...others] = new Set([...views.values()].flatMap((group) => group?.leader ?? []));
  return others.length === 0 ? views.get(leader) : undefined;
}

function describeLag(follower: Follower | undefined, isRunning: boolean): Cell {
  if (follower === undefined) return '';
  const { lagEntries, lagMs } = follower;
  const time = formatDuration(lagMs);
  if (lagEntries === null)
    return [`${time}, has not answered this leader`, `${time}, 이 리더에게 응답한 적 없음`];
  if (lagEntries === 0) return isRunning ? ['up to date', '최신'] : NO_ANSWER;
  return [`${time}, entries missing: ${lagEntries}`, `${time}, 빠진 항목 ${lagEntries}개`];
}

/** Waits until the members agree on a leader. Returns it, and a table of their views. */
function agreed(cluster: TourCluster): Promise<{ readonly leader: string; readonly table: () => Table }> {
  return cluster.until(async () => {
    const views = await viewsOf(cluster);
    const led = leaderView(views);
    if (led === undefined) return undefined;
    const roleOf = (id: string, group: Group | undefined): Cell => {
      if (group === undefined) return NO_ANSWER;
      return id === led.leader ? ['leader', '리더'] : ['follower', '팔로워'];
    };
    // Only the ballots that are shown get a number.
    const rows = (): Cell[][] =>
      [...views].map(([id, group]) => [
        id,
        roleOf(id, group),
        group?.leader ? String(cluster.rankOf('ballot', group.ballot)) : '',
        describeLag(
          led.followers?.find((follower) => follower.id === id),
          group !== undefined,
        ),
      ]);
    const head: Cell[] = [NODE, ['Role', '역할'], ['Ballot (term)', '임기 번호'], lagHead];
    return { leader: led.leader, table: () => ({ head, rows: rows() }) };
  });
}

/**
 * Writes a key, so that the group has a leader, and makes sure that it is not the node that served the page. That
 * node must stay alive, because the page could not revive it.
 */
async function leaderToKill(cluster: TourCluster): Promise<{ leader: string; outputs: readonly Output[] }> {
  const [self = '', other = ''] = cluster.nodeIds;
  const notes: Output[] = [];
  return cluster.until(async () => {
    const line = await cluster.run(self, policy, 'SET page 0', 'ok');
    const { leader, table } = await agreed(cluster);
    if (leader !== self) return { leader, outputs: [...notes, line, table()] };
    notes[0] = note(
      `${self} was the leader, but it serves this page and must stay alive. It was isolated briefly, so that another node leads.`,
      `${self} 노드가 리더였지만 이 페이지를 제공하므로 죽일 수 없습니다. 잠시 연결을 끊어 다른 노드가 리더가 되게 했습니다.`,
    );
    await cluster.apply('cut', self);
    await cluster.until(async () => {
      await cluster.run(other, policy, 'SET page 0', 'ok');
      return (await groupAt(cluster, other))?.leader !== self || undefined;
    });
    await cluster.inject('mend', [self]);
    return undefined;
  });
}

const killLeader: Action = async (cluster) => {
  oldLeader = (await leaderToKill(cluster)).leader;
  const began = performance.now();
  await cluster.apply('kill', oldLeader);
  await cluster.until(async () => (await cluster.status(oldLeader)) === undefined || undefined);
  const line = await cluster.run(cluster.nodeIds[0]!, policy, 'SET page 1', 'ok');
  const took = formatDuration(performance.now() - began);
  const { leader, table } = await agreed(cluster);
  const result = note(
    `${leader} has replaced ${oldLeader}. The write was acknowledged ${took} after the kill.`,
    `리더가 바뀌었습니다: ${oldLeader} → ${leader}. 리더를 죽이고 ${took} 뒤에 쓰기가 성공했습니다.`,
  );
  return [line, table(), result];
};

const writeMore: Action = async (cluster, preview) => {
  const write = (page: number): Promise<Output> =>
    cluster.run(cluster.nodeIds[0]!, policy, `SET page ${page}`, 'ok');
  for (let page = 2; page < writesMissed; page++) preview([await write(page)]);
  return [await write(writesMissed), (await agreed(cluster)).table()];
};

const catchUp: Action = async (cluster, preview) => {
  const began = performance.now();
  const changes: Cell[][] = [];
  const timeline: Table = { head: [ELAPSED, NODE, lagHead], rows: changes };
  let lastLag: number | null | undefined;
  await cluster.apply('revive', oldLeader);
  await cluster.until(async () => {
    const groups = [...(await viewsOf(cluster)).values()];
    const follower = groups.flatMap((group) => group?.followers ?? []).find(({ id }) => id === oldLeader);
    // In a larger cluster, a member that has caught up may get its leadership back.
    if (follower === undefined) return groups.every((group) => group?.leader === oldLeader) || undefined;
    if (follower.lagEntries !== lastLag) {
      changes.push([formatDuration(performance.now() - began), oldLeader, describeLag(follower, true)]);
      preview([timeline]);
    }
    lastLag = follower.lagEntries;
    return lastLag === 0 || undefined;
  });
  await cluster.settle();
  const line = await cluster.run(oldLeader, 'PA/EL', 'GET page', `"${writesMissed}"`);
  return [timeline, line, (await agreed(cluster)).table()];
};

export const ELECTION_TOUR: Tour = {
  id: 'election',
  name: ['Leader election: the replicated log', '리더 선출: 복제 로그'],
  manual: 'docs/internals/consensus.md',
  steps: [
    {
      description: [
        'The replicas of a key form a group with one log. Its leader orders the writes, and acknowledges each when a majority has stored it. Write a key, and ask each member who leads. The tour numbers the ballots from 1.',
        '키의 복제본들은 로그 하나를 함께 쓰는 그룹입니다. 리더가 쓰기의 순서를 정하고, 과반수가 저장하면 성공으로 답합니다. 키를 쓰고, 각 멤버에게 누가 리더인지 묻습니다. 임기 번호는 이 실험에서 1부터 매겨 표시합니다.',
      ],
      actions: [async (cluster) => (await leaderToKill(cluster)).outputs],
    },
    {
      description: [
        'Kill the leader, and write at once. The other members are a majority, so they elect one of themselves under a higher ballot. The write waits for that.',
        '리더를 죽이고 곧바로 씁니다. 남은 멤버가 과반수이므로 더 큰 임기 번호로 새 리더를 뽑습니다. 쓰기는 그동안 기다립니다.',
      ],
      actions: [killLeader],
    },
    {
      description: [
        'Keep writing. The log grows without the old leader, which falls further behind.',
        '계속 씁니다. 로그는 옛 리더 없이 길어지고, 옛 리더는 점점 뒤처집니다.',
      ],
      actions: [writeMore],
    },
    {
      description: [
        'Revive the old leader. It learns of the higher ballot, becomes a follower, and receives what it missed. Then read its own replica.',
        '옛 리더를 되살립니다. 더 큰 임기 번호를 보고 팔로워가 되어 놓친 것을 받습니다. 그다음 그 노드의 복제본을 읽습니다.',
      ],
      actions: [catchUp],
    },
  ],
};
