/** Parses the reply of CLUSTER NODES of Redis and Valkey. */

export interface ClusterNode {
  readonly id: string;
  /** Empty if the node does not know its own address yet. */
  readonly ip: string;
  /** Empty unless the node announces one. */
  readonly hostname: string;
  readonly port: number;
  readonly flags: readonly string[];
  /** The configuration epoch. Of two claims to a slot, the one with the higher epoch wins. */
  readonly epoch: number;
  /** Inclusive ranges. */
  readonly slots: readonly (readonly [number, number])[];
  /** Whether a slot is being migrated or imported. Only the line of the node that replied shows this. */
  readonly isResharding: boolean;
}

export function parseClusterNodes(text: string): ClusterNode[] {
  return text
    .split('\n')
    .map((line) => line.trim().split(' '))
    .filter((words) => words.length >= 8)
    .map(([id, address, flags, ...rest]) => {
      const [, ip = '', port, hostname = ''] = /^([^@,]*):(\d+)(?:@\d+)?(?:,([^,]*))?/.exec(address!) ?? [];
      const ranges = rest.slice(5);
      return {
        id: id!,
        ip,
        hostname,
        port: Number(port),
        flags: flags!.split(','),
        epoch: Number(rest[3]),
        slots: ranges
          .filter((range) => !range.startsWith('['))
          .map((range) => range.split('-').map(Number))
          .map(([first, last]) => [first!, last ?? first!] as const),
        isResharding: ranges.some((range) => range.startsWith('[')),
      };
    });
}
