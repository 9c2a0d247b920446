/**
 * Loaded into a node with `--import`: finds its longest turn in processor time, which a busy machine does not stretch as it does the
 * delay of a timer. One SIGUSR2 begins to watch, the next one ends that; each is answered by a line of output.
 *
 * What is measured is the time of the main thread between two runs of a timer of 1 ms, so a turn is told as up to that much too long.
 */

import { isMainThread } from 'node:worker_threads';

let timer: NodeJS.Timeout | undefined;
let lastUs = 0;
let longestUs = 0;

function threadUs(): number {
  const { user, system } = process.threadCpuUsage();
  return user + system;
}

function look(): void {
  const nowUs = threadUs();
  longestUs = Math.max(longestUs, nowUs - lastUs);
  lastUs = nowUs;
}

function beginOrEnd(): void {
  if (timer === undefined) {
    longestUs = 0;
    lastUs = threadUs();
    timer = setInterval(look, 1).unref();
  } else {
    look();
    clearInterval(timer);
    timer = undefined;
  }
  console.log(`longest turn: ${longestUs}`);
}

if (isMainThread) process.on('SIGUSR2', beginOrEnd);
