/**
 * The log port: structured events. `event` is a constant kebab-case name that can be searched and counted;
 * variable data goes into `fields`. The `alarm` level means that an operator must act.
 */

export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'alarm';

export type LogFields = Readonly<Record<string, string | number | boolean | undefined>>;

export interface Log {
  write(level: LogLevel, event: string, fields?: LogFields): void;
}

/** Discards all events. For tests. */
export const LOG_SILENT: Log = { write: () => {} };
