/**
 * Judges the calls of Redis connections against one Redis that runs them one by one.
 *
 * One order of whole calls must explain all answers. It agrees with real time, and with the order
 * in which each connection has sent its calls. A refused call has no place in it. A call of unknown
 * outcome has a place or none. It may also come late, since a write that has timed out can still
 * spread from one replica. But it never follows a later write of its connection to one of its keys.
 *
 * `findOrder` sees only the answered calls. If it saw the others too, it would try all their
 * subsets at each dead end. Instead, such a call runs only just before an answered one with which
 * it shares a key, directly or through other calls of unknown outcome. That loses no order: calls
 * without a common key commute, so a call that may be late can wait until it matters.
 */
import { explain } from '../../linearizable/explain'
import { isWithin } from '../../linearizable/memory'
import type { Model } from '../../linearizable/model'
import { findOrder } from '../../linearizable/search'
import { formatCall, isError, isRead, type Made, runCall } from '../multi-key/calls'
import { RedisModel, type Result } from '../multi-key/redis-model'

export interface Sent extends Made {
  /** The calls of one connection are sent in the order of their `begin`. */
  readonly connection: string
  readonly keys: readonly string[]
  /** Set if the outcome is unknown without an excuse for losing an element. */
  readonly mustKeepElements?: boolean
}

export interface Finding {
  readonly rule: 'lost-element' | 'connection-order' | 'linearizable' | 'undecided'
  readonly message: string
}

/** The rules that can be switched off, to name the one that a history breaks. */
interface Rules {
  readonly keepsElements: boolean
  readonly keepsOrder: boolean
}

/** A call, with bits that stand for calls. */
interface Step extends Sent {
  readonly bit: bigint
  /** The answered calls that must have run before this one. */
  readonly after: bigint
  /** The calls after which this one can no longer run. */
  readonly before: bigint
}

interface State {
  /** The calls that have run. */
  readonly done: bigint
  /** The text of a `RedisModel`. */
  readonly redis: string
}

const STEPS_MAX = 200_000
/** A search that only names the broken rule gives up earlier. */
const NAMING_STEPS_MAX = 20_000
/** Their reply is the only copy of what they remove. */
const POPS = /^(B?LPOP|LMPOP|GETDEL)$/
/** These write all their keys unless they fail. Others may find nothing to do. */
const WRITES = /^(M?SET|INCRBY|RPUSH|HSET)$/

/** @returns the broken rule, or undefined if one order explains all answers. */
export function judge(history: readonly Sent[]): Finding | undefined {
  const search = (rules: Rules, stepsMax: number) => {
    const model = new OrderModel(history, rules)
    return { model, found: findOrder(model.answered, model, stepsMax) }
  }
  const { model, found } = search({ keepsElements: true, keepsOrder: true }, STEPS_MAX)
  if (found.verdict === 'linearizable') return undefined
  const unknown = model.unknown.map((step) => `\n  ${model.formatOperation(step)}`).join('')
  const message = explain(found, model) + (unknown && `\nOf unknown outcome:${unknown}`)
  if (found.verdict === 'undecided') return { rule: 'undecided', message }
  const passes = (rules: Rules) => search(rules, NAMING_STEPS_MAX).found.verdict === 'linearizable'
  if (passes({ keepsElements: false, keepsOrder: true })) return { rule: 'lost-element', message }
  const isOrder = passes({ keepsElements: false, keepsOrder: false })
  return { rule: isOrder ? 'connection-order' : 'linearizable', message }
}

/** Its states are those of `State`, as text. */
class OrderModel implements Model<string, Step> {
  readonly initial = textOf({ done: 0n, redis: String(new RedisModel()) })
  readonly answered: readonly Step[]
  readonly unknown: readonly Step[]
  /** Maps each answered call to the unknown-outcome calls that may affect its answer. */
  private readonly related: ReadonlyMap<Step, readonly Step[]>

  constructor(
    history: readonly Sent[],
    private readonly rules: Rules,
  ) {
    const steps = stepsOf(history, rules)
    this.answered = steps.filter(({ outcome }) => outcome === 'ok')
    this.unknown = steps.filter(({ outcome }) => outcome === 'unknown')
    this.related = new Map(this.answered.map((step) => [step, this.relatedTo(step)]))
  }

  apply(text: string, step: Step): string[] {
    const start = stateOf(text)
    if (!mayRun(step, start)) return []
    const [tried, results] = [new States(), new States()]
    tried.add(start)
    // The list grows during the loop, by states with ever more calls of unknown outcome.
    for (const state of tried.all) {
      const next = this.run(step, state)
      if (next !== undefined) results.add(next)
      // Further calls can as well run after a read.
      if (next !== undefined && step.commands.every(isRead)) continue
      for (const other of this.related.get(step)!) {
        const changed = mayRun(other, state) ? this.run(other, state) : undefined
        if (changed !== undefined) tried.add(changed)
      }
    }
    return results.all.map(textOf)
  }

  traitsOf(step: Step) {
    return { isRead: step.commands.every(isRead) && this.related.get(step)!.length === 0 }
  }

  formatOperation(step: Step): string {
    return shorten(`connection ${step.connection} at ${formatCall(step)}`)
  }

  formatState(text: string): string {
    return shorten(stateOf(text).redis.replaceAll('"', ''))
  }

  /** @returns the state after the call, or undefined if the call cannot have run in this state. */
  private run(step: Step, { done, redis }: State): State | undefined {
    const { state, result } = runCall(redis, step)
    const fits =
      step.outcome === 'ok'
        ? JSON.stringify(result) === JSON.stringify(step.result)
        : !(this.rules.keepsElements && step.mustKeepElements && takesElement(step, result))
    return fits ? { done: done | step.bit, redis: state } : undefined
  }

  private relatedTo(step: Step): Step[] {
    const related = new Set([step])
    for (const each of related) {
      for (const other of this.unknown) {
        if (other.begin < step.end && shareKey(each, other)) related.add(other)
      }
    }
    return [...related].slice(1)
  }
}

/** A list that omits a state if fewer calls have led to the same contents. */
class States {
  readonly all: State[] = []
  private readonly ways = new Map<string, bigint[]>()

  add(state: State): void {
    const ways = this.ways.get(state.redis) ?? []
    if (ways.some((done) => isWithin(done, state.done))) return
    this.ways.set(state.redis, [...ways, state.done])
    this.all.push(state)
  }
}

function stepsOf(history: readonly Sent[], { keepsOrder }: Rules): Step[] {
  const calls = history.filter(
    ({ outcome, commands }) =>
      outcome === 'ok' || (outcome === 'unknown' && !commands.every(isRead)),
  )
  const bitsOf = (isWanted: (call: Sent) => boolean) =>
    calls.reduce((bits, call, i) => (isWanted(call) ? bits | (1n << BigInt(i)) : bits), 0n)
  const isSentBefore = (a: Sent, b: Sent) =>
    keepsOrder && a.connection === b.connection && a.begin < b.begin
  return calls.map((call) => ({
    ...call,
    bit: bitsOf((other) => other === call),
    after: bitsOf(
      (other) => other.outcome === 'ok' && (other.end < call.begin || isSentBefore(other, call)),
    ),
    before: bitsOf((other) => isSentBefore(call, other) && overwrites(other, call)),
  }))
}

function mayRun({ bit, after, before }: Step, { done }: State): boolean {
  return isWithin(after, done) && (done & (bit | before)) === 0n
}

function overwrites(later: Sent, earlier: Sent): boolean {
  if (later.result !== undefined && [later.result].flat().some(isError)) return false
  return later.commands.some(
    ([name, ...words]) => WRITES.test(name!) && earlier.keys.some((key) => words.includes(key)),
  )
}

function takesElement({ form, commands }: Sent, result: Result): boolean {
  if (isError(result)) return false
  const results = form === 'alone' ? [result] : (result as readonly Result[])
  return results.some((each, i) => POPS.test(commands[i]![0]!) && each !== null && !isError(each))
}

function shareKey(a: Sent, b: Sent): boolean {
  return a.keys.some((key) => b.keys.includes(key))
}

function textOf({ done, redis }: State): string {
  return `0x${done.toString(16)}\n${redis}`
}

function stateOf(text: string): State {
  const [done, redis] = text.split('\n')
  return { done: BigInt(done!), redis: redis! }
}

function shorten(text: string): string {
  return text.replace(/x{20,}/g, ({ length }) => `<${length} bytes>`)
}
