/** After wrong clocks were corrected, a new write of a key wins over everything that was written to it before. */

import { type Finding, opText, type RunRecord } from './oracle.ts';

export function judgeRewrites({ history }: RunRecord): Finding[] {
  const ops = history.filter(({ phase, outcome }) => phase === 'rewrite' && outcome === 'ok');
  return ops.flatMap((write) => {
    const read = ops.find(({ kind, key }) => kind === 'read' && key === write.key);
    if (write.kind !== 'write' || read === undefined || read.seen === write.id) return [];
    return {
      oracle: 'clocks',
      text: `${opText(write)} came after the clocks were corrected, and ${opText(read)} did not see it`,
    };
  });
}
