/**
 * The view of the command table (`src/commands/metadata.ts`) that permission checks need. The table is in a
 * higher layer, whose `Command` and `CommandTable` satisfy these interfaces.
 */

export interface KnownCommand {
  /** The command's position in `KnownCommands.all`. */
  readonly index: number;
  /** For example `get` or `client|list`. */
  readonly fullName: string;
  /** Allowed before authentication, like AUTH. */
  readonly beforeAuth: boolean;
  readonly spec: {
    /** Space-separated, without `@`. */
    readonly categories: string;
    readonly keys?: { readonly flags: string };
    readonly channels?: 'publish' | 'subscribe' | 'pattern';
  };
  readonly subcommands: ReadonlyMap<string, KnownCommand> | undefined;
}

export interface KnownCommands {
  /** All commands and subcommands, by `index`. */
  readonly all: readonly KnownCommand[];
  /** Finds a command by its full name, such as `get` or `client|list`. */
  findFull(fullName: string): KnownCommand | undefined;
}
