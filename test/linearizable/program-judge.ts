/**
 * Judges the calls on one key by what programs see: calls, answers, and when each began and ended.
 * The rules are in test/sim/README.md, under "Runs of programs".
 */
import { explain } from './explain'
import { judgeLevels } from './program-levels'
import {
  formatProgramCall,
  type ProgramCall,
  ProgramModel,
  type ProgramRules,
} from './program-model'
import { findOrder } from './search'

export interface Circumstances {
  /** When faults or changes of members were in effect. Empty in a healthy run. */
  readonly faults: readonly { readonly begin: number; readonly end: number }[]
  /** While clocks jump, a write of unknown outcome may beat the client's next one. */
  readonly clocksJump?: boolean
  /** The nodes' clocks differ, so they may put writes at ONE into any order. */
  readonly hasSkew?: boolean
}

export interface Judgement {
  readonly violations: readonly { readonly rule: string; readonly message: string }[]
}

/** Limits the searches that only name a violation. */
const NAMING_STEPS_MAX = 20_000
const CONTEXT_CALLS_MAX = 12

/** @param calls All calls on one key, in the order in which they were made. */
export function judgeKey(calls: readonly ProgramCall[], circumstances: Circumstances): Judgement {
  const { faults, clocksJump, hasSkew } = circumstances
  const violations = calls
    .filter((call) => faults.length === 0 && call.outcome === 'unknown' && !call.isAbandoned)
    // The manual promises this for a majority only.
    .filter(({ level }) => level === undefined)
    .map((call) => ({ rule: 'healthy-unknown', message: formatProgramCall(call) }))
  if (calls.some(({ level }) => level !== undefined)) {
    const violation = judgeLevels(calls, faults.length === 0 && !hasSkew)
    return { violations: violation === undefined ? violations : [violation, ...violations] }
  }
  const rules: ProgramRules = { ordered: clocksJump ? 'answered' : 'all' }
  const found = findOrder(calls, new ProgramModel(calls, rules))
  if (found.verdict === 'linearizable') return { violations }

  const around = callsAround(calls, found.stuck)
  const rule = found.verdict === 'undecided' ? 'undecided' : nameViolation(calls, around, rules)
  const message = [
    explain(found, new ProgramModel(calls, rules)),
    'Those, and the writes that ended last or were under way, in the order of the calls:',
    ...around.map((call) => `  ${formatProgramCall(call)}`),
  ].join('\n')
  violations.unshift({ rule, message })
  return { violations }
}

/** Names a violation after the first relaxation of the rules that explains the answers. */
function nameViolation(
  calls: readonly ProgramCall[],
  suspects: readonly ProgramCall[],
  rules: ProgramRules,
): string {
  const explains = (relaxed: ProgramRules, all = calls) =>
    findOrder(all, new ProgramModel(all, relaxed), NAMING_STEPS_MAX).verdict === 'linearizable'
  if (explains({ ...rules, ordered: 'answered' })) return 'order-after-unknown'
  if (explains({ ...rules, ordered: 'none' })) return 'call-order'
  // A second effect is like a copy of the write, from another client and with an unknown outcome.
  const isRepeated = (call: ProgramCall) =>
    explains(rules, [...calls, { ...call, client: -1, outcome: 'unknown' }])
  return suspects.some((call) => call.isPlain && isRepeated(call))
    ? 'applied-twice'
    : 'linearizable'
}

/** The stuck calls, the last writes before them, and the writes whose values they met. */
function callsAround(calls: readonly ProgramCall[], stuck: readonly ProgramCall[]): ProgramCall[] {
  const stuckAt = Math.min(...stuck.map(({ end }) => end))
  const last = calls
    .filter(({ outcome }) => outcome === 'ok' || outcome === 'unknown')
    .filter(({ verb, begin }) => verb !== 'read' && begin <= stuckAt)
    .sort((a, b) => a.end - b.end)
    .slice(-CONTEXT_CALLS_MAX)
  const met = stuck.map(({ answer }) => answer)
  return calls.filter(
    (call) =>
      stuck.includes(call) || last.includes(call) || ('value' in call && met.includes(call.value)),
  )
}
