/**
 * A program that stands for one of a machine's processes: it greets each connection of the shared port with its argument. It
 * uses up its file descriptors on the message `exhaust`, frees them on `free`, and echoes both.
 */

import { closeSync, openSync } from 'node:fs';
import { SupervisorLink } from '../../src/main/machine/supervisor-link.ts';

const link = new SupervisorLink();
const held: number[] = [];

function exhaust(): void {
  try {
    while (held.length < 10_000) held.push(openSync('/dev/null', 'r'));
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EMFILE') throw error;
  }
}

process.on('message', (message) => {
  if (typeof message !== 'string') return;
  if (message === 'exhaust') exhaust();
  else for (const descriptor of held.splice(0)) closeSync(descriptor);
  process.send!(message);
});
link.onConnection = (socket) => socket.on('error', () => {}).end(process.argv[2]!);
link.accept('always');
