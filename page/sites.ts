/** The sites of a cluster: the replication lag in each direction, and whether the loss of each would be survived. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { formatDuration } from '../src/base/format.ts';
import type { SiteView } from '../src/http/client/site-view.ts';
import type { Say } from './messages.ts';

interface SiteProps {
  readonly site: SiteView;
  readonly say: Say;
  /** Extra content, such as buttons. */
  readonly more: VNode | undefined;
}

export function SiteHeading({ site, say, more }: SiteProps): VNode {
  const { name, role, isLossSurvived, to } = site;
  const links = to.map(({ site: other, lagMs, roundTripMs }) =>
    roundTripMs === null
      ? html` · <span class="waits">${say('siteUnreachable', other, formatDuration(lagMs))}</span>`
      : html` · ${say('siteLag', other, formatDuration(lagMs), Math.round(roundTripMs))}`,
  );
  return html`<h3>${say(role === 'full' ? 'site' : role === 'witness' ? 'witnessSite' : 'newSite', name)}</h3>
    <p class="dim" data-site=${name}>${say(isLossSurvived ? 'lossSurvived' : 'lossNotSurvived')}${links}</p>
    ${more}`;
}
