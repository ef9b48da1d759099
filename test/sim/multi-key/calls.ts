/** The atomic calls of a Redis client: how they are sent, and what their answers must be. */
import { explain } from '../../linearizable/explain'
import type { Model, Timed } from '../../linearizable/model'
import { findOrder } from '../../linearizable/search'
import { commandsScript, inMulti } from '../protocols/redis-calls'
import type { Answer, Command } from '../protocols/redis-client'
import { OWN_ERRORS, RedisModel, type Result, type Words } from './redis-model'

/**
 * 'alone': one command. 'multi' and 'pcall': a transaction and a script that go on after a
 * command's own error. 'call': a script that fails with that error, and so changes nothing.
 */
export type Form = 'alone' | 'multi' | 'pcall' | 'call'

export interface Call {
  readonly form: Form
  readonly commands: readonly Words[]
  /** The keys that a script names in advance. */
  readonly declared?: Words
}

export interface Made extends Call, Timed {
  /** Only if the outcome is 'ok'. */
  readonly result?: Result
}

/** Returns the requests of a call. The last answer is that of the call. */
export function requestsOf({ form, commands, declared }: Call): readonly Command[] {
  if (form === 'alone') return commands
  return form === 'multi' ? inMulti(...commands) : [commandsScript(form, commands, declared)]
}

/** Returns how an error begins if it is a command's own. All others are refusals by the node. */
export function ownErrorOf({ message }: Error): string | undefined {
  return Object.values(OWN_ERRORS).find((start) => message.startsWith(start))
}

/** Turns the answer to a call into the form that the model gives. */
export function resultOf({ form, commands }: Call, answer: Answer): Result {
  if (form === 'alone' || !Array.isArray(answer)) return plain(commands[0]![0]!, answer)
  return answer.map((each, i) => plain(commands[i]![0]!, each))
}

function plain(name: string, answer: Answer): Result {
  if (answer instanceof Error) return { error: ownErrorOf(answer) ?? answer.message }
  const isSet = Array.isArray(answer) && /^S(MEMBERS|UNION|INTER|DIFF)$/.test(name)
  return (isSet ? [...answer].sort() : answer) as Result
}

/** Each call takes effect as a whole, at one moment. A state is the text of a `RedisModel`. */
const MODEL: Model<string, Made> = {
  initial: String(new RedisModel()),
  apply(state, made) {
    const after = runCall(state, made)
    const fits = JSON.stringify(after.result) === JSON.stringify(made.result)
    return made.outcome === 'ok' && !fits ? [] : [after.state]
  },
  traitsOf: ({ commands }) => ({ isRead: commands.every(isRead) }),
  formatOperation: formatCall,
  formatState: (state) => state.replaceAll('"', ''),
}

/** Runs a call on the text of a `RedisModel`. */
export function runCall(
  state: string,
  { form, commands }: Call,
): { state: string; result: Result } {
  const redis = new RedisModel(state)
  const results = commands.map((words) => redis.run(words))
  const failure = form === 'call' ? results.find(isError) : undefined
  if (failure !== undefined) return { state, result: failure }
  return { state: String(redis), result: form === 'alone' ? results[0]! : results }
}

export function formatCall({ form, commands, begin, end, outcome, result }: Made): string {
  const text = commands.map((words) => words.join(' ')).join('; ')
  return `${begin}..${end} ${form} ${text}: ${outcome === 'ok' ? JSON.stringify(result) : outcome}`
}

export function isRead([name]: Words): boolean {
  return /^((H?M)?GET|EXISTS|[LZ]RANGE|S(MEMBERS|UNION|INTER|DIFF))$/.test(name!)
}

export function isError(result: Result): boolean {
  return typeof result === 'object' && result !== null && 'error' in result
}

/** @returns why no order of the calls explains their answers; undefined if one does. */
export function judge(history: readonly Made[], stepsMax?: number): string | undefined {
  const found = findOrder(history, MODEL, stepsMax)
  return found.verdict === 'linearizable' ? undefined : explain(found, MODEL)
}
