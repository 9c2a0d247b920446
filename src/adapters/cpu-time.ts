/** The CPU time of the calling thread. */

/** Returns the CPU time used by this thread, or by the process on older Node.js releases. */
export function cpuTimeMs(): number {
  const { user, system } = process.threadCpuUsage?.() ?? process.cpuUsage();
  return (user + system) / 1000;
}
