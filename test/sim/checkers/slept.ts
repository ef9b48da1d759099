import type { History } from '../history'

/** Whether the run has a sleep that only the wall clocks count. Nodes see it as a jump. */
export function hasUncountedSleep({ plan }: History): boolean {
  return plan.faults.some(({ action }) => action.type === 'sleep' && action.clocks === 'wall')
}

/** For how long all machines have slept between two times. No deadline can be kept meanwhile. */
export function sleptMs({ plan, faults }: History, fromMs: number, toMs: number): number {
  const begun = faults.find(({ kind }) => kind === 'sleep')
  if (begun === undefined) return 0
  const endMs = begun.atMs + plan.faults.find(({ kind }) => kind === 'sleep')!.forMs
  return Math.max(0, Math.min(toMs, endMs) - Math.max(fromMs, begun.atMs))
}
