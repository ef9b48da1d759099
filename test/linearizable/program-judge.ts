/**
 * Judges the calls on one key by what programs see: calls, answers, and when each began and ended.
 * The rules are in test/sim/README.md, under "Runs of programs".
 */
import { explain } from './explain'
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
}

export interface Judgement {
  readonly violations: readonly { readonly rule: string; readonly message: string }[]
  /** Whether the answers are explained only if a plain write took effect again during a fault. */
  readonly needsException: boolean
}

/** Limits the searches that only name a violation. */
const NAMING_STEPS_MAX = 20_000
const CONTEXT_CALLS_MAX = 12

/** A violation is named after the first of these relaxations that explains the answers. */
const RELAXATIONS: Readonly<Record<string, Partial<ProgramRules>>> = Object.freeze({
  'order-after-unknown': { ordered: 'answered' },
  'call-order': { ordered: 'none' },
  'applied-twice': { mayRepeat: () => true, mayUndoDelete: true },
  'atomic-undone': { mayRepeat: () => true, mayUndoDelete: true, mayUndoAtomic: true },
})

/** @param calls All calls on one key, in the order in which they were made. */
export function judgeKey(calls: readonly ProgramCall[], circumstances: Circumstances): Judgement {
  const { faults, clocksJump } = circumstances
  const violations = calls
    .filter((call) => faults.length === 0 && call.outcome === 'unknown' && !call.isAbandoned)
    .map((call) => ({ rule: 'healthy-unknown', message: formatProgramCall(call) }))
  const search = (rules: ProgramRules, stepsMax?: number) =>
    findOrder(calls, new ProgramModel(calls, rules), stepsMax)

  let rules: ProgramRules = { ordered: clocksJump ? 'answered' : 'all' }
  let found = search(rules)
  if (found.verdict === 'linearizable') return { violations, needsException: false }

  const disturbed = new Set(
    calls.filter((call) => faults.some(({ begin, end }) => begin <= call.end && call.begin <= end)),
  )
  if (disturbed.size > 0) {
    rules = { ...rules, mayRepeat: (call) => disturbed.has(call) }
    found = search(rules)
    if (found.verdict === 'linearizable') return { violations, needsException: true }
  }

  const explains = (name: string) =>
    search({ ...rules, ...RELAXATIONS[name] }, NAMING_STEPS_MAX).verdict === 'linearizable'
  const rule = found.verdict === 'undecided' ? 'undecided' : Object.keys(RELAXATIONS).find(explains)
  const message = [
    explain(found, new ProgramModel(calls, rules)),
    'The writes that ended last, or were under way, in the order of the calls:',
    ...writesAround(calls, found.stuck).map((call) => `  ${formatProgramCall(call)}`),
  ].join('\n')
  violations.unshift({ rule: rule ?? 'linearizable', message })
  return { violations, needsException: false }
}

/** The last writes before the search got stuck, and those whose values the stuck calls met. */
function writesAround(calls: readonly ProgramCall[], stuck: readonly ProgramCall[]): ProgramCall[] {
  const stuckAt = Math.min(...stuck.map(({ end }) => end))
  const last = calls
    .filter(({ outcome }) => outcome === 'ok' || outcome === 'unknown')
    .filter(({ verb, begin }) => verb !== 'read' && begin <= stuckAt)
    .sort((a, b) => a.end - b.end)
    .slice(-CONTEXT_CALLS_MAX)
  const met = stuck.map(({ answer }) => answer)
  return calls.filter(
    (call) => last.includes(call) || ('value' in call && met.includes(call.value)),
  )
}
