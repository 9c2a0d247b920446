/**
 * Decides whether a backup has shrunk sharply, as after a FLUSHALL.
 *
 * Each database is compared with its peak, and not with the previous backup. Otherwise the second empty backup would look normal, and so
 * would each step of a gradual decline. A manifest carries the peaks on to the next backup, so they outlast a prune. Only the owner lowers
 * them, by accepting a shrunk backup.
 */

import { formatBytes, plural } from '../../base/format.ts';

export const UNITS = ['keys', 'bytes'] as const;
type Unit = (typeof UNITS)[number];

/** The keys and the uncompressed bytes of each database that has any. */
export type Amounts = Readonly<Record<Unit, Readonly<Record<string, number>>>>;

export interface Loss {
  readonly database: number;
  readonly unit: Unit;
  readonly amount: number;
  readonly peak: number;
  /** The amount from which a later backup no longer has this loss. */
  readonly needed: number;
}

export interface Assessment {
  /** The highest amounts since the owner last accepted a loss. */
  readonly peaks: Amounts;
  /** Empty for a good backup. */
  readonly losses: readonly Loss[];
}

/** What an assessment needs to know of a backup. */
export interface Measured {
  readonly id: string;
  readonly clusterId: string | undefined;
  readonly amounts: Amounts;
  /** Undefined for a backup of release 0.5.0 or earlier. */
  readonly assessment: Assessment | undefined;
}

export type Assessed<T extends Measured = Measured> = T & { readonly assessment: Assessment };

/** The databases that are not compared, such as caches and queues. */
export type Exemption = 'all' | readonly number[];

/** A database has shrunk if it has less than this share of its peak. */
const shrunkShare = 0.5;
/**
 * It has recovered at this share of the last good backup. A restore reaches that at once, whereas new writes to a flushed database would
 * pass half of the peak much sooner.
 */
const recoveredShare = 0.9;
/** Smaller losses are ordinary changes, unless they leave a database empty. */
const lossMin: Readonly<Record<Unit, number>> = { keys: 10, bytes: 1024 * 1024 };
const describedMax = 3;

/** Returns the assessment of a backup that has no predecessor, or that its owner accepts. */
export function asBaseline(backup: Measured): Assessed {
  return { ...backup, assessment: { peaks: backup.amounts, losses: [] } };
}

export function assess(amounts: Amounts, previous: Assessed | undefined, exempt: Exemption = []): Assessment {
  if (previous === undefined) return { peaks: amounts, losses: [] };
  const { peaks, losses: earlier } = previous.assessment;
  const losses: Loss[] = [];
  const raised = { keys: { ...amounts.keys }, bytes: { ...amounts.bytes } };
  for (const unit of UNITS) {
    for (const [name, peak] of Object.entries(peaks[unit])) {
      const database = Number(name);
      if (exempt === 'all' || exempt.includes(database)) continue;
      const amount = amounts[unit][name] ?? 0;
      raised[unit][name] = Math.max(peak, amount);
      const lasting = earlier.find((loss) => loss.database === database && loss.unit === unit);
      const recovered = recoveredShare * (previous.amounts[unit][name] ?? 0);
      const needed = lasting?.needed ?? Math.ceil(Math.max(shrunkShare * peak, recovered));
      const isSharp = amount < shrunkShare * peak && (amount === 0 || peak - amount >= lossMin[unit]);
      if (lasting === undefined ? isSharp : amount < needed)
        losses.push({ database, unit, amount, peak, needed });
    }
  }
  return { peaks: raised, losses };
}

/**
 * Returns the backup with which a cluster's next one is compared: its own latest or, if it has none, that of the cluster that it replaces.
 * @param backups newest first
 */
export function predecessorOf<T extends Measured>(
  backups: readonly T[],
  clusterId: string | undefined,
): T | undefined {
  return backups.find((backup) => backup.clusterId === clusterId) ?? backups[0];
}

/** Adds the assessments that backups of earlier releases lack. @param backups newest first, like the result */
export function assessAll<T extends Measured>(backups: readonly T[]): Assessed<T>[] {
  const assessed: Assessed<T>[] = [];
  for (const backup of backups.toReversed()) {
    const assessment = backup.assessment ?? assess(backup.amounts, predecessorOf(assessed, backup.clusterId));
    assessed.unshift({ ...backup, assessment });
  }
  return assessed;
}

export function isShrunk({ assessment }: Partial<Pick<Measured, 'assessment'>>): boolean {
  return assessment !== undefined && assessment.losses.length > 0;
}

/** Names each database once, such as `database 0 has 3 keys, down from 900 keys`. */
export function describeLosses(losses: readonly Loss[]): string {
  const phrases = [...Map.groupBy(losses, ({ database }) => database).values()].map(([loss]) => {
    const { database, unit, amount, peak } = loss!;
    const format = unit === 'keys' ? (count: number): string => plural(count, 'key') : formatBytes;
    return `database ${database} has ${format(amount)}, down from ${format(peak)}`;
  });
  const more = phrases.splice(describedMax).length;
  return [...phrases, ...(more === 0 ? [] : [`and ${plural(more, 'more database')}`])].join('; ');
}
