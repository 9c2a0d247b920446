/** An import: checks or copies the source, or follows it, then reports what was left out and compares both sides. */

import { fstatSync, statSync } from 'node:fs';
import { formatBytes, formatCount, formatDuration, plural } from '../../base/format.ts';
import type { LoadLimits } from '../../commands/load/step-encoder.ts';
import { NODE_LIMITS_DEFAULT } from '../../node/api/options.ts';
import { CHUNKED_BYTES_MAX } from '../../rows/chunked-string.ts';
import { COLLECTION_BYTES_MAX } from '../../rows/collection.ts';
import { EVICTION_ADVICE, type Evictions, readCapacities, watchEvictions } from '../capacity.ts';
import { InvalidAddress, TransferError } from '../errors.ts';
import { readLoadLimits } from '../load-limits.ts';
import type { CheckOptions } from './check.ts';
import { Comparison, SAMPLE_KEYS } from './comparison.ts';
import { DureSink } from './dure-sink.ts';
import { FileSample } from './file-sample.ts';
import { FileSource } from './file-source.ts';
import { Findings } from './findings.ts';
import type { ImportHost, ImportOutput } from './host.ts';
import { Intake, type Sink, TYPE_NAMES } from './intake.ts';
import { linearizableCluster } from './live/linearizable-cluster.ts';
import { LiveImport, mirroredDatabases, usedDatabases } from './live/live-import.ts';
import { CommandRefused } from './session.ts';
import { SizeEstimate } from './size-estimate.ts';
import { type KeyCount, Source } from './source.ts';
import { checkSourcePassword, isUrl, parseSourceAddress, type SourceLogin } from './source-address.ts';
import { readFile, readServer } from './source-reader.ts';
import { DATABASES, Target } from './target.ts';

export interface ImportOptions {
  /** A path or a URL. */
  readonly source: string;
  readonly login: SourceLogin;
  readonly mode: 'copy' | 'follow';
  /** Write nothing, and report what that mode would refuse, leave out or drop. */
  readonly isCheck: boolean;
  /** The user has named the cluster, so a check must not do without it. */
  readonly needsCluster: boolean;
  readonly replace: boolean;
  readonly allowsEviction: boolean;
  readonly allowsDropped: boolean;
  readonly compare: 'sample' | 'full' | 'none';
  /** The user has asked for the comparison, so the import fails if it cannot be made. */
  readonly mustCompare: boolean;
  readonly report: string | undefined;
}

/** What the comparison needs to know of the copy. */
interface Copied {
  readonly target: Target;
  /** By database, the keys that Dure had before and that it kept. */
  readonly before: ReadonlyMap<number, number>;
  readonly evictions: Evictions | undefined;
  /** For a file. */
  readonly counts?: ReadonlyMap<number, KeyCount>;
  readonly sample?: FileSample | undefined;
}

const defaultLimits: LoadLimits = {
  pairBytesMax: NODE_LIMITS_DEFAULT.pairBytesMax,
  elementBytesMax: COLLECTION_BYTES_MAX,
  chunkedBytesMax: CHUNKED_BYTES_MAX,
};

export class Import {
  readonly #options: ImportOptions;
  readonly #host: ImportHost;
  readonly #output: ImportOutput;
  readonly #findings: Findings;
  /** Undefined for a file. */
  #source: Source | undefined;
  #file: FileSource | undefined;
  #target: Target | undefined;
  #consequence = 'Nothing was written.';
  /** Set while a live import waits for its cut-over. */
  #cutOver: (() => void) | undefined;
  #hasSourceWrites: () => Promise<boolean> = async () => false;

  constructor(options: ImportOptions, host: ImportHost) {
    this.#host = host;
    this.#output = host.output;
    this.#options = options;
    this.#findings = new Findings(options.report);
  }

  /** What a failure or an interruption would now mean for the data. */
  get consequence(): string {
    return this.#consequence;
  }

  /** Returns false if anything was left out or differs, or was dropped without consent. @throws TransferError */
  async run(): Promise<boolean> {
    try {
      await this.#openSource();
      const { mode, isCheck, allowsDropped } = this.#options;
      const isComplete = isCheck
        ? await this.#check()
        : await this.#compare(await (mode === 'follow' ? this.#follow() : this.#copy()));
      if (this.#file?.isPartial) {
        this.#output.warn(
          `${this.#title} is only one file of an append-only directory, so keys may be missing or stale. Import the whole directory, with its manifest, and add --replace.`,
        );
        return false;
      }
      return isComplete && this.#findings.leftOut === 0 && (this.#findings.dropped === 0 || allowsDropped);
    } catch (error) {
      if (!(error instanceof TransferError) || error instanceof InvalidAddress) throw error;
      const said = /nothing was written/i.test(error.message) && this.#consequence.startsWith('Nothing');
      throw said ? error : new TransferError(`${error.message.replace(/\.$/, '')}.\n${this.#consequence}`);
    } finally {
      this.close();
    }
  }

  /** Starts the cut-over. Returns false unless a live import was waiting for it. */
  cutOver(): boolean {
    const start = this.#cutOver;
    this.#cutOver = undefined;
    start?.();
    return start !== undefined;
  }

  /** Releases everything and writes the report. Synchronous, so that a signal handler can call it. */
  close(): void {
    this.#output.progress = undefined;
    this.#source?.close();
    this.#file?.close();
    this.#target?.close();
    const report = this.#findings.close();
    if (report !== undefined) this.#output.say(`The complete list is in ${report}.`);
  }

  async #openSource(): Promise<void> {
    const { source, login, mode, compare } = this.#options;
    if (!isUrl(source)) {
      const stats = source === '-' ? fstatSync(0) : statSync(source, { throwIfNoEntry: false });
      // A mistyped URL may hold a password.
      const name = source.includes('@') && stats === undefined ? 'SOURCE' : source;
      if (stats === undefined)
        throw new TransferError(
          `${name} is not a file. Give an RDB file, an append-only file or directory, or a URL such as redis://host:6379`,
        );
      if (mode === 'follow') throw new TransferError('--follow needs a redis:// URL, not a file');
      if (compare === 'full' && (source === '-' || !(stats.isFile() || stats.isDirectory())))
        throw new TransferError(`--compare full reads the source twice, and ${source} is not a regular file`);
      this.#file = new FileSource(source);
      return;
    }
    const address = parseSourceAddress(source, login);
    checkSourcePassword(address, login);
    if (mode === 'follow' && address.database !== undefined)
      throw new TransferError(`--follow replicates all databases; remove /${address.database} from the URL`);
    this.#source = await Source.open(address, (message) => this.#output.warn(message));
    if (address.database === undefined) return;
    const others = [...(await this.#source.keyCounts()).keys()].filter(
      (database) => database !== address.database,
    );
    if (others.length > 0)
      this.#output.warn(
        `the URL selects database ${address.database}, so the keys in database ${others.join(', ')} are ignored. Without /${address.database}, all databases are read.`,
      );
  }

  get #title(): string {
    return this.#source?.title ?? this.#file!.title;
  }

  async #openTarget(): Promise<Target> {
    const cluster = await this.#host.openCluster();
    this.#target = new Target(this.#options.mode === 'follow' ? linearizableCluster(cluster) : cluster);
    return this.#target;
  }

  async #read(sink: Sink): Promise<Intake> {
    const intake = new Intake(sink, this.#findings, this.#source?.database);
    try {
      if (this.#source === undefined) await readFile(this.#file!, intake, this.#output);
      else await readServer(this.#source, intake, this.#output);
    } finally {
      intake.abortUnfinished();
    }
    return intake;
  }

  /** Returns false if the keys together exceed `maxmemory`. */
  async #check(): Promise<boolean> {
    const options = await this.#checkCluster();
    const { size } = options;
    this.#output.say(`Checking ${this.#title}. Nothing is written.`);
    await this.#file?.prepare(this.#host, this.#findings);
    // Only a check needs Lua.
    const sink = new (await import('./check.ts')).CheckSink(options, this.#findings);
    const intake = await this.#read(sink);
    await sink.flush();
    this.#output.progress = undefined;
    const rows = [...intake.databases]
      .sort(([a], [b]) => a - b)
      .map(([database, { keys, byType }]) => [
        String(database),
        ...[keys, ...TYPE_NAMES.map((name) => byType[name]), this.#findings.absent.get(database) ?? 0].map(
          formatCount,
        ),
      ]);
    this.#output.table([
      ['DB', 'KEYS', ...TYPE_NAMES.map((name) => name.toUpperCase()), 'LEFT OUT'],
      ...rows,
    ]);
    this.#output.say(
      `The source has ${plural(intake.keys, 'key')} (${formatBytes(intake.bytes)} as RDB) and ${librariesText(intake)}.`,
    );
    const { fits, message } = size?.assess() ?? { fits: true };
    if (message !== undefined) this.#output.say(message);
    if (fits && this.#findings.leftOut === 0) this.#output.say('Every key fits.');
    this.#listFindings('would be');
    if (fits) return true;
    const outcome = size?.evicts ? 'Keys would be evicted' : 'The import would stop with OOM';
    this.#output.say(`${outcome}, unless it replaces keys that Dure has. Raise maxmemory, or add nodes.`);
    return size?.evicts === true && this.#options.allowsEviction;
  }

  /** Takes the steps with which an import begins, as far as they write nothing. @throws TransferError as that import would */
  async #checkCluster(): Promise<CheckOptions> {
    const { mode, replace, needsCluster } = this.#options;
    const output = this.#output;
    if (mode === 'follow') await this.#source!.trackMaster();
    let target: Target;
    try {
      target = await this.#openTarget();
    } catch (error) {
      if (!(error instanceof TransferError) || needsCluster || mode === 'follow') throw error;
      output.warn(
        `checking against an empty cluster with Dure's default limits, because none answers: ${error.message}`,
      );
      return { limits: defaultLimits, size: undefined, target: undefined, used: [], replace };
    }
    const { cluster } = target;
    const limits = await readLoadLimits(cluster);
    const nodes = await readCapacities(cluster);
    const share = Math.min(1, cluster.replicas / cluster.nodes.length);
    const size = nodes.length === 0 ? undefined : new SizeEstimate(nodes, share);
    if (mode === 'follow')
      await mirroredDatabases({ source: this.#source!, target, findings: this.#findings, output, replace });
    const used = mode === 'follow' || replace ? [] : await this.#usedDatabases(target);
    if (used.length > 0 && this.#source !== undefined)
      output.say(`Dure already has keys in database ${used.join(', ')}, so --follow would need --replace.`);
    return { limits, size, target, used, replace };
  }

  /** A user may have the permission to load keys, but not to read them. */
  async #usedDatabases(target: Target): Promise<number[]> {
    try {
      return await usedDatabases(target, DATABASES);
    } catch (error) {
      if (!(error instanceof CommandRefused)) throw error;
      throw new TransferError(
        `the check needs permission to read Dure (+@read +select ~*), to find the keys that exist there: ${error.message}. With --replace, it does without`,
      );
    }
  }

  async #copy(): Promise<Copied> {
    const { replace, compare } = this.#options;
    const target = await this.#openTarget();
    // Fails before the source makes a snapshot if the user may not load keys.
    await readLoadLimits(target.cluster);
    await this.#file?.prepare(this.#host, this.#findings);
    const evictionsSince = await watchEvictions(target.cluster);
    const before = compare === 'none' ? new Map() : await this.#countKeys(target, DATABASES);
    const sample =
      this.#source === undefined && compare === 'sample' ? new FileSample(SAMPLE_KEYS) : undefined;
    const sink = new DureSink(target, this.#findings, replace, sample);
    if (this.#source !== undefined) this.#hasSourceWrites = await this.#source.watchWrites();
    this.#output.say(`Importing ${this.#title} into the cluster ${target.cluster.name}.`);
    this.#consequence =
      'The import is incomplete, and the keys written so far stay in Dure. To complete it, run it again; add --replace if the source has changed or was damaged.';
    const startedAt = performance.now();
    const intake = await this.#read(sink).finally(() => sink.loader.flush());
    this.#output.progress = undefined;
    const { keys, bytes, expired } = sink.loader;
    this.#output.say(
      `Imported ${plural(keys, 'key')} (${formatBytes(bytes)}) in ${formatDuration(performance.now() - startedAt)}.` +
        (expired > 0 ? ` ${plural(expired, 'key')} had expired.` : '') +
        (intake.libraries.size > 0 ? ` The source has ${librariesText(intake)}.` : ''),
    );
    this.#listFindings('was');
    return { target, before, evictions: await evictionsSince(), counts: intake.databases, sample };
  }

  async #follow(): Promise<Copied> {
    const source = this.#source!;
    const output = this.#output;
    const findings = this.#findings;
    const target = await this.#openTarget();
    await readLoadLimits(target.cluster);
    const evictionsSince = await watchEvictions(target.cluster);
    const context = { source, target, findings, output, replace: this.#options.replace };
    const mirrored = await mirroredDatabases(context);
    const before = await this.#countKeys(
      target,
      DATABASES.filter((database) => !mirrored.includes(database)),
    );
    const live = new LiveImport(context, mirrored);
    this.#consequence =
      'Dure may lack writes of the source: do not switch the clients. Run the import again with --follow --replace.';
    let watching: Promise<() => Promise<boolean>> | undefined;
    this.#cutOver = () => {
      output.say('Cutting over: applying the remaining writes. Another Ctrl-C aborts.');
      watching = source.watchWrites();
      // A write after the first count is noticed, and a write before it is applied.
      const cutOver = (): void => live.cutOver();
      watching.then(cutOver, cutOver);
    };
    output.say(`Importing ${this.#title} into the cluster ${target.cluster.name}.`);
    await live.run();
    output.progress = undefined;
    this.#hasSourceWrites = await watching!;
    this.#listFindings('was');
    const evictions = await evictionsSince();
    if (evictions !== undefined && !this.#options.allowsEviction) {
      output.say('Dure may lack keys of the source: do not switch the clients.');
      return { target, before, evictions };
    }
    const missing = [
      ...(findings.leftOut > 0 ? ['left out'] : []),
      ...(findings.dropped > 0 ? ['dropped'] : []),
      ...(evictions ? ['evicted'] : []),
    ];
    const except = missing.length > 0 ? `, except for what was ${missing.join(' or ')}` : '';
    output.say(
      (await this.#hasSourceWrites())
        ? `The source is still being written to. Dure has only its writes from before the signal${except}.`
        : `Dure has every write of the source${except}. Switch the clients to Dure now.`,
    );
    return { target, before, evictions };
  }

  /** Without the permission to count, returns nothing; the comparison then reports the refusal. */
  async #countKeys(target: Target, databases: readonly number[]): Promise<Map<number, number>> {
    try {
      return new Map(
        await Promise.all(
          databases.map(async (database) => [database, await target.count(database)] as const),
        ),
      );
    } catch (error) {
      if (!(error instanceof CommandRefused)) throw error;
      return new Map();
    }
  }

  #listFindings(verb: 'was' | 'would be'): void {
    const { dropped, shown } = this.#findings;
    this.#listLeftOut(verb);
    if (dropped === 0) return;
    this.#output.say(`${verb === 'was' ? 'Dropped' : 'Would be dropped'}: ${formatCount(dropped)}`);
    this.#list(shown.dropped, dropped);
    if (!this.#options.allowsDropped)
      this.#output.say('If the application does not need that, accept it with --allow-dropped.');
  }

  #listLeftOut(verb: 'was' | 'would be'): void {
    const { leftOut, byReason, shown } = this.#findings;
    if (leftOut === 0) return;
    const reasons = [...byReason]
      .filter(([, count]) => count > 0)
      .map(([reason, count]) => `${reason} ${formatCount(count)}`)
      .join(', ');
    this.#output.say(
      `${verb === 'was' ? 'Left out' : 'Would be left out'}: ${formatCount(leftOut)} (${reasons})`,
    );
    this.#list(shown.leftOut, leftOut);
    if (byReason.has('exists'))
      this.#output.say('Keys that exist in Dure were not changed. --replace overwrites them.');
  }

  #list(lines: readonly string[], total: number): void {
    for (const line of lines) this.#output.say(`  ${line}`);
    if (total > lines.length) this.#output.say(`  and ${formatCount(total - lines.length)} more`);
  }

  /** Returns false if keys were evicted, if the sides differ, or if a comparison was asked for and could not be made. */
  async #compare(copied: Copied): Promise<boolean> {
    const { compare, mustCompare, mode, allowsEviction } = this.#options;
    const { evictions } = copied;
    const output = this.#output;
    this.#consequence = 'The import has ended, but the comparison has not.';
    if (evictions !== undefined) {
      output.say(`${evictions.message}. The two sides were not compared.`);
      if (!allowsEviction) {
        output.say(EVICTION_ADVICE);
        return false;
      }
    }
    let isEqual = evictions === undefined || !mustCompare;
    try {
      if (compare !== 'none' && evictions === undefined && !this.#file?.isPartial)
        isEqual = await this.#compareSides(copied);
    } catch (error) {
      if (
        !(
          error instanceof CommandRefused &&
          (error.reply.code === 'NOPERM' || /unknown command/i.test(error.reply.text))
        )
      )
        throw error;
      output.progress = undefined;
      output.warn(
        `the two sides were not compared, because that needs permission to read both (+@read +select ~*): ${error.message}`,
      );
      isEqual = !mustCompare && this.#findings.differing === 0;
    }
    if (await this.#hasSourceWrites()) {
      const remedy =
        mode === 'follow'
          ? 'If the clients do not use Dure yet, stop all writers and import again with --follow --replace.'
          : 'Stop the writers and import again with --replace, or use --follow.';
      output.warn(
        `the source accepted writes ${mode === 'follow' ? 'after the signal' : 'during the import'}, which Dure may lack. ${remedy}`,
      );
      return false;
    }
    if (!isEqual && mode === 'follow' && evictions === undefined)
      output.say(
        'If clients already write to Dure, their writes appear as differences. Importing again would overwrite them.',
      );
    return isEqual;
  }

  async #compareSides({ target, before, counts, sample }: Copied): Promise<boolean> {
    const source = this.#source;
    const output = this.#output;
    const findings = this.#findings;
    const isFull = this.#options.compare === 'full';
    const comparison = new Comparison(target, findings, isFull);
    const databases = DATABASES.filter((database) => source?.includes(database) ?? true);
    output.progress = () => `Comparing: ${plural(comparison.compared, 'key')}`;
    const rows = await comparison.compareCounts((await source?.keyCounts()) ?? counts!, databases, before);
    output.table(
      [
        ['DB', 'SOURCE', 'DURE'],
        ...rows.map(({ database, source, dure }) => [
          String(database),
          formatCount(source),
          formatCount(dure),
        ]),
      ],
      ['', ...rows.map(({ remark }) => remark)],
    );
    if (source !== undefined)
      await comparison.compareWithServer(
        source,
        databases.filter((database) => !before.get(database)),
      );
    else if (sample !== undefined) await comparison.compareWithDigests(sample.keys);
    else await comparison.compareWithFile(this.#file!.items());
    output.progress = undefined;
    const { differing, shown } = findings;
    const keys = `${isFull ? 'all' : 'a sample of'} ${formatCount(comparison.compared)} ${comparison.compared === 1 ? 'key' : 'keys'}`;
    const expired =
      comparison.expired > 0 ? `, besides ${formatCount(comparison.expired)} that expired meanwhile` : '';
    output.say(
      `Compared the type, value and expiry of ${keys}: ${plural(differing, 'difference')}${expired}.`,
    );
    this.#list(shown.differing, differing);
    const areCountsExplained = rows.every(({ isExplained }) => isExplained);
    if (!areCountsExplained) output.say('The key counts differ.');
    return areCountsExplained && differing === 0;
  }
}

function librariesText({ libraries }: Intake): string {
  return plural(libraries.size, 'function library', 'function libraries');
}
