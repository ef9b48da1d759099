import { type Fault, type History, lastingKey, ownKey } from './history'

/** A key may outlive its program by the time to live and this much. */
export const OUTLIVES_MS_MAX = 15_000
/** After a fault of nodes, connections and suspicions take this long to recover. */
const RECOVERY_MS = 3_000

/** Each returns what is wrong, in words. */
export const CHECKERS = {
  /** While a program has reason to trust its lease, its keys exist. */
  'ended while trusted': ({ runs, scans }) =>
    runs.flatMap((run) => {
      const during = scans.filter((s) => s.beganMs > run.writtenMs && s.endedMs < run.overMs)
      const keys = [ownKey(run), lastingKey(run.program)]
      const lacking = during.find(({ values }) => keys.some((key) => values.get(key) !== run.id))
      return lacking === undefined ? [] : [`run ${run.id} lacks a key at ${lacking.beganMs}`]
    }),

  /** A program that can reach a majority keeps its lease. */
  'lost without a cause': ({ runs, faults }) =>
    runs.flatMap((run) => {
      if (run.cause !== 'lost') return []
      const near = within(faults, run.overMs - run.ttlMs - RECOVERY_MS, run.overMs)
      const isExcused = concerns(near, run.program) || isOutage(near)
      return isExcused ? [] : [`run ${run.id} was lost at ${run.overMs}: ${run.reason}`]
    }),

  /** A fault of the cluster deletes no key of a program that lives and takes its lease again. */
  'deleted in an outage': ({ runs, faults, scans }) =>
    runs.flatMap((run) => {
      // With less time, a program may not have connected again.
      if (run.cause !== 'lost' || run.ttlMs <= RECOVERY_MS || run.writtenMs > run.overMs) return []
      const later = runs.filter(
        ({ program, fence }) => program === run.program && fence > run.fence,
      )
      const untilMs = Math.min(...later.map(({ writtenMs }) => writtenMs))
      const near = within(faults, run.overMs - run.ttlMs, untilMs)
      if (!Number.isFinite(untilMs) || concerns(near, run.program)) return []
      const during = scans.filter((s) => s.beganMs > run.writtenMs && s.beganMs < untilMs)
      const lacking = during.find(({ values }) => !values.has(lastingKey(run.program)))
      return lacking === undefined ? [] : [`run ${run.id} lacks its key at ${lacking.beganMs}`]
    }),

  /** The time counts from the end of the run, or of the last outage. */
  'outlived its lease': ({ runs, faults, scans }) =>
    runs.flatMap((run) => {
      const isLate = (atMs: number) => {
        const fromMs = atMs - run.ttlMs - OUTLIVES_MS_MAX
        return fromMs > run.overMs && !isOutage(within(faults, fromMs, atMs))
      }
      const late = scans.find(
        ({ beganMs, values }) => isLate(beganMs) && [...values.values()].includes(run.id),
      )
      return late === undefined ? [] : [`run ${run.id} still has a key at ${late.beganMs}`]
    }),

  'late write': ({ lateWrites }) =>
    lateWrites.flatMap(({ what, outcome }) =>
      outcome === 'CASSIO_FENCED' ? [] : [`${what}: ${outcome}`],
    ),

  "another writer's key deleted": ({ takenOver, scans }) =>
    takenOver.filter((key) => scans.at(-1)?.values.get(key) !== 'other'),

  'record or beat left': ({ leftovers }) => leftovers,
} satisfies Record<string, (history: History) => readonly string[]>

export type CheckerName = keyof typeof CHECKERS

export function violationsOf(history: History): string[] {
  return Object.entries(CHECKERS).flatMap(([name, check]) =>
    check(history).map((found) => `${name}: ${found}`),
  )
}

function within(faults: readonly Fault[], fromMs: number, toMs: number): Fault[] {
  return faults.filter((fault) => fault.toMs >= fromMs && fault.fromMs <= toMs)
}

function concerns(faults: readonly Fault[], program: number): boolean {
  return faults.some(({ reach }) => [reach].flat().includes(program))
}

/** Two faults of single nodes in a row count too: the first node may not have recovered. */
function isOutage(faults: readonly Fault[]): boolean {
  const minor = faults.filter(({ reach }) => reach === 'minor')
  return minor.length > 1 || faults.some(({ reach }) => reach === 'outage')
}
