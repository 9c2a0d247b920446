/** A message about the outcome of a request. It holds both languages, so that it follows a change of language. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import type { Say, Translated } from './messages.ts';

export interface Notice {
  readonly text: Translated;
  /** The node's own words, if they may say more than the translation. */
  readonly original?: string;
}

interface NoticeProps {
  readonly notice: Notice | undefined;
  readonly isAlert?: boolean;
  readonly say: Say;
}

export function NoticeView({ notice, isAlert = false, say }: NoticeProps): VNode | null {
  if (notice === undefined) return null;
  const { text, original } = notice;
  return html`<div class=${isAlert ? 'waits' : 'notice'} role=${isAlert ? 'alert' : 'status'}>
    ${say(text)}
    ${original !== undefined && original !== say(text) && html`<${Original} ...${{ original, say }} />`}
  </div>`;
}

/** Shows a node's English message on request, to search the manual and the logs for it. */
export function Original({ original, say }: { readonly original: string; readonly say: Say }): VNode {
  return html`<details class="dim"><summary>${say('original')}</summary><span lang="en">${original}</span></details>`;
}
