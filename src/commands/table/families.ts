/** Completes the metadata of a family of commands with the fields that follow from the family and from each command's flags and syntax. */

import type { CommandSpec } from './command.ts';
import { arityOf } from './syntax.ts';

type ImpliedField = 'arity' | 'family' | 'categories' | 'syntax';

/**
 * A command as its metadata file states it. `CommandSpec` documents the fields. These may be omitted:
 *
 * - `arity`: the one that follows from `syntax`. It is stated where Redis reports another, or the syntax is not given in full.
 * - `family`: the family of its file or container.
 * - `categories`: the category of its family, and those that Redis derives from its flags.
 * - `order`: `update` for a command with the flag `write`, and `read` for one with the flag `readonly`.
 * - `syntax`: the command takes no arguments.
 */
export interface CommandDefinition
  extends Omit<CommandSpec, ImpliedField | 'subcommands'>,
    Partial<Pick<CommandSpec, ImpliedField>> {
  readonly subcommands?: readonly SubcommandDefinition[];
}

/** A subcommand omits `since` if it is as old as its container. */
export type SubcommandDefinition = Omit<CommandDefinition, 'since'> & { readonly since?: string };

/** The ACL categories, in the order in which Redis lists them. */
export const CATEGORY_NAMES: readonly string[] = [
  'keyspace',
  'read',
  'write',
  'set',
  'sortedset',
  'list',
  'hash',
  'string',
  'bitmap',
  'hyperloglog',
  'geo',
  'stream',
  'pubsub',
  'admin',
  'fast',
  'slow',
  'blocking',
  'dangerous',
  'connection',
  'transaction',
  'scripting',
  'json',
];

/** The families whose ACL category has another name. */
const familyCategories: ReadonlyMap<string, string> = new Map([
  ['generic', 'keyspace'],
  ['sorted-set', 'sortedset'],
  ['transactions', 'transaction'],
]);

/** @param nameWords see `arityOf` */
export function commandFamily(
  family: string,
  definitions: readonly CommandDefinition[],
  nameWords = 1,
): CommandSpec[] {
  return definitions.map(({ subcommands, ...definition }) => {
    const own = definition.family ?? family;
    const dated = subcommands?.map((subcommand) => ({ since: definition.since, ...subcommand }));
    const flags = definition.flags.split(' ');
    return {
      arity: arityOf(definition.syntax ?? '', nameWords),
      family: own,
      categories: impliedCategories(own, flags),
      syntax: '',
      ...(flags.includes('readonly') && { order: 'read' }),
      ...(flags.includes('write') && { order: 'update' }),
      ...definition,
      ...(dated !== undefined && { subcommands: commandFamily(own, dated, 2) }),
    };
  });
}

/** Applies the rules of `setImplicitACLCategories` in Redis. The flags `write`, `admin`, `pubsub`, `fast` and `blocking` name categories. */
function impliedCategories(family: string, flags: readonly string[]): string {
  const implied = new Set(flags);
  // Some commands of the family `pubsub`, such as PUBSUB HELP, lack the flag and the category.
  if (family !== 'pubsub') implied.add(familyCategories.get(family) ?? family);
  if (implied.has('readonly') && family !== 'scripting') implied.add('read');
  if (implied.has('admin')) implied.add('dangerous');
  if (!implied.has('fast')) implied.add('slow');
  return CATEGORY_NAMES.filter((name) => implied.has(name)).join(' ');
}
