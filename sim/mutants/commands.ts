/** Mutants of multi-key commands (`src/commands/core/multi-key.ts`). */

import type { PlantedBug } from './mutant.ts';

const file = 'src/commands/core/multi-key.ts';

export const COMMAND_BUGS: readonly PlantedBug[] = [
  {
    name: 'mget-not-atomic',
    bug: 'MGET and the other reads of several keys of a slot read each key on its own, and can see half a transaction',
    patches: [
      {
        file,
        sound: "if (call.mode === 'read') readSnapshot(call, byKey);",
        broken: "if (call.mode === 'read') byKey(call);",
      },
    ],
  },
  {
    name: 'with-policy-not-atomic',
    bug: 'under DURE.WITH a command that changes several keys of a slot runs as one request per key',
    patches: [
      {
        file,
        sound: 'else if (isBlind(call)) writeTogether(call, byKey);',
        broken:
          'else if (call.isOverridden) byKey(call); else if (isBlind(call)) writeTogether(call, byKey);',
      },
    ],
  },
];
