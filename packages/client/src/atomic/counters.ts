import {
  addToCounter,
  CassioError,
  type ConsistencyLevel,
  type CounterTerms,
  type GivenValue,
  MALFORMED_COMMAND,
  type SerialAnswer,
  type SerialCommand,
  ValueKind,
} from '@cassiopeia/protocol'
import { type CallOptions, expiresAtOf, ttlOf } from '../call-options'
import type { CallDeadline } from '../dispatch/call-deadline'
import type { OperationOutcome } from '../dispatch/operation-name'
import type { ChangeQueues } from './change-queue'
import type { Step } from './pending-change'

/** Options of `increment`. */
export interface IncrementOptions extends CallOptions {
  /**
   * Default: the client's level. The addition is atomic at any level. At ALL it also reaches all
   * replicas, and at LOCAL_QUORUM it is ordered with your other reads and writes of this key.
   */
  readonly consistency?: ConsistencyLevel | undefined
  /** Add only if the sum is at least this whole number; otherwise nothing is changed. */
  readonly min?: number | undefined
  /** Add only if the sum is at most this whole number; otherwise nothing is changed. */
  readonly max?: number | undefined
  /**
   * Milliseconds until the number expires, 1 to 2^47. It applies only if the number is new or has
   * no expiry yet; later increments keep the expiry.
   */
  readonly ttlMs?: number | undefined
  /** An alternative to `ttlMs`: the expiry in milliseconds since the Unix epoch, 1 to 2^48 - 1. */
  readonly expiresAtMs?: number | undefined
}

/** Options without `min` and `max`. With such options, `increment` always returns a sum. */
export interface UnboundedIncrementOptions extends IncrementOptions {
  /** Not allowed here. */
  readonly min?: undefined
  /** Not allowed here. */
  readonly max?: undefined
}

export const INCREMENT_NAMES: ReadonlySet<string> = new Set<keyof IncrementOptions>([
  ...(['timeoutMs', 'signal', 'min', 'max', 'ttlMs', 'expiresAtMs'] as const),
  'consistency',
])

type Count = Extract<SerialCommand, { readonly do: 'count' }>

export interface CounterCalls {
  commit(key: Buffer, command: SerialCommand, options: CallOptions): Promise<SerialAnswer>
  outcome(operation: string, options: CallOptions): Promise<OperationOutcome>
  readonly changes: ChangeQueues
  /** Whether all connected nodes know 'count', the increment command with bounds and expiry. */
  readonly knowsCount: boolean
  readonly isInKeyspace: boolean
}

/**
 * Adds `by` to a whole number.
 * @returns the sum, or undefined when it would lie outside its bounds.
 * @throws RangeError or TypeError for wrong options; CassioError.
 */
export async function increment(
  calls: CounterCalls,
  key: Buffer,
  by: number,
  options: IncrementOptions,
  time: CallDeadline,
): Promise<number | undefined> {
  const command = commandOf(by, options, calls.isInKeyspace)
  if (command.do === 'count' && !calls.knowsCount) {
    return countByCondition(calls, key, command, time)
  }
  try {
    const request = { ...time.request(), consistency: options.consistency }
    return numberOf(await calls.commit(key, command, request))
  } catch (error) {
    // An older node may have connected after `knowsCount` was checked, and refused 'count'. Then
    // fall back to a conditional write.
    if (command.do !== 'count' || !isUnknownToNode(error)) throw error
    const { applied, operation } = error
    // A newer node may have applied an earlier attempt. Check that, so as not to add twice.
    if (applied === 'unknown' && operation !== undefined) {
      const { state, number } = await calls.outcome(operation, time.request())
      if (state === 'done') return number
      if (state === 'unknown') throw error
    }
    return countByCondition(calls, key, command, time)
  }
}

/** Increments by a read and a conditional write, for nodes that do not know 'count'. */
function countByCondition(
  calls: CounterCalls,
  key: Buffer,
  { ttlMs, ...terms }: Count,
  time: CallDeadline,
): Promise<number | undefined> {
  const decide = (found: GivenValue | undefined): Step => {
    const counted = addToCounter(found, terms)
    if (counted === undefined) return { next: undefined, result: undefined }
    const { value, sum } = counted
    const livesMs = found?.ttlMs ?? (value.expiryMs === 0 ? ttlMs : undefined)
    const next = livesMs === undefined ? value : { ...value, ttlMs: livesMs }
    return { next, result: Number(sum) }
  }
  return calls.changes.run(key, decide, time)
}

function commandOf(by: number, options: IncrementOptions, isInKeyspace: boolean): SerialCommand {
  const [min, max] = [boundOf('min', options.min), boundOf('max', options.max)]
  if (!Number.isSafeInteger(by)) throw new RangeError('by must be a whole number')
  if (min !== undefined && max !== undefined && Number(min) > Number(max)) {
    throw new RangeError('min is above max')
  }
  const [ttlMs, expiryMs] = [ttlOf(options, isInKeyspace), expiresAtOf(options)]
  const base = { by: String(by), kind: ValueKind.messagePack }
  const given = Object.entries({ min, max, ttlMs, expiryMs }).filter(
    ([, value]) => value !== undefined,
  )
  // Without bounds or expiry, send 'increment', which nodes of every release know.
  if (given.length === 0) return { do: 'increment', ...base }
  return { do: 'count', ...base, ...(Object.fromEntries(given) as Partial<CounterTerms>) }
}

function boundOf(name: string, bound: number | undefined): string | undefined {
  if (bound === undefined) return undefined
  if (Number.isSafeInteger(bound)) return String(bound)
  throw new RangeError(`${name} must be a whole number, not ${String(bound)}`)
}

function numberOf({ number }: SerialAnswer): number | undefined {
  return number === undefined ? undefined : Number(number)
}

/** Whether a node of an earlier release has refused a command that it does not know. */
export function isUnknownToNode(error: unknown): error is CassioError {
  return (
    error instanceof CassioError &&
    error.code === 'CASSIO_INVALID' &&
    error.message === MALFORMED_COMMAND
  )
}
