import { formatFailure } from './report'
import { type RunResult, runSeed } from './run'
import { Summary } from './summary'

export interface SwarmResult {
  readonly summary: Summary
  /** What each failing seed has to say. */
  readonly failures: readonly string[]
}

/** Runs seeds one after the other in this process, for tests; the command has processes for them. */
export async function runSwarm(seeds: Iterable<number>): Promise<SwarmResult> {
  const summary = new Summary()
  const failures: string[] = []
  for (const seed of seeds) {
    const { result, wallMs, cpuMs } = await measured(() => runSeed(seed))
    summary.add(result, wallMs, cpuMs)
    if (result.violations.length > 0) {
      summary.addFailure(result.violations.map(({ rule }) => rule))
      failures.push(formatFailure(result))
    }
  }
  return { summary, failures }
}

export async function measured(
  run: () => Promise<RunResult>,
): Promise<{ result: RunResult; wallMs: number; cpuMs: number }> {
  const startMs = performance.now()
  const startCpu = process.cpuUsage()
  const result = await run()
  const { user, system } = process.cpuUsage(startCpu)
  return { result, wallMs: performance.now() - startMs, cpuMs: (user + system) / 1_000 }
}

/** `from`, `from` + `step`, … up to `to`. */
export function* range(from: number, to: number, step = 1): Generator<number> {
  for (let seed = from; seed <= to; seed += step) yield seed
}
