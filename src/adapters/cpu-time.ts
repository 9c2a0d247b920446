/** The CPU time of the calling thread. */

/** Returns the CPU time used by this thread. */
export function cpuTimeMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}
