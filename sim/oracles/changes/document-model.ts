/** The JSON commands of the change feed, on a tree. It knows only their paths: `$`, and then quoted names, indexes and a last slice in brackets. */

import { integerOf, reject } from './stream-model.ts';

export interface DocumentValue {
  readonly type: 'ReJSON-RL';
  /** As `JSON.parse` returns it, so a workload must use only safe integers, and no name that is a number. */
  root: unknown;
}

export function documentOfText(text: string): DocumentValue {
  return { type: 'ReJSON-RL', root: JSON.parse(text) };
}

/** @param exists false if the key is missing */
export function applyToDocument(
  document: DocumentValue,
  exists: boolean,
  name: string,
  args: string[],
): void {
  const [path = '', ...rest] = args;
  const steps = [...path.matchAll(/\[(?:"([^"\\]*)"|(\d+)(?::(\d+))?)\]/g)];
  if (`$${steps.map(([step]) => step).join('')}` !== path) reject('invalid path');
  if (!exists && (name !== 'JSON.SET' || path !== '$')) reject('new objects must be created at the root');
  let parent = document as unknown as Record<string, unknown>;
  let member = 'root';
  for (const [, quoted, index] of steps) {
    const child = parent[member];
    if (typeof child !== 'object' || child === null || Array.isArray(child) !== (index !== undefined))
      reject('the path does not exist');
    parent = child as Record<string, unknown>;
    member = quoted ?? index!;
  }
  const value = parent[member];
  if (value === undefined && (name !== 'JSON.SET' || Array.isArray(parent)))
    reject('the path does not exist');
  if (name === 'JSON.SET') parent[member] = JSON.parse(rest[0]!);
  else if (name === 'JSON.STRAPPEND' && typeof value === 'string')
    parent[member] = value + JSON.parse(rest[0]!);
  else if (name === 'JSON.ARRINSERT' && Array.isArray(value) && integerOf(rest[0]) <= value.length)
    value.splice(integerOf(rest[0]), 0, ...rest.slice(1).map((each) => JSON.parse(each)));
  else if (name !== 'JSON.DEL' || steps.length === 0) reject('unknown command, or the wrong type');
  else if (Array.isArray(parent))
    parent.splice(Number(member), Number(steps.at(-1)![3] ?? Number(member) + 1) - Number(member));
  else delete parent[member];
}
