/**
 * The text of docs/reference/commands.md, made from the command table, so that it says what the code knows.
 */

import type { CommandSpec } from '../src/commands/core/command.ts';
import { ERROR_WORDS } from '../src/commands/core/error-replies.ts';
import { syntaxForPeople } from '../src/commands/core/syntax.ts';
import { REDIS_VERSION } from '../src/commands/core/versions.ts';
import { COMMANDS } from '../src/commands/metadata.ts';

const groups: readonly (readonly [group: string, title: string])[] = [
  ['string', 'Strings'],
  ['bitmap', 'Bits'],
  ['hyperloglog', 'HyperLogLogs'],
  ['generic', 'Keys'],
  ['hash', 'Hashes'],
  ['list', 'Lists'],
  ['set', 'Sets'],
  ['sorted-set', 'Sorted sets'],
  ['geo', 'Places'],
  ['stream', 'Streams'],
  ['transactions', 'Transactions'],
  ['pubsub', 'Publish and subscribe'],
  ['scripting', 'Scripts'],
  ['connection', 'Connection'],
  ['server', 'Server'],
  ['cluster', 'Cluster'],
  ['dure', 'Dure'],
];

const head = `# Commands

<!-- Made by \`npm run commands:doc\` from src/commands/table-*.ts. Do not edit. -->

Dure speaks RESP2 and RESP3 and answers as Redis ${REDIS_VERSION.split('.').slice(0, 2).join('.')} does, words of errors included; what differs is said with
each command. A command that is not here is answered as Redis answers an unknown command.

What holds for all of them:

- Any node takes any command for any key. \`MOVED\` is sent only by a node that left the cluster, and \`ASK\` by one that
  drains: they name a node that does it, and nothing was done.
- A command of several keys is **atomic within a slot**, with or without \`DURE.WITH\`
  ([limits](transactions.md#commands-of-several-keys)). Across slots it is **not atomic**: others may see some of it before the rest,
  and it may fail in part. The commands that refuse keys of several slots say so.
- \`MULTI\` and \`EXEC\`: see [transactions](transactions.md). \`EVAL\`: see [scripts](scripts.md).
- *Read*: a quorum of replicas is asked. *Blind write*: the row is written without looking at what was
  there. *Read-modify-write*: a function is run at the coordinator of the slot, one after the other. Under \`PC/EC\` that
  holds through every failure. Under other policies, while a network is cut or nodes disagree on who is live, two coordinators may run
  on the same key; then one of two increments, or one of two \`SET NX\` that both answered OK, is lost. Locks belong
  under \`PC/EC\` ([guarantees](guarantees.md#linearizable-keys-p6)).
- The commands of one connection take effect in the order they were sent, also when they are pipelined,
  where it can be seen: on one key, and around commands that are not about keys.
- A key has at most 32,000 bytes; key and value together have a limit (256 KiB by default).
- A key whose time has come is gone at that moment, within the offset of the clocks.

## Errors

| Reply | When |
|---|---|
`;

/** The whole document. */
export function commandsDocument(): string {
  const parts = [head + errorRows()];
  for (const [group, title] of groups) {
    parts.push(`\n## ${title}\n`);
    for (const spec of COMMANDS)
      if (spec.group === group && spec.refusal === undefined) parts.push(commandText(spec, ''));
  }
  parts.push(refusedText());
  return parts.join('\n');
}

/** Commands that can do nothing here, by what they are answered. */
function refusedText(): string {
  const names = new Map<string, string[]>();
  const note = ({ name, refusal, subcommands = [] }: CommandSpec, parent: string): void => {
    const full = `${parent}${name.toUpperCase()}`;
    if (refusal !== undefined) names.set(refusal, [...(names.get(refusal) ?? []), `\`${full}\``]);
    for (const sub of subcommands) note(sub, `${full} `);
  };
  for (const spec of COMMANDS) note(spec, '');
  const rows = [...names].map(([refusal, all]) => `| ${all.join(', ')} | ${refusal} |`);
  return ['\n## Refused\n', '| Command | It is answered `-ERR` and |', '|---|---|', ...rows, ''].join('\n');
}

function errorRows(): string {
  const rows = Object.entries(ERROR_WORDS).map(([code, words]) => {
    const advice = words.advice === '' ? '' : `; ${words.advice}`;
    return `| \`-${words.code} …\` | ${words.meaning}${advice} (\`${code}\`) |`;
  });
  return [
    '| `-UNKNOWN …` | whatever happened, it may or may not be applied, now or later: read the key to know |',
    ...rows,
    '',
    'Every error but `UNKNOWN` means that nothing was written and never will be. `TRYAGAIN` is safe to repeat.',
    '',
  ].join('\n');
}

function commandText(spec: CommandSpec, prefix: string): string {
  const name = `${prefix}${spec.name.toUpperCase()}`;
  const usage = `${name} ${syntaxForPeople(spec.syntax)}`.trimEnd();
  const lines = [
    `### ${name}`,
    '',
    `\`${usage}\``,
    '',
    `${spec.summary}. ${spec.complexity.replace(/\.$/, '')}.${orderText(spec)}`,
  ];
  if (spec.differs !== undefined)
    lines.push('', spec.group === 'dure' ? spec.differs : `Differs: ${spec.differs}`);
  lines.push('');
  const subcommands = (spec.subcommands ?? [])
    .filter(({ refusal }) => refusal === undefined)
    .map((sub) => commandText(sub, `${name} `));
  return [lines.join('\n'), ...subcommands].join('\n');
}

function orderText(spec: CommandSpec): string {
  if (spec.keys === undefined || spec.keys.flags === 'not_key') return '';
  if (spec.order === 'update') return ' *Read-modify-write.*';
  if (spec.order === 'read') return ' *Read.*';
  return ' *Blind write.*';
}
