/**
 * The HELP subcommand of every container command (CLIENT HELP and so on), generated from the command table.
 */

import { type RespValue, SimpleString } from '../../resp/value.ts';
import { COMMANDS } from '../metadata.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { formatSyntax } from '../table/syntax.ts';

function help(call: Call): void {
  const container = call.context.table.findFull(call.command.fullName.split('|')[0]!)!;
  const name = container.spec.name.toUpperCase();
  const lines = [`${name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:`];
  for (const { spec } of container.subcommands!.values()) {
    if (spec.name === 'help') continue;
    lines.push(`${spec.name.toUpperCase()} ${formatSyntax(spec.syntax)}`.trimEnd(), `    ${spec.summary}.`);
  }
  lines.push('HELP', '    Print this help.');
  call.reply(lines.map((line): RespValue => new SimpleString(line)));
}

export const HELP_HANDLERS: HandlerTable = Object.fromEntries(
  COMMANDS.filter(({ subcommands }) => subcommands?.some(({ name }) => name === 'help')).map(({ name }) => [
    `${name}|help`,
    help,
  ]),
);
