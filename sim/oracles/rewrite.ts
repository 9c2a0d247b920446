/** After wrong clocks were corrected, a new write of a key wins over everything that was written to it before. */

import { describeOp, type Finding, type RunRecord } from './oracle.ts';

export function checkRewrites({ history }: RunRecord): Finding[] {
  const ops = history.filter(({ phase, outcome }) => phase === 'rewrite' && outcome === 'ok');
  return ops.flatMap((write) => {
    const read = ops.find(({ kind, key }) => kind === 'read' && key === write.key);
    if (write.kind !== 'write' || read === undefined || read.seen === write.id) return [];
    return {
      oracle: 'clocks',
      text: `${describeOp(write)} came after the clocks were corrected, and ${describeOp(read)} did not see it`,
    };
  });
}
