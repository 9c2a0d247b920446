/** Mutants of a client connection's flow control. `test/property/connection.test.ts` detects them. */

import { type Mutant, mutant } from './mutant.ts';

const file = 'src/server/flow-control.ts';

export const CONNECTION_MUTANTS: readonly Mutant[] = [
  {
    name: 'stall-timer-starts-only-at-pause',
    description: 'replies that pile up after a pause began start no stall timer',
    patches: [
      {
        file,
        original:
          'if (this.#hasBacklog) this.#stall.run(limits.outputStallMs);\n    else this.#stall.reset();',
        mutated: '',
      },
      {
        file,
        original: 'pause(): void {',
        mutated:
          'pause() { if (this.#connection.outputBytesQueued > 0) this.#stall.run(this.#host.limits.outputStallMs);',
      },
      {
        file,
        original: 'this.#onWritable = callback;',
        mutated: 'this.#onWritable = callback; this.pause();',
      },
      {
        file,
        original: '() => connection.regulate()',
        mutated: '() => { connection.regulate(); if (this.#isPaused) this.pause(); }',
      },
    ],
  },
  mutant(
    'discarded-input-not-read',
    'a paused connection that executes no more commands keeps its client from finishing a write',
    file,
    '!connection.discardsInput && ',
    '',
  ),
  mutant(
    'stalled-client-never-closed',
    'a client that can neither write nor be buffered for stays connected below the soft limit',
    file,
    'if (isDeadlocked || ',
    'if (',
  ),
  mutant(
    'pending-replies-exceed-hard-limit',
    'under a small hard limit, more commands start than their replies have room',
    file,
    'Math.min(limits.pendingBytesMax, limits.outputBytesHard / 8)',
    'limits.pendingBytesMax',
  ),
  mutant(
    'paused-socket-still-read',
    'the input of a paused connection is buffered without bound',
    file,
    'if (shouldPause) this.#socket.pause();',
    'if (shouldPause);',
  ),
];
