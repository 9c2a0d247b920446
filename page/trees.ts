/**
 * Draws how anti-entropy found the keys that differ between two replicas: the part of a partition's Merkle
 * tree that was compared. The comparison descends into each node whose hashes differ, down to buckets of
 * keys.
 */

import { html } from 'htm/preact';
import type { VNode } from 'preact';
import { formatCount, formatDuration } from '../src/base/format.ts';
import type { ClusterOverview } from '../src/http/page/cluster-overview.ts';
import type { Say } from './messages.ts';

const treesShown = 2;
/** The status reports at most this many differing nodes per level; there may be more. */
const reportedMax = 16;

type Descent = NonNullable<ClusterOverview['nodes'][number]['own']>['descents'][number];

/** A Merkle tree node that was compared. */
interface TreeNode {
  readonly x: number;
  readonly differs: boolean;
  readonly parentX: number;
}

const width = 340;
const rowHeight = 38;
const side = 14;

/** Returns the compared nodes level by level from the root, each with its position in the drawing. */
function levelsOf({ levels }: Descent): readonly (readonly TreeNode[])[] {
  let above = { count: 1, xs: new Map([[0, width / 2]]) };
  const rows: TreeNode[][] = [[{ x: width / 2, differs: true, parentX: width / 2 }]];
  for (const { of: count, differing } of levels) {
    const children = count / above.count;
    const positions = [...above.xs].flatMap(([parent, parentX]) =>
      Array.from({ length: children }, (_, i) => ({ at: parent * children + i, parentX })),
    );
    const step = Math.min(2 * side, width / positions.length);
    const left = (width - step * (positions.length - 1)) / 2;
    const row = positions.map(({ at, parentX }, index) => ({
      at,
      x: left + index * step,
      differs: differing.includes(at),
      parentX,
    }));
    rows.push(row);
    above = { count, xs: new Map(row.filter(({ differs }) => differs).map(({ at, x }) => [at, x])) };
  }
  return rows;
}

export function Trees({ overview, say }: { readonly overview: ClusterOverview; readonly say: Say }): VNode {
  const descents = overview.nodes
    .flatMap(({ id, own }) => (own?.descents ?? []).map((descent) => ({ id, descent })))
    .sort((a, b) => a.descent.ageMs - b.descent.ageMs);
  return html`<section class="table" aria-label=${say('trees')}>
    <h2>${say('trees')}</h2>
    <p class="dim">${say(descents.length === 0 ? 'treesEqual' : 'treesWords')}</p>
    <div class="pair">
      ${descents
        .slice(0, treesShown)
        .map(
          ({ id, descent }) =>
            html`<${Tree} key=${`${id} ${descent.peer} ${descent.partition}`} ...${{ id, descent, say }} />`,
        )}
    </div>
  </section>`;
}

function Tree({
  id,
  descent,
  say,
}: {
  readonly id: string;
  readonly descent: Descent;
  readonly say: Say;
}): VNode {
  const { peer, partition, ageMs, levels, rowsDiffering, rowsSent, rowsTaken } = descent;
  const rows = levelsOf(descent);
  const compared = rows.reduce((sum, row) => sum + row.length, 0);
  const isMore = levels.some(({ differing }) => differing.length >= reportedMax);
  const name = `${id} ↔ ${peer}, ${say('partition', partition)}`;
  const y = (level: number): number => side + level * rowHeight;
  return html`<figure class="tree">
    <figcaption>${name} <small>${say('ago', formatDuration(ageMs))}</small></figcaption>
    <svg viewBox="0 0 ${width} ${y(rows.length - 1) + side}" role="img" aria-label=${name}>
      ${rows
        .slice(1)
        .map((row, index) =>
          row.map(
            ({ x, parentX, differs }) =>
              html`<line class=${differs ? 'differs' : ''} x1=${parentX} y1=${y(index)} x2=${x} y2=${y(index + 1)} />`,
          ),
        )}
      ${rows.map((row, level) => {
        const size = Math.min(side, (width / row.length) * 0.8);
        return row.map(
          ({ x, differs }) =>
            html`<rect
              class=${differs ? 'differs' : ''} rx="2"
              x=${x - size / 2} y=${y(level) - size / 2} width=${size} height=${size}
            />`,
        );
      })}
    </svg>
    <p>
      ${say('descent', `${formatCount(compared)}${isMore ? '+' : ''}`, rows.length, formatCount(rowsDiffering))}
      ${' '}${say('exchanged', id, formatCount(rowsSent), formatCount(rowsTaken))}
    </p>
  </figure>`;
}
