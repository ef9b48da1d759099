import {
  asUnknown,
  CassioError,
  CELL_STAMP_AT,
  CellFlag,
  type ConsistencyCode,
  ConsistencyLevel,
  cellBytes,
  cellExpiryMs,
  cellKey,
  cellKind,
  cellValue,
  isNodeName,
  isTombstone,
  momentOf,
  NEVER,
  type NodeCause,
  precedenceOf,
  type SerialAnswer,
  type StampText,
  setCellExpiryMs,
  stampText,
  versionOf,
  writeCell,
} from '@cassiopeia/protocol'
import { fieldsOf } from '../../cluster/topology/peer-interface'
import type { Effect, KeyState } from '../paxos/operations/advance'
import type { OperationOptions, SerialService } from '../paxos/serial-service'
import { isCell } from '../paxos/steps/step-format'
import { newestWeakWrite } from '../replica/weak-writes'
import type { Requester } from './operation'

/**
 * Finishes plain reads and writes that have conflicted with an atomic (SERIAL) operation. Each
 * becomes an atomic operation itself, whose Paxos round also completes the conflicting operation.
 * Like other atomic operations, it goes to the key's leader, so that rounds do not collide.
 */

export type SerialWrites = Pick<
  SerialService,
  | 'run'
  | 'runFor'
  | 'home'
  | 'forwarder'
  | 'newToken'
  | 'runImmediately'
  | 'runUnlessIdle'
  | 'read'
  | 'reach'
  | 'settle'
  | 'lookUpCell'
  | 'isReachable'
  | 'isPurged'
  | 'awaitCell'
  | 'awaitHints'
  | 'applyPlain'
  | 'failedWrites'
  | 'longestTripMs'
  | 'seesWeakWrites'
  | 'isContended'
>

/** The parameters of a `serial` call that forwards a plain request. It has no `command`. */
interface PlainCall {
  readonly plain: { readonly key: Buffer } | Pick<PlainWrite, 'cell' | 'tried'>
  /** The leader may have run the request before. */
  readonly isRepeat?: boolean
}

/** Serves a `PlainCall` of another node. @returns undefined if `params` is not one. */
export function answerPlain(
  serial: SerialWrites,
  params: unknown,
  deadlineMs: number,
): Promise<unknown> | undefined {
  const { plain, isRepeat = false } = fieldsOf<PlainCall>(params)
  const { key, cell, tried } = fieldsOf<PlainWrite & { readonly key: Buffer }>(plain)
  if (Buffer.isBuffer(key)) return runRead(serial, key, deadlineMs)
  const { tokens, sent, sentVersion, freshFrom } = fieldsOf<PlainWrite['tried']>(tried)
  if (!isCell(cell) || !areStamps(tokens) || tokens.length === 0 || !areStamps(sent))
    return undefined
  if (freshFrom != null && !areStamps([freshFrom + NEVER])) return undefined
  const known = {
    tokens,
    isRepeat: sent.length > 0,
    sent,
    sentVersion,
    freshFrom: freshFrom ?? undefined,
  }
  return runWrite(serial, { cell: cell!, tried: known }, isRepeat, deadlineMs)
}

function areStamps(list: unknown): list is readonly StampText[] {
  return Array.isArray(list) && list.every((each) => /^[0-9a-f]{32}$/.test(each))
}

/** Requests that need replicas outside the home stay here, where `Home` tracks their rounds. */
function mayForward({ home }: SerialWrites, key: Buffer, level: ConsistencyCode): boolean {
  return home?.reachesOutside(key, level) !== true
}

/** Rules 3 and 5 of `weak-writes.ts`. @returns false if too few replicas have answered. Never rejects. */
async function collectWeakWrite(
  serial: SerialWrites,
  key: Buffer,
  level: ConsistencyCode,
  deadlineMs: number,
): Promise<boolean> {
  const cells: (Buffer | undefined)[] = []
  const note = (cell?: Buffer) => cells.push(cell) > 0
  const isAll = level === ConsistencyLevel.ALL
  const [isCollected] = await Promise.all([
    serial.awaitCell(key, level, note, deadlineMs),
    isAll && serial.awaitHints(key, deadlineMs),
  ]).catch(() => [false])
  if (!isCollected) return false
  const weak = newestWeakWrite(cells, undefined)
  if (!weak || cells.every((cell) => cell && versionOf(cell, 0) >= versionOf(weak, 0))) return true
  return serial.applyPlain(weak, deadlineMs).then(
    () => true,
    () => false,
  )
}

async function runRead(
  serial: SerialWrites,
  key: Buffer,
  deadlineMs: number,
): Promise<Buffer | null> {
  const options = { mayRepeat: true, comesBack: false }
  const keyState = await serial.run(key, (found) => ({ result: found }), deadlineMs, options)
  return plainCellOf(key, keyState as KeyState) ?? null
}

/** @param isRepeat Another node may have run the write in rounds that this node does not know. */
function runWrite(
  serial: SerialWrites,
  { cell, tried }: Pick<PlainWrite, 'cell' | 'tried'>,
  isRepeat: boolean,
  deadlineMs: number,
  requester?: Requester,
): Promise<unknown> {
  // The cell's stamp is at least that of any earlier attempt. A ballot that was promised in advance
  // may be lower. An attempt that a minority holds would then undo the round's other operations.
  const after = momentOf(stampText(cell, CELL_STAMP_AT))
  const known = isRepeat ? { ...tried, isRepeat, sent: undefined } : tried
  const options = { ...known, written: cell, after }
  const operation = (_: KeyState, stamp: StampText) => {
    if (requester?.hasGivenUp !== true) return effectOf(cell, stamp)
    throw new CassioError('CASSIO_TIMEOUT', 'the client has given up', { applied: 'unknown' })
  }
  return serial.run(cellKey(cell, 0), operation, deadlineMs, options)
}

/** @param key The caller must not change this buffer afterwards. */
export function readAsSerial(
  serial: SerialWrites,
  key: Buffer,
  requester: Requester,
  token: number,
  deadlineMs: number,
  level: ConsistencyCode,
): void {
  requester.spanOf?.(token)?.carry(key)
  const read = async () => {
    if (
      serial.seesWeakWrites(key, level) &&
      !(await collectWeakWrite(serial, key, level, deadlineMs))
    ) {
      throw new CassioError('CASSIO_TIMEOUT', 'the replicas have not answered in time')
    }
    const params: PlainCall = { plain: { key } }
    const outcome = mayForward(serial, key, level)
      ? await serial.forwarder.forwardRead(key, params, deadlineMs)
      : undefined
    const isAnswered = outcome?.is === 'done' && (outcome.answer === null || isCell(outcome.answer))
    return isAnswered ? (outcome.answer as Buffer | null) : runRead(serial, key, deadlineMs)
  }
  serial.runFor({ keys: [key], level, deadlineMs, isPlain: true }, read).then(
    (cell) => {
      if (cell === null) requester.onNotFound(token)
      else requester.onFound(token, cell, 0)
    },
    (error: CassioError) => requester.onFailed(token, error),
  )
}

/** A plain write that continues as an atomic operation. */
export interface PlainWrite {
  /** The caller must not change this buffer afterwards. */
  readonly cell: Buffer
  /** Keeps the write from being applied twice. `Task` explains the fields. */
  readonly tried: Pick<
    OperationOptions,
    'tokens' | 'isRepeat' | 'sent' | 'sentVersion' | 'freshFrom'
  >
  readonly requester: Requester
  readonly token: number
  readonly deadlineMs: number
  /** How many replicas `level` requires. This number is reported in the answer. */
  readonly required: number
  /** The write's consistency level. It may require more replicas than Paxos's majority. */
  readonly level: ConsistencyCode
}

export function writeAsSerial(
  serial: SerialWrites,
  { cell, tried, requester, token, deadlineMs, required, level }: PlainWrite,
): void {
  const key = Buffer.from(cellKey(cell, 0))
  requester.spanOf?.(token)?.carry(key)
  const homeRequest = { keys: [key], level, deadlineMs, isRepeat: true, isPlain: true }
  const name = tried.tokens![0]!
  const runHere = (isRepeat: boolean) =>
    runWrite(serial, { cell, tried }, isRepeat, deadlineMs, requester)
  const run = () => {
    // A retry with the client's own name stays here: the leader may be the node that fell silent.
    if (!isNodeName(name) || !mayForward(serial, key, level)) return runHere(false)
    const params = {
      plain: { cell, tried: { sent: [], ...tried } },
      isRepeat: tried.sent === undefined,
    }
    const call = { method: 'serial', params, homeRequest, bytes: cell.length } as const
    const terms = { isPlain: true, isOneAttempt: requester.isRetrying === true }
    return serial.forwarder.runNamed({ ...call, ...terms }, runHere).catch((error) => {
      throw tried.isRepeat === true ? asUnknown(error) : error
    })
  }
  const write = async () => {
    // `Home` reads other datacenters itself, and a second trip there may not fit into the attempt.
    if (
      serial.home?.reachesOutside(key, level) !== true &&
      serial.seesWeakWrites(key, level) &&
      !(await collectWeakWrite(serial, key, level, deadlineMs))
    ) {
      const message = `fewer than ${required} replicas have answered in time`
      throw new CassioError('CASSIO_TIMEOUT', message, { applied: 'unknown' })
    }
    const result = await serial.runFor(homeRequest, run)
    const causes: NodeCause[] = []
    if (await serial.reach(key, level, deadlineMs, causes)) return result
    const message = `a majority has the write, but fewer than ${required} replicas have confirmed it`
    throw new CassioError('CASSIO_TIMEOUT', message, { applied: 'unknown', causes })
  }
  write().then(
    (result) => {
      const { stamp } = (result ?? {}) as Partial<SerialAnswer>
      const stamps = stamp === undefined ? undefined : Buffer.from(stamp, 'hex')
      const at = stamps === undefined ? CELL_STAMP_AT : 0
      requester.onWritten(token, required, required, false, stamps ?? cell, at)
    },
    ({ code, message, causes, applied, isFinal, advice, cause }: CassioError) => {
      const details = {
        required,
        causes,
        applied,
        isFinal,
        advice,
        ...(isNodeName(name) && { operation: name }),
      }
      requester.onFailed(token, new CassioError(code, message, details, { cause }))
    },
  )
}

/** A write whose stamp the client has given. */
export interface StampedWrite {
  readonly key: Buffer
  readonly stamp: StampText
  readonly level: ConsistencyCode
  readonly deadlineMs: number
  /** Until when to wait for the Paxos round that the replicas have promised. */
  readonly expectedMs: number
}

/**
 * Finds out what became of a write that replicas refused because they had promised a Paxos round.
 * The client chose the stamp, so the write cannot be restamped. Sending it again would not help
 * either: a busy key always has a promise for its next round. The promised round either finds the
 * write on some replica and keeps it, or leaves a newer cell. So this function waits for the
 * round's cell. If no cell comes, the function runs an empty round (one that changes no value),
 * which leaves no promise for a next round.
 *
 * Rejected: an empty round for each such write. The round's promises would keep out the next
 * writes, which would then begin rounds too. A stream of writes would be superseded for ever,
 * although the value never changes.
 *
 * @returns undefined if the write is still undecided. Never rejects.
 */
export async function settleStampedWrite(
  serial: SerialWrites,
  { key, stamp, level, deadlineMs, expectedMs }: StampedWrite,
): Promise<'written' | 'superseded' | undefined> {
  let outcome: 'written' | 'superseded' = 'written'
  const isSettled = (cell?: Buffer) => {
    if (cell === undefined || stampText(cell, CELL_STAMP_AT) < stamp) return false
    if (precedenceOf(cell, 0) !== stamp) outcome = 'superseded'
    return true
  }
  const settles = (untilMs: number) => serial.awaitCell(key, level, isSettled, untilMs)
  try {
    if (await settles(Math.min(expectedMs, deadlineMs))) return outcome
    if (expectedMs >= deadlineMs) return undefined
    const options = { mayRepeat: true, comesBack: false }
    await serial.run(key, () => ({ result: null }), deadlineMs, options)
    return (await settles(deadlineMs)) ? outcome : undefined
  } catch {
    return undefined
  }
}

/**
 * Like `settleStampedWrite`, for a weak write. A round's cell above it proves nothing: if the round
 * has changed nothing, any copy of the write may still be applied (`weak-writes.ts`). So the write
 * is applied now, and is superseded only by a decided version.
 *
 * @returns 'unread' if no majority has answered; undefined if the write is still undecided.
 */
export async function settleWeakWrite(
  serial: SerialWrites,
  cell: Buffer,
  level: ConsistencyCode,
  deadlineMs: number,
): Promise<'written' | 'superseded' | 'unread' | undefined> {
  const key = cellKey(cell, 0)
  const stamp = stampText(cell, CELL_STAMP_AT)
  let state = await serial.read(key, deadlineMs).catch(() => undefined)
  if (state === undefined) return 'unread'
  try {
    if ((state.precedence ?? state.changed) < stamp) {
      await serial.applyPlain(cell, deadlineMs)
      state = await serial.read(key, deadlineMs)
    }
    if ((state.precedence ?? state.changed) !== stamp) return 'superseded'
    return (await serial.reach(key, level, deadlineMs)) ? 'written' : undefined
  } catch {
    return undefined
  }
}

/** Whether a majority has a version above `stamp` in time. Begins no round, and never rejects. */
export function awaitNewer(
  serial: SerialWrites,
  key: Buffer,
  stamp: StampText,
  untilMs: number,
): Promise<boolean> {
  const isNewer = (cell?: Buffer) => cell !== undefined && precedenceOf(cell, 0) > stamp
  return serial.awaitCell(key, ConsistencyLevel.QUORUM, isNewer, untilMs).catch(() => false)
}

/** Returns the cell that a plain read would have found. Undefined if there is none. */
function plainCellOf(key: Buffer, { value, changed }: KeyState): Buffer | undefined {
  if (value === undefined) return undefined
  const { bytes, kind, expiryMs } = value
  const cell = Buffer.allocUnsafe(cellBytes(key.length, bytes.length))
  writeCell(cell, 0, key, bytes, expiryMs > 0 ? CellFlag.expires : 0, kind)
  Buffer.from(changed, 'hex').copy(cell, CELL_STAMP_AT)
  if (expiryMs > 0) setCellExpiryMs(cell, 0, expiryMs)
  return cell
}

/** Like any plain write, this one discards the key's fencing token. */
function effectOf(cell: Buffer, stamp: StampText): Effect {
  const result: SerialAnswer = { applied: true, stamp }
  if (isTombstone(cell, 0)) return { next: null, result, fence: NEVER }
  const [bytes, kind, expiryMs] = [cellValue(cell, 0), cellKind(cell, 0), cellExpiryMs(cell, 0)]
  return { next: { bytes, kind, expiryMs }, result, fence: NEVER }
}
