const RUNS = 5

/**
 * Returns the processor time of the fastest of several runs. Compilation, garbage collection and
 * other programs only ever add to a run's time.
 */
export function leastProcessorMs(run: () => unknown): number {
  const times = Array.from({ length: RUNS }, () => {
    const before = process.cpuUsage()
    run()
    const { user, system } = process.cpuUsage(before)
    return (user + system) / 1_000
  })
  return Math.min(...times)
}
