/** The updates that ran without a majority in the last day: when, how many, and under which prefixes. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { formatCount, formatDuration } from '../src/base/format.ts';
import type { ClusterOverview, HiddenPrefix } from '../src/http/page/cluster-overview.ts';
import type { Language, Say } from './messages.ts';

const hiddenPrefix: HiddenPrefix = '<hidden>';

interface WithoutMajorityProps {
  readonly record: NonNullable<ClusterOverview['withoutMajority']>;
  readonly language: Language;
  readonly say: Say;
}

export function WithoutMajority({ record, language, say }: WithoutMajorityProps): VNode {
  const { updates, firstAt, lastAt, ageMs, prefixes, hasMorePrefixes, saidBy } = record;
  const times = new Intl.DateTimeFormat(language, { dateStyle: 'medium', timeStyle: 'long' });
  const names = prefixes.map(({ prefix, updates: count }) =>
    prefix === hiddenPrefix ? say('prefixesHidden') : `${prefix} (${formatCount(count)})`,
  );
  if (hasMorePrefixes) names.push(say('morePrefixes'));
  const title = updates === 1 ? 'updateWithoutMajority' : 'updatesWithoutMajority';
  return html`<article class="degraded">
    <h3>${say(title, formatCount(updates), formatDuration(ageMs))}</h3>
    <dl>
      <dt>${say('when')}</dt>
      <dd>${times.formatRange(Math.min(firstAt, lastAt), lastAt)} (${say('saidBy', saidBy.join(', '))})</dd>
      <dt>${say('prefixes')}</dt>
      <dd>${names.join(', ')}</dd>
      <dt>${say('do')}</dt>
      <dd class="do">${say('withoutMajorityDo')}</dd>
      <dt>${say('means')}</dt>
      <dd>${say('withoutMajorityMeans')}</dd>
    </dl>
  </article>`;
}
