/** Names a cluster in the messages of `dure backup` and `dure restore`. */

/** @param id undefined for a cluster that has none, as those of release 0.5.0 and earlier */
export function describeCluster(name: string, id: string | undefined): string {
  return `${name} (${id === undefined ? 'no id' : `id ${id}`})`;
}
