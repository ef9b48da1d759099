import {
  CassioError,
  type CollectionCommand,
  type ConsistencyCode,
  ConsistencyLevel,
  checkSizes,
  DEFAULT_EXPIRY,
  EXPIRY_MS_MAX,
  type GivenValue,
  givenBytesOf,
  isKeyspaceKey,
  MALFORMED_COMMAND,
  type SerialAnswer,
  type SerialParams,
  type StampText,
  storedKindFault,
  ValueKind,
} from '@cassiopeia/protocol'
import type { KeyspaceRules } from '../../replication/coordinator/keyspace-rules'
import type { SerialWrites } from '../../replication/coordinator/plain-operations'
import type { ForwardedCall } from '../../replication/paxos/forwarder'
import type { Effect, KeyState, Task } from '../../replication/paxos/operations/advance'
import { found, type KeyCommand, perform } from '../../replication/paxos/operations/commands'
import type { SerialService } from '../../replication/paxos/serial-service'
import { CallChains, withLostValue } from './call-chains'
import type { LineEdits } from './line-edits'
import type { LineReads } from './line-reads'

const STAMP_TEXT = /^[0-9a-f]{32}$/
const FENCE = /^[0-9a-f]{16}$/
const INTEGER = /^-?\d{1,19}$/

/**
 * Carries out a command on a collection. @param run Runs the command's task under the call's unique
 * token, so that a retry is recognized.
 */
export type CollectionChanger = (
  key: Buffer,
  command: CollectionCommand,
  epoch: number,
  run: (task: Task['run'], mayBeIdle: boolean) => Promise<SerialAnswer>,
) => Promise<SerialAnswer>

/** The answer to a retry if the result of the first attempt was too large to be stored. */
const DONE: SerialAnswer = Object.freeze({ applied: true })

const CHAINS = new WeakMap<SerialService, CallChains>()

export interface SerialCallOptions {
  readonly valueBytesMax: number
  readonly deadlineMs: number
  /** Whether the call comes directly from a client, and was not forwarded by another node. */
  readonly isFirst: boolean
  readonly lines: LineEdits
  readonly lineReads: LineReads
  readonly changeCollection: CollectionChanger
  readonly keyspaces: KeyspaceRules
  /** `KeyspaceRules.epoch` at the client's node, when the call began. */
  readonly epoch: number
}

/**
 * Serves a client's call 'serial', an atomic operation on one key. The call may be forwarded to the
 * one node that coordinates all such operations on that key.
 * @throws CassioError CASSIO_INVALID, CASSIO_KEY_TOO_LARGE, CASSIO_VALUE_TOO_LARGE, and the errors
 * of `SerialService.run`.
 */
export async function answerSerial(
  serial: SerialService,
  unchecked: unknown,
  options: SerialCallOptions,
): Promise<SerialAnswer> {
  const parsed = parseParams(unchecked)
  const params = options.isFirst ? { ...parsed, ...options.keyspaces.forwarded } : parsed
  const { key, command } = params
  if (command.do === 'set') {
    checkSizes(key, command.value.bytes, command.value.kind, options.valueBytesMax)
  }
  if (options.isFirst && serial.home?.isAway(key) === true) {
    const client = { level: levelIn(params), deadlineMs: options.deadlineMs }
    return runFromOutside(serial, params, client, (each) => carryOut(serial, each, options))
  }
  // Polls of a busy line often need a round, so they go to the key's leader as its edits do.
  const isLocal = command.do === 'get' && command.member === undefined
  if (!options.isFirst || isLocal) return carryOut(serial, params, options)
  return serial.forwarder.runNamed(forwardedCall(params, options.deadlineMs), (isRepeat) =>
    carryOut(serial, isRepeat ? { ...params, isRepeat } : params, options),
  )
}

function forwardedCall(params: SerialParams, deadlineMs: number): ForwardedCall {
  const { key, command } = params
  const homeRequest = { keys: [key], deadlineMs }
  const isRead = command.do === 'get' || command.do === 'check'
  const bytes = givenBytesOf(command)
  // The SDK gives a read all of its time, and a change only that of one attempt.
  return {
    method: 'serial',
    params,
    homeRequest,
    bytes,
    isRead,
    isOneAttempt: command.do !== 'get',
  }
}

/**
 * Forwards an operation from outside its key's *home*, the datacenters that run Paxos for the key,
 * to the key's leader there. `Home` has the rules. @param runHere Carries out the operation on this
 * node, if the leader does not answer.
 */
export function runFromOutside(
  serial: SerialWrites,
  params: SerialParams,
  client: { readonly level: ConsistencyCode | undefined; readonly deadlineMs: number },
  runHere: (params: SerialParams) => Promise<SerialAnswer>,
): Promise<SerialAnswer> {
  const home = serial.home!
  const repeat = { ...params, isRepeat: true }
  let next = params
  return home.runFromOutside(
    { ...client, keys: [params.key], isRepeat: params.isRepeat },
    (carried) => {
      const sent = next
      next = repeat
      const call = { ...forwardedCall(sent, client.deadlineMs), carried }
      return serial.forwarder.runNamed(call, (isRepeat) => {
        const each = isRepeat ? repeat : sent
        return home.carryOut(carried, { ...client, isRepeat: each.isRepeat }, () => runHere(each))
      })
    },
  )
}

/** Returns a call's consistency level, or QUORUM. Clients unaware of datacenters send none. */
export function levelIn(params: unknown): ConsistencyCode {
  const { level } = (params ?? {}) as { readonly level?: ConsistencyLevel }
  return ConsistencyLevel[Object.hasOwn(ConsistencyLevel, String(level)) ? level! : 'QUORUM']
}

async function carryOut(
  serial: SerialService,
  params: SerialParams,
  options: SerialCallOptions,
): Promise<SerialAnswer> {
  const { key, command, token, isRepeat = false } = params
  const { deadlineMs, keyspaces, epoch } = options
  if (command.do === 'get') {
    if (command.member === undefined) return findSerial(serial, key, options)
    const answer = await options.lineReads.read(key, command.member, deadlineMs)
    keyspaces.check(key, epoch)
    return answer
  }
  if (command.do === 'outcome') return findOutcome(serial, key, command.token, deadlineMs)
  const name = { tokens: [token], isRepeat }
  const runTask = async (task: Task['run'], mayBeIdle = false) => {
    // `runUnlessIdle` answers from a mere read if the condition is false. A retry must not do that:
    // its own first attempt may have made the condition false.
    const run = mayBeIdle && !isRepeat ? 'runUnlessIdle' : 'run'
    return ((await serial[run](key, task, deadlineMs, name)) ?? DONE) as SerialAnswer
  }
  const runInOrder: typeof runTask =
    params.follows === undefined ? runTask : (task) => chainsOf(serial).run(params, task, runTask)
  let answer: SerialAnswer
  if (command.do === 'line') {
    answer = await options.lines.carryOut(key, command.edit, { token, isRepeat, deadlineMs })
  } else if (command.do === 'collection') {
    answer = await options.changeCollection(key, command, epoch, runInOrder)
  } else {
    const operation = operationOf(key, command, keyspaces, epoch)
    const isConditional =
      command.do === 'count' || ('when' in command && command.when !== undefined)
    // 'fence' changes only the key's fencing token, which `runUnlessIdle` would not notice.
    answer = await runInOrder(operation, isConditional && command.do !== 'fence')
  }
  if (answer.isValueLost) return withLostValue(answer, await findSerial(serial, key, options))
  if (answer.outcome !== 'none') return answer
  throw new CassioError(
    'CASSIO_ABORTED',
    'the operation was given up when its outcome was asked for',
  )
}

function chainsOf(serial: SerialService): CallChains {
  if (!CHAINS.has(serial)) CHAINS.set(serial, new CallChains())
  return CHAINS.get(serial)!
}

async function findSerial(
  serial: SerialService,
  key: Buffer,
  { deadlineMs, keyspaces, epoch }: SerialCallOptions,
): Promise<SerialAnswer> {
  const keyState = await serial.read(key, deadlineMs)
  keyspaces.check(key, epoch)
  return found(keyState, keyState.value !== undefined)
}

/** Finds out whether an operation took effect. If not, it is barred from ever taking effect. */
async function findOutcome(
  serial: SerialService,
  key: Buffer,
  token: StampText,
  deadlineMs: number,
): Promise<SerialAnswer> {
  const notDone: SerialAnswer = { applied: false, outcome: 'none' }
  const forgotten: SerialAnswer = { applied: false, outcome: 'unknown' }
  const name = { tokens: [token], isRepeat: true, ifForgotten: forgotten }
  const operation = () => ({ result: notDone, isKept: true })
  const answer = ((await serial.run(key, operation, deadlineMs, name)) ?? DONE) as SerialAnswer
  // The calls of a chain are recorded even if they have changed nothing.
  return answer.applied === false && answer.outcome === undefined ? notDone : answer
}

function parseParams(params: unknown): SerialParams {
  const { key, command, token, isRepeat, follows = '' } = (params ?? {}) as Partial<SerialParams>
  const isValid =
    Buffer.isBuffer(key) &&
    isStamp(token) &&
    (follows === '' || isStamp(follows)) &&
    (isRepeat === undefined || typeof isRepeat === 'boolean') &&
    isCommand(command as Record<string, unknown> | undefined)
  if (!isValid) throw new CassioError('CASSIO_INVALID', MALFORMED_COMMAND)
  checkSizes(key)
  return params as SerialParams
}

function isCommand(command: Record<string, unknown> | undefined): boolean {
  switch (command?.do) {
    case 'get':
      return command.member === undefined || typeof command.member === 'string'
    case 'check':
    case 'del':
      return isCondition(command.when)
    case 'set':
      return isCondition(command.when) && isValue(command.value as Partial<GivenValue> | undefined)
    case 'line':
      return Buffer.isBuffer(command.edit)
    case 'collection':
      return Array.isArray(command.args) && command.args.every(Buffer.isBuffer)
    case 'fence':
      return isFence(command.fence) && isCondition(command.when)
    case 'outcome':
      return isStamp(command.token)
    case 'increment':
      return isInteger(command.by) && isKind(command.kind)
    case 'count': {
      const { by, kind, min, max, ttlMs, expiryMs } = command
      const areBounds = [min, max].every((bound) => bound === undefined || isInteger(bound))
      const areTimes = isTtl(ttlMs) && (expiryMs === undefined || isTime(expiryMs))
      return isInteger(by) && isKind(kind) && areBounds && areTimes && isCondition(command.when)
    }
    default:
      return false
  }
}

function isCondition(when: unknown): boolean {
  const { isThere, stamp, fence, unlessLeased = [] } = (when ?? {}) as Record<string, unknown>
  return (
    (isThere === undefined || typeof isThere === 'boolean') &&
    (stamp === undefined || isStamp(stamp)) &&
    (fence === undefined || isFence(fence)) &&
    Array.isArray(unlessLeased) &&
    unlessLeased.every(isFence)
  )
}

function isFence(fence: unknown): boolean {
  return typeof fence === 'string' && FENCE.test(fence)
}

export function isStamp(stamp: unknown): stamp is StampText {
  return typeof stamp === 'string' && STAMP_TEXT.test(stamp)
}

export function isValue(value: Partial<GivenValue> | undefined): boolean {
  return (
    Buffer.isBuffer(value?.bytes) &&
    isKind(value.kind) &&
    storedKindFault(value.kind!, value.bytes) === undefined &&
    isTime(value.expiryMs) &&
    isTtl(value.ttlMs)
  )
}

function isInteger(digits: unknown): boolean {
  return INTEGER.test(String(digits))
}

function isTime(ms: unknown): boolean {
  return Number.isSafeInteger(ms) && Number(ms) >= 0 && Number(ms) <= EXPIRY_MS_MAX
}

function isTtl(ms: unknown): boolean {
  return ms === undefined || ms === Number.POSITIVE_INFINITY || isTime(ms)
}

function isKind(kind: unknown): boolean {
  return (Object.values(ValueKind) as unknown[]).includes(kind)
}

function withExpiry(key: Buffer, command: KeyCommand, keyspaces: KeyspaceRules): KeyCommand {
  if (command.do === 'set') return { ...command, value: expiring(key, command.value, keyspaces) }
  if (command.do !== 'count' || command.ttlMs === undefined) return command
  return { ...command, expiryMs: keyspaces.givenExpiryOf(key, command) }
}

/** Turns a value's time to live, or else that of its keyspace, into an expiry time. */
export function expiring(key: Buffer, given: GivenValue, keyspaces: KeyspaceRules): GivenValue {
  const { ttlMs: _, ...value } = given
  return { ...value, expiryMs: keyspaces.givenExpiryOf(key, given) }
}

/** Like `expiring`, but without the keyspace's default, for a value that is removed otherwise. */
export function expiringWithoutDefault(
  { ttlMs, ...value }: GivenValue,
  wallMs: number,
): GivenValue {
  if (ttlMs === undefined || ttlMs === Number.POSITIVE_INFINITY) return value
  return { ...value, expiryMs: Math.min(Math.floor(wallMs) + ttlMs, EXPIRY_MS_MAX) }
}

/**
 * Returns the operation for a command, under the rules of the key's keyspace. If the command
 * creates the key and sets no expiry, the key gets the keyspace's time to live.
 *
 * A time to live begins when the operation runs. Otherwise operations that have waited would store
 * values that have expired already, and each would find the key empty.
 */
export function operationOf(
  key: Buffer,
  command: KeyCommand,
  keyspaces: KeyspaceRules,
  epoch: number = keyspaces.epoch,
): (keyState: KeyState, stamp: StampText) => Effect {
  const run = (keyState: KeyState, stamp: StampText) =>
    perform(withExpiry(key, command, keyspaces), keyState, stamp)
  if (!isKeyspaceKey(key)) return run
  const setsNoExpiry =
    command.do === 'set'
      ? command.keepsExpiry === true
      : command.do !== 'count' || (command.ttlMs ?? command.expiryMs) === undefined
  return (keyState, stamp) => {
    // The keyspace may have been dropped while the operation waited, or this node's map was old.
    keyspaces.check(key, epoch)
    const effect = run(keyState, stamp)
    const { next } = effect
    keyspaces.checkGrowth(key, next, keyState.value)
    if (!next || !setsNoExpiry || keyState.value !== undefined) return effect
    return { ...effect, next: { ...next, expiryMs: keyspaces.expiryOf(key, DEFAULT_EXPIRY) } }
  }
}
