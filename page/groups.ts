/** The replicated logs: the leader of each group, how far its followers lag, and when and why the leader last changed. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { formatCount, formatDuration } from '../src/base/format.ts';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import type { MessageId, Say } from './messages.ts';

type Group = ClusterOverview['groups'][number];
type Follower = NonNullable<Group['followers']>[number];
type LeaderChange = NonNullable<Group['lastChange']>;

/** A large cluster has dozens of groups. The others are shown on request. */
const groupsShown = 6;
/** Under load a follower is always a few entries behind. From this lag on, in milliseconds, it is highlighted. */
const lagNotableMs = 1000;

const causes: Readonly<Record<LeaderChange['reason'], MessageId>> = {
  first: 'causeFirst',
  down: 'causeDown',
  silent: 'causeSilent',
  slow: 'causeSlow',
  restarted: 'causeRestarted',
  'no-majority': 'causeNoMajority',
  drained: 'causeDrained',
  storage: 'causeStorage',
  clock: 'causeClock',
  incomplete: 'causeIncomplete',
  balance: 'causeBalance',
  site: 'causeSite',
  unknown: 'causeUnknown',
};

export function Groups({
  overview,
  say,
}: {
  readonly overview: ClusterOverview;
  readonly say: Say;
}): VNode | null {
  const [showsAll, setShowsAll] = useState(false);
  const { groups } = overview;
  if (groups.length === 0) return null;
  /** Returns why the leader's record of a follower says nothing about its present state. */
  const absenceOf = (leader: string, id: string): MessageId | undefined => {
    const [leading, following] = [leader, id].map((each) => overview.nodes.find((node) => node.id === each));
    if (following === undefined) return undefined;
    if (following.own === undefined) return 'silent';
    return leading?.own?.reaches.includes(id) === false ? 'unreached' : undefined;
  };
  const lags = ({ leader, followers = [] }: Group): number =>
    Number(followers.some((each) => isNotable(each) || absenceOf(leader, each.id) !== undefined));
  // Groups with a lagging follower come first, then those whose leader changed last.
  const byInterest = (a: Group, b: Group): number =>
    lags(b) - lags(a) || (b.lastChange?.at ?? 0) - (a.lastChange?.at ?? 0);
  const notable = new Set(groups.toSorted(byInterest).slice(0, groupsShown));
  // The rows keep their order, so that they do not jump when a leader changes.
  const shown = groups.filter((group) => showsAll || notable.has(group));
  return html`<section class="table groups" aria-label=${say('groups')}>
    <h2>${say('groups')} <small>${say('groupsWords')}</small></h2>
    <table>
      <thead>
        <tr>
          <th>${say('group')}</th><th>${say('leader')}</th><th>${say('followerLag')}</th><th>${say('lastChange')}</th>
        </tr>
      </thead>
      <tbody>
        ${shown.map(
          ({ members, leader, followers, lastChange }) => html`<tr key=${members.join()}>
            <th>${members.join(', ')}</th>
            <td>${leader === '' ? html`<span class="dim">${say('noLeader')}</span>` : html`<b>${leader}</b>${absenceOf(leader, leader) && ` (${say('silent')})`}`}</td>
            <td>${followers?.map((follower) => html`<${Lag} key=${follower.id} ...${{ follower, absence: absenceOf(leader, follower.id), say }} />`) ?? '–'}</td>
            <td>${lastChange === undefined ? '–' : describeChange(lastChange, say)}</td>
          </tr>`,
        )}
      </tbody>
    </table>
    ${shown.some(({ leader }) => leader === '') && html`<p class="dim">${say('noLeaderWords')}</p>`}
    ${
      groups.length > groupsShown &&
      html`<button class="plain" onClick=${() => setShowsAll(!showsAll)}>
        ${showsAll ? say('fewerGroups') : say('allGroups', groups.length)}
      </button>`
    }
  </section>`;
}

function isNotable({ lagMs }: Follower): boolean {
  return lagMs >= lagNotableMs;
}

interface LagProps {
  readonly follower: Follower;
  readonly absence: MessageId | undefined;
  readonly say: Say;
}

function Lag({ follower, absence, say }: LagProps): VNode {
  const { id, lagMs, lagEntries } = follower;
  const time = formatDuration(lagMs);
  let text = say(absence ?? 'upToDate');
  if (lagEntries === null) text = lagMs > 0 ? say('lagUnanswered', time) : say('silent');
  else if (lagEntries > 0) {
    const lag = say(lagEntries === 1 ? 'lagEntry' : 'lagEntries', time, formatCount(lagEntries));
    text = absence === undefined ? lag : `${text}, ${lag}`;
  }
  return html`<div class=${isNotable(follower) || absence !== undefined ? 'waits' : ''}>${id}: ${text}</div>`;
}

function describeChange({ ageMs, leader, previous, reason }: LeaderChange, say: Say): string {
  // A node of a later release may report a reason that this page does not know.
  const cause = say(causes[reason] ?? 'causeUnknown', previous || say('previousLeader'));
  return say('elected', formatDuration(ageMs), leader, cause);
}
