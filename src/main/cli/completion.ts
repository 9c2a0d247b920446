/**
 * `dure completion bash | zsh | fish`: generates a shell script that completes commands, flags and their
 * values.
 *
 * Like `--help`, the script is generated from the command definitions, so no flag can be missing. It
 * determines the current subcommand (`/node/leave`) and contains all candidates, so completion starts no
 * process.
 */

import type { Command, Help, Option } from 'commander';
import { SETTINGS } from '../config/schema.ts';

export const SHELLS = ['bash', 'zsh', 'fish'] as const;
export type Shell = (typeof SHELLS)[number];

/** Candidates for a flag's value: a fixed list, files, directories, or unknown. */
type Values = readonly string[] | 'files' | 'directories' | 'anything';

interface Flag {
  /** The long name and then the short one: `--config`, `-c`. */
  readonly names: readonly string[];
  readonly description: string;
  /** Undefined if the flag takes no value. */
  readonly values: Values | undefined;
}

/** A command with its subcommands and flags. */
interface CommandSpec {
  /** `/node/leave`; empty for `dure` itself. */
  readonly path: string;
  readonly commands: readonly { readonly name: string; readonly description: string }[];
  readonly flags: readonly Flag[];
}

function specsOf(command: Command, path: string, help: Help): readonly CommandSpec[] {
  const inner = help.visibleCommands(command).filter((each) => each.name() !== 'help');
  const spec: CommandSpec = {
    path,
    commands: inner.map((each) => ({ name: each.name(), description: each.description() })),
    flags: help.visibleOptions(command).map(flagOf),
  };
  return [spec, ...inner.flatMap((each) => specsOf(each, `${path}/${each.name()}`, help))];
}

function flagOf(option: Option): Flag {
  const names = [option.long, option.short].filter((name) => name !== undefined);
  const takesValue = option.required || option.optional;
  return { names, description: option.description, values: takesValue ? valuesOf(option) : undefined };
}

function valuesOf(option: Option): Values {
  const setting = SETTINGS.find(({ flag }) => flag === option.name());
  const { enum: words, type } = setting?.schema ?? {};
  if (words !== undefined) return words.map(String);
  if (type === 'boolean') return ['true', 'false'];
  if (/<file>/.test(option.flags) || setting?.path.endsWith('File')) return 'files';
  return /<directory>/.test(option.flags) || setting?.path.endsWith('Dir') ? 'directories' : 'anything';
}

/** @param program the root command */
export function completionScript(program: Command, shell: Shell): string {
  const specs = specsOf(program, '', program.createHelp());
  const script = { bash: bashScript, zsh: zshScript, fish: fishScript }[shell];
  return `${script(specs)}\n`;
}

/** Quotes a word for bash or zsh. */
function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

/** Returns the paths of all subcommands. */
function pathsOf(specs: readonly CommandSpec[]): string[] {
  return specs.slice(1).map(({ path }) => path);
}

/** Returns a `case` branch, matching `PATH:FLAG`, for each flag that takes a value. */
function valueCases(specs: readonly CommandSpec[], lineOf: (values: Values) => string): readonly string[] {
  return specs.flatMap(({ path, flags }) =>
    flags.flatMap(({ names, values }) =>
      values === undefined
        ? []
        : [`    ${names.map((name) => quoted(`${path}:${name}`)).join('|')}) ${lineOf(values)}; return ;;`],
    ),
  );
}

/**
 * Returns the `case` statements shared by bash and zsh: complete a flag's value, or else subcommands and
 * flags.
 */
function cases(
  specs: readonly CommandSpec[],
  complete: (values: Values) => string,
  words: readonly string[],
): string[] {
  return [
    '  case "$at:$before" in',
    ...valueCases(specs, complete),
    '  esac',
    '  case "$at" in',
    ...words,
    '  esac',
  ];
}

function bashScript(specs: readonly CommandSpec[]): string {
  const complete = (values: Values): string => {
    if (values === 'files') return 'COMPREPLY=($(compgen -f -- "$typed"))';
    if (values === 'directories') return 'COMPREPLY=($(compgen -d -- "$typed"))';
    return values === 'anything'
      ? 'COMPREPLY=()'
      : `COMPREPLY=($(compgen -W ${quoted(values.join(' '))} -- "$typed"))`;
  };
  const words = specs.map(({ path, commands, flags }) => {
    const all = [...commands.map(({ name }) => name), ...flags.map(({ names }) => names[0]!)];
    return `    ${quoted(path)}) words=${quoted(all.join(' '))} ;;`;
  });
  return [
    '# Completion of dure in bash: source <(dure completion bash)',
    '_dure() {',
    `  local typed=\${COMP_WORDS[COMP_CWORD]} before=\${COMP_WORDS[COMP_CWORD-1]} at="" words="" i`,
    '  for ((i = 1; i < COMP_CWORD; i++)); do',
    `    case "$at/\${COMP_WORDS[i]}" in ${pathsOf(specs).join('|')}) at="$at/\${COMP_WORDS[i]}" ;; esac`,
    '  done',
    ...cases(specs, complete, words),
    '  COMPREPLY=($(compgen -W "$words" -- "$typed"))',
    '}',
    'complete -F _dure dure',
  ].join('\n');
}

function zshScript(specs: readonly CommandSpec[]): string {
  const complete = (values: Values): string => {
    if (values === 'files') return '_files';
    if (values === 'directories') return '_files -/';
    return values === 'anything' ? ':' : `compadd -- ${values.map(quoted).join(' ')}`;
  };
  const described = (name: string, description: string): string =>
    quoted(`${name.replaceAll(':', '\\:')}:${description}`);
  const words = specs.map(({ path, commands, flags }) => {
    const names = commands.map(({ name, description }) => described(name, description));
    const options = flags.map(({ names: [name], description }) => described(name!, description));
    return `    ${quoted(path)}) commands=(${names.join(' ')}); flags=(${options.join(' ')}) ;;`;
  });
  return [
    '#compdef dure',
    '# Completion of dure in zsh, after compinit: source <(dure completion zsh)',
    '_dure() {',
    `  local before=\${words[CURRENT-1]} at="" i`,
    '  local -a commands flags',
    '  for ((i = 2; i < CURRENT; i++)); do',
    `    case "$at/\${words[i]}" in ${pathsOf(specs).join('|')}) at="$at/\${words[i]}" ;; esac`,
    '  done',
    ...cases(specs, complete, words),
    `  (( \${#commands} )) && _describe 'command' commands`,
    "  _describe -o 'option' flags",
    '}',
    'compdef _dure dure',
  ].join('\n');
}

function fishScript(specs: readonly CommandSpec[]): string {
  const lines = specs.flatMap(({ path, commands, flags }) => {
    const at = `complete -c dure -n ${quoted(`test (__dure_at) = "at${path}"`)}`;
    return [
      ...commands.map(
        ({ name, description }) => `${at} -a ${fishQuoted(name)} -d ${fishQuoted(description)}`,
      ),
      ...flags.map(({ names, description, values }) => {
        const [long, short] = names;
        const letters = short === undefined ? '' : ` -s ${short.slice(1)}`;
        return `${at} -l ${long!.slice(2)}${letters}${fishValues(values)} -d ${fishQuoted(description)}`;
      }),
    ];
  });
  return [
    '# Completion of dure in fish: dure completion fish | source',
    'function __dure_at',
    '  set -l at ""',
    '  for word in (commandline -opc)[2..-1]',
    `    if contains -- "$at/$word" ${pathsOf(specs).join(' ')}`,
    '      set at "$at/$word"',
    '    end',
    '  end',
    '  echo "at$at"',
    'end',
    'complete -c dure -f',
    ...lines,
  ].join('\n');
}

function fishValues(values: Values | undefined): string {
  if (values === undefined) return '';
  if (values === 'files') return ' -r -F';
  if (values === 'directories') return " -x -a '(__fish_complete_directories)'";
  return values === 'anything' ? ' -x' : ` -x -a ${fishQuoted(values.join(' '))}`;
}

/** Quotes a word for fish, where a backslash is special inside single quotes. */
function fishQuoted(text: string): string {
  return `'${text.replaceAll('\\', '\\\\').replaceAll("'", "\\'")}'`;
}
