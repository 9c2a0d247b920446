/** The overview's notes on the change feed. */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { formatBytes, formatDuration } from '../src/base/format.ts';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import type { Say } from './messages.ts';

export function Changes({
  overview: { changes },
  say,
}: {
  readonly overview: ClusterOverview;
  readonly say: Say;
}): VNode | null {
  if (changes === null) return null;
  const { spanMs, retentionMs, bytes, bytesMax, archiveAgeMs, uncovered, isCutShort, isArchiveLate } =
    changes;
  const sentences = [
    say(
      'feed',
      formatDuration(spanMs),
      formatDuration(retentionMs),
      formatBytes(bytes),
      formatBytes(bytesMax),
    ),
    archiveAgeMs === undefined ? say('feedNotArchived') : say('feedArchived', formatDuration(archiveAgeMs)),
    ...(uncovered === 0 ? [] : [say('feedUncovered', String(uncovered))]),
  ];
  return html`<p class="dim">${sentences.join(' ')}</p>
    ${isCutShort && html`<p>${say('feedCutShort')}</p>`}
    ${isArchiveLate && html`<p>${say('feedArchiveLate')}</p>`}`;
}
