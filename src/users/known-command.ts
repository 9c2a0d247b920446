/**
 * What rights need to know of the table of commands (`src/commands/metadata.ts`), which stands above: a `Command` and a
 * `CommandTable` have it.
 */

export interface KnownCommand {
  /** Its number, below that of all commands. */
  readonly index: number;
  /** `get`, `client|list`. */
  readonly fullName: string;
  /** Strangers may give it too: AUTH, say. */
  readonly beforeAuth: boolean;
  readonly spec: {
    /** Without `@`, apart by spaces. */
    readonly categories: string;
    readonly keys?: { readonly flags: string };
    readonly channels?: 'publish' | 'subscribe' | 'pattern';
  };
  readonly subcommands: ReadonlyMap<string, KnownCommand> | undefined;
}

export interface KnownCommands {
  /** Commands and subcommands together, by their `index`. */
  readonly all: readonly KnownCommand[];
  /** The command of `get` or `client|list`. */
  findFull(fullName: string): KnownCommand | undefined;
}
