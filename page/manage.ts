/** The management view: membership changes and key policies. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { Members } from './members.ts';
import type { ViewProps } from './overview.ts';
import { Policies } from './policies.ts';

/** Users without administrator permissions see only the member list. */
export function Manage(props: ViewProps): VNode {
  const { overview, say } = props;
  return html`<${Members} ...${props} />
    ${overview.locked === undefined ? html`<${Policies} ...${props} />` : html`<p class="locked">${say(overview.locked)}</p>`}`;
}
