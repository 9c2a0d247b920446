/** No command of `dure` drops an option that it was given. The tests walk the whole command tree, and run no action. */

import assert from 'node:assert/strict';
import { mock, test } from 'node:test';
import { Command, CommanderError, type Option } from 'commander';
import { RepeatableOption } from '../../../src/main/cli/option-rules.ts';

let loads = 0;

/** Returns a new command tree, because a parse leaves its state in it. */
async function newProgram(): Promise<Command> {
  const writes = [process.stdout.write, process.stderr.write] as const;
  const parse = mock.method(Command.prototype, 'parseAsync', async () => {});
  await import(`../../../src/main/cli.ts?${loads++}`);
  const program = parse.mock.calls[0]!.this as Command;
  parse.mock.restore();
  [process.stdout.write, process.stderr.write] = writes;
  for (const command of commandsOf(program)) command.configureOutput({ writeErr: () => {} }).action(() => {});
  return program;
}

function commandsOf(command: Command): Command[] {
  return [command, ...command.commands.flatMap(commandsOf)];
}

function pathOf(command: Command): string[] {
  return command.parent === null ? [] : [...pathOf(command.parent), command.name()];
}

const samples = ['1', '2', '1h', '2h', '1MiB', '2MiB', 'SET', 'DEL', 'oldest', 'latest'];

/** Returns two values that the option accepts. */
function valuesOf(option: Option): string[] {
  const isAccepted = (text: string): boolean => {
    try {
      option.parseArg?.(text, undefined);
      return true;
    } catch {
      return false;
    }
  };
  const values = (option.argChoices ?? samples).filter(isAccepted).slice(0, 2);
  assert.equal(values.length, 2, `add two values of ${option.long} to the samples`);
  return values;
}

async function refusalOf(words: string): Promise<string | undefined> {
  try {
    await (await newProgram()).parseAsync(words.split(' '), { from: 'user' });
    return undefined;
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    return error.message;
  }
}

test('every option that is given two values uses both, or is refused', async () => {
  const repeatable: string[] = [];
  let refused = 0;
  for (const command of commandsOf(await newProgram()))
    for (const option of command.options.filter(({ required, optional }) => required || optional)) {
      const name = [...pathOf(command), option.long].join(' ');
      const values = valuesOf(option);
      const parse = () => command.parseOptions(values.flatMap((value) => [option.long!, value]));
      if (option instanceof RepeatableOption) {
        parse();
        assert.equal(command.getOptionValue(option.attributeName()).length, 2, name);
        repeatable.push(name);
        continue;
      }
      assert.doesNotMatch(option.description, /be repeated/, `${name} must be a RepeatableOption`);
      assert.throws(
        parse,
        { message: `error: ${option.long} takes one value, but was given several; nothing was done` },
        name,
      );
      refused++;
    }
  assert.ok(repeatable.includes('restore --prefix'));
  assert.ok(refused > 300, `${refused} options`);
});

test('a command line is refused if a part of it would have no effect', async () => {
  const cases = [
    ['status -c a.yaml --config=b.yaml', /--config takes one value/],
    ['backup prune b --keep 7 --keep 1', /--keep takes one value/],
    ['restore b --users --no-users', /--users and --no-users contradict each other/],
    ['backup verify b --full', /--full is an option of "dure backup", and has no effect on "verify"/],
    ['dev restart n1 --nodes 5', /--nodes is an option of "dure dev"/],
    ['autoscale pod-start --id a --volume v --dry-run', /--dry-run is an option of "dure autoscale"/],
    ['dev --engine memory --storage-engine lsm', /cannot be used with/],
    ['status --all --storage', /cannot be used with/],
    ['status --watch --check', /cannot be used with/],
    ['policy set a: PA/EL --database=', /Expected a number/],
    ['backup bucket/prefix --s3-endpoint https://s3.example.com', /needs a location such as s3:/],
    ['backup list bucket --s3-addressing path', /needs a location such as s3:/],
    ['restore bucket --s3-endpoint https://s3.example.com', /needs a location such as s3:/],
  ] as const;
  for (const [words, refusal] of cases) assert.match((await refusalOf(words)) ?? 'accepted', refusal, words);
});

test('a command line that loses nothing is accepted', async () => {
  for (const words of [
    'status --json --json --node a:1 --node a:1',
    'backup list s3://bucket --json --s3-addressing path --node a:1',
    'backup b --may-shrink 1 --may-shrink 2,3',
    'dev restart n1 --data-dir d',
  ])
    assert.equal(await refusalOf(words), undefined, words);
});
