/**
 * A *machine* runs one member for each of its `processes`, and is their failure domain. Its first member has the machine's
 * `nodeId`, and the others have `nodeId~2`, `nodeId~3` and so on. No `nodeId` contains that character, so an id names its machine.
 */

const separator = '~';

/** @param process from 1 */
export function memberIdOf(machine: string, process: number): string {
  return process === 1 ? machine : `${machine}${separator}${process}`;
}

export function machineOf(id: string): string {
  const at = id.indexOf(separator);
  return at < 0 ? id : id.slice(0, at);
}

export function machineCountOf(members: readonly { readonly id: string }[]): number {
  return new Set(members.map(({ id }) => machineOf(id))).size;
}

/** Returns the first of the given members of each machine, in order. */
export function onePerMachine<Member extends { readonly id: string }>(members: readonly Member[]): Member[] {
  return [...Map.groupBy(members, ({ id }) => machineOf(id)).values()].map(([first]) => first!);
}
