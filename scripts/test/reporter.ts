/** A reporter for `node --test` that writes one JSON line for each result, from which the runner counts and times. */

import { relative } from 'node:path';
import type { TestEvent } from 'node:test/reporters';

export type Result =
  | { readonly kind: 'passed' }
  | { readonly kind: 'skipped'; readonly text: string }
  | { readonly kind: 'failed'; readonly text: string }
  /** An error after the end of its test. It explains the failure of a file, which says only "test failed". */
  | { readonly kind: 'late-error'; readonly text: string }
  /** A test's diagnostic that starts with `note: `. The summary repeats it. */
  | { readonly kind: 'note'; readonly text: string }
  /** The duration of a top-level test or suite. */
  | { readonly kind: 'time'; readonly file: string; readonly seconds: number };

const errorLinesMax = 20;
const errorColumnsMax = 300;

function describeFailure(name: string, error: Error): string {
  const cause = error.cause instanceof Error ? error.cause : error;
  const lines = `  error: ${cause.stack ?? cause.message}`.split('\n', errorLinesMax);
  return [name, ...lines.map((line) => line.slice(0, errorColumnsMax))].join('\n');
}

function* resultsOf(event: TestEvent): Generator<Result> {
  if (event.type === 'test:diagnostic') {
    const { message } = event.data;
    if (message.startsWith('note: ')) yield { kind: 'note', text: message };
    if (/^Error: .* asynchronous activity /.test(message))
      yield { kind: 'late-error', text: message.slice('Error: '.length) };
  }
  if (event.type !== 'test:pass' && event.type !== 'test:fail') return;
  const { name, nesting, file, skip, details } = event.data;
  if (nesting === 0 && file !== undefined)
    yield { kind: 'time', file: relative('.', file), seconds: details.duration_ms / 1000 };
  if (event.type === 'test:fail') {
    const { error } = event.data.details;
    const isOnlyParent = 'failureType' in error && error.failureType === 'subtestsFailed';
    if (!isOnlyParent) yield { kind: 'failed', text: describeFailure(name, error) };
  } else if (skip !== undefined && skip !== false) yield { kind: 'skipped', text: `${name}: ${skip}` };
  else if (details.type !== 'suite') yield { kind: 'passed' };
}

export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  for await (const event of events)
    for (const result of resultsOf(event)) yield `${JSON.stringify(result)}\n`;
}
