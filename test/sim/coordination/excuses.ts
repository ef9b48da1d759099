// What faults excuse. A rule about time or success applies wherever these functions find no excuse.
import type { Fault } from '../leases/history'
import { type Call, type History, NEVER } from './history'

/** A dead caller's place is free after its `ttlMs` and this margin, as the guide to locks says. */
export const DEAD_MARGIN_MS = 15_000
/** After a fault, connections and suspicions take this long to recover. */
export const RECOVERY_MS = 5_000
/** Without faults, a request has taken effect after this time. */
export const ARRIVAL_MS = 250

/** When the call ended, or its program was killed. */
export function overMs({ endedMs, client }: Call): number {
  return Math.min(endedMs, client.killedMs)
}

/** Whether a fault of the nodes or of the call's program may have been felt in this time. */
export function isDisturbed(
  history: History,
  call: Call,
  fromMs = call.beganMs,
  toMs = overMs(call),
): boolean {
  return faultsOf(history, call, fromMs - RECOVERY_MS, toMs).length > 0
}

/** How long the call's program did not run between these times. */
export function pausedMs(history: History, call: Call, fromMs: number, toMs: number): number {
  return faultsOf(history, call, fromMs, toMs)
    .filter(({ what }) => /^pause (a program|a holder|everything)/.test(what))
    .reduce((sum, fault) => sum + fault.toMs - Math.max(fault.fromMs, fromMs), 0)
}

/**
 * Returns the time until which a call may have an entry in its line. A caller that was disturbed
 * may have failed to leave, so its entry counts as that of a dead one.
 */
export function inLineUntilMs(history: History, call: Call, ttlMs: number): number {
  const hold = history.holds.find((each) => each.call === call)
  const letGoMs = Math.max(call.endedMs, hold?.releasedMs ?? 0)
  const { killedMs } = call.client
  if (Math.min(letGoMs, killedMs) === NEVER) return NEVER
  if (killedMs > letGoMs + ARRIVAL_MS) {
    if (!isDisturbed(history, call, call.beganMs, letGoMs + ARRIVAL_MS)) return letGoMs + ARRIVAL_MS
  }
  // Its last request may be held up for as long as the fault lasts.
  const goneMs = Math.min(letGoMs, killedMs)
  const holdUps = faultsOf(history, call, goneMs - RECOVERY_MS, goneMs + ARRIVAL_MS).filter(
    ({ what }) => !/^kill a (program|holder)/.test(what),
  )
  return Math.max(goneMs, ...holdUps.map(({ toMs }) => toMs)) + ARRIVAL_MS + ttlMs + DEAD_MARGIN_MS
}

function faultsOf({ faults }: History, { client }: Call, fromMs: number, toMs: number): Fault[] {
  return faults.filter(({ reach, ...fault }) => {
    const isFelt = typeof reach === 'string' || [reach].flat().includes(client.program)
    return isFelt && fault.toMs >= fromMs && fault.fromMs <= toMs
  })
}
