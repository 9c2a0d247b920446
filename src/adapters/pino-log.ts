/**
 * The log port on pino: one JSON object per line, or colored text for a terminal.
 *
 * An `alarm` is an error with `alarm: true`, so that an alerting rule can match it. Lines are written
 * synchronously: Dure logs events, not requests, and the last lines before a crash matter most.
 */

import { type DestinationStream, type Logger, pino, stdTimeFunctions } from 'pino';
import { escapeControls } from '../base/control-characters.ts';
import type { Log, LogFields, LogLevel } from '../ports/log.ts';

export type LogFormat = 'auto' | 'json' | 'pretty';
export type LogLevelMin = 'debug' | 'info' | 'warn' | 'error' | 'silent';

export interface PinoLogOptions {
  readonly level: LogLevelMin;
  /** `auto`: pretty when the output is a terminal, JSON otherwise. */
  readonly format: LogFormat;
  /** Included in every JSON line as `node`. */
  readonly nodeId: string;
  /** True if pretty lines name the node too, because several processes share the output. */
  readonly isShared?: boolean;
  /** File descriptor to write to. Defaults to 1 (standard output). */
  readonly descriptor?: number;
  /** Whether pretty lines are colored. Defaults to true on a terminal. */
  readonly colors?: boolean;
}

/** Line ends and colours. Those of a field are escaped already, because both formats write fields as JSON. */
const ownSequences = /(\n|\x1b\[\d+m)/;

export class PinoLog implements Log {
  readonly #logger: Logger;
  readonly #stream: DestinationStream;

  private constructor(logger: Logger, stream: DestinationStream) {
    this.#logger = logger;
    this.#stream = stream;
  }

  static async open(options: PinoLogOptions): Promise<PinoLog> {
    const descriptor = options.descriptor ?? 1;
    const terminal = process.stdout.isTTY === true && descriptor === 1;
    const pretty = options.format === 'pretty' || (options.format === 'auto' && terminal);
    const file = pino.destination({ dest: descriptor, sync: true });
    // The reader of the output may exit first, which must not crash this process.
    file.on('error', () => {});
    const format = pretty ? await prettyFormat(options.colors ?? terminal) : (line: string) => line;
    const stream = { write: (line: string) => file.write(escapeControls(format(line), ownSequences)) };
    const prettyBase = options.isShared === true ? { name: options.nodeId } : null;
    const logger = pino(
      {
        level: options.level,
        base: pretty ? prettyBase : { node: options.nodeId },
        messageKey: 'event',
        timestamp: stdTimeFunctions.isoTime,
        formatters: { level: (label) => ({ level: label }) },
      },
      stream,
    );
    return new PinoLog(logger, file);
  }

  write(level: LogLevel, event: string, fields: LogFields = {}): void {
    if (level === 'alarm') this.#logger.error({ ...fields, alarm: true }, event);
    else this.#logger[level](fields, event);
  }

  /** Writes out buffered lines. Called before the process exits. */
  flush(): void {
    (this.#stream as { flushSync?: () => void }).flushSync?.();
  }
}

async function prettyFormat(colorize: boolean): Promise<(line: string) => string> {
  // Loaded only when needed.
  const { prettyFactory } = await import('pino-pretty');
  return prettyFactory({
    colorize,
    singleLine: true,
    translateTime: 'SYS:HH:MM:ss.l',
    ignore: 'pid,hostname,node',
    messageKey: 'event',
  });
}
