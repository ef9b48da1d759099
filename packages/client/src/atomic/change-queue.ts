import { type Clock, type Timers, within } from '@cassiopeia/env'
import {
  CassioError,
  type GivenValue,
  KeyMap,
  type SerialAnswer,
  type SerialParams,
} from '@cassiopeia/protocol'
import type { CallOptions } from '../call-options'
import { AbortListeners } from '../dispatch/abort-listeners'
import type { CallDeadline } from '../dispatch/call-deadline'
import { GIVEN_UP, type Hold } from '../dispatch/order/places'
import { ATTEMPT_MIN_MS } from '../dispatch/retry-policy'
import { overloadedError } from '../failures'
import type { ClientPorts } from '../options'
import type { CallTracing } from '../tracing/call-tracing'
import { type Decide, type Decision, PendingChange } from './pending-change'

export interface HeldOptions extends CallOptions {
  readonly hold?: Hold | undefined
}

export interface ChangeCalls {
  /** Reserves a place among the client's writes of the key: see `KeyOrder.hold`. */
  hold(key: Buffer, known: Hold | undefined): Hold
  send(params: SerialParams, options: HeldOptions): Promise<SerialAnswer>
  /** Pauses for a while, longer after more attempts. */
  backOff(attempt: number): Promise<unknown>
  /** An estimate of the nodes' time. */
  wallMs(): number
  readonly tracing?: CallTracing | undefined
  readonly isInKeyspace?: boolean
}

type Found = Pick<SerialAnswer, 'found' | 'stamp'>

/**
 * A change is a call such as `update`, whose function computes a key's new value. A change is slow
 * if its function is async and takes longer than `FUNCTION_WAIT_MS`. A slow change leaves the key's
 * queue and runs alone.
 */
interface Slow {
  readonly change: PendingChange
  readonly decision: Promise<Decision>
}

interface Decided {
  readonly change: PendingChange
  readonly decision: Decision
}

/** A pass applies several changes to one value, one after the other. This is its result. */
interface Pass {
  /** The changes whose functions were called, with what they returned or threw. */
  readonly asked: Decided[]
  /** The value to write; undefined if no function has returned a new value. */
  next: GivenValue | undefined
  slow: Slow | undefined
}

/** At most this many changes are written together. */
const BATCH_CHANGES_MAX = 1_024
/**
 * How long the queue waits for one async function, and how long synchronous functions may block the
 * event loop.
 */
const FUNCTION_WAIT_MS = 10
/** The time limit for all functions of one pass. It bounds the work that a conflict repeats. */
const PASS_MS = 100
/** An expiry this near may have passed by the nodes' clocks. */
const EXPIRY_MARGIN_MS = 1_000
/** A change fails after this many conflicts in a row with other clients' writes to its key. */
const CONFLICTS_MAX = 64

/**
 * Queues one client's read-modify-write changes of one key. If they were all sent concurrently,
 * only one would succeed. Instead each change runs on the result of the previous change, and a
 * single write stores the last result:
 *
 * 1. Read the key. Changes that arrive from now on wait in the next queue, so no change sees a
 *    value that was read before the change was requested.
 * 2. Call the function of each change in turn. A change whose function is slow leaves the queue,
 *    and the changes behind it move to the next pass.
 * 3. Write the last result, on condition that the key has not changed since step 1. If another
 *    client has written first, the node's answer contains the new value: continue at 2.
 *
 * If a function throws, its caller gets the exception only after the write has succeeded. The
 * reason is that the function may have seen another change's result, which may never be written.
 *
 * The queue holds one place among the client's writes of the key. A slow change gives up that
 * place, because its function may be waiting for a later call on the same key.
 */
class ChangeQueue {
  private readonly waiting: PendingChange[] = []
  private isBusy = false

  constructor(
    private readonly key: Buffer,
    readonly hold: Hold,
    private readonly calls: ChangeCalls,
    private readonly ports: { readonly clock: Clock; readonly timers: Timers },
    private readonly onIdle: () => void,
  ) {}

  add(change: PendingChange): void {
    this.waiting.push(change)
    if (this.isBusy) return
    this.isBusy = true
    void this.work()
  }

  private async work(): Promise<void> {
    // Changes made in the same turn of the event loop run together.
    await this.hold.granted
    this.hold.isOpen = false
    while (this.waiting.length > 0) await this.runBatch(this.waiting.splice(0, BATCH_CHANGES_MAX))
    this.hold.release()
    this.onIdle()
  }

  /** Resolves or rejects every change. Never throws. */
  private async runBatch(changes: readonly PendingChange[]): Promise<void> {
    let found: Found | undefined
    let left = changes
    for (let attempt = 0; ; attempt += 1) {
      left = left.filter(({ isOver }) => !isOver)
      if (left.length === 0) return
      try {
        found ??= await this.read(left, this.hold)
      } catch (error) {
        // The read had the shortest timeout of all changes. So reject the changes with too little
        // time left for an attempt, and retry the others. If all changes have time left, the read
        // did not fail for lack of time, so reject all.
        const late = left.filter(({ time }) => time.ms <= ATTEMPT_MIN_MS)
        for (const change of late.length > 0 ? late : left) change.reject(error)
        continue
      }
      const { asked, next, slow } = await this.decideAll(left, found.found)
      left = asked.map(({ change }) => change)
      if (left.some(({ isOver }) => isOver)) {
        // A change timed out or was aborted meanwhile, and its caller was told that nothing
        // changed. Later results may build on that change, so call the functions again without it.
        if (slow !== undefined) void this.runAlone(slow.change, undefined, slow.decision)
        continue
      }
      if (next === undefined) {
        for (const { change, decision } of asked) settle(change, decision)
        if (slow !== undefined) void this.runAlone(slow.change, found, slow.decision)
        return
      }
      const written = await this.write(asked, next, found)
      if (written instanceof Error) {
        if (slow !== undefined) void this.runAlone(slow.change, undefined, slow.decision)
        left = await this.afterFailure(asked, written)
        found = undefined
        continue
      }
      const { applied, stamp } = written
      // The slow change can build on the written value only if the value has no TTL. With a TTL,
      // only the node knows when the value expires, so the slow change must read the key again.
      const isKnown = applied && next.ttlMs === undefined
      const basis = isKnown && stamp !== undefined ? { found: next, stamp } : undefined
      if (slow !== undefined) void this.runAlone(slow.change, basis, slow.decision)
      if (applied) {
        for (const { change, decision } of asked) settle(change, decision)
        return
      }
      for (const change of left) noteConflict(change)
      found = await this.afterConflict(attempt, written)
    }
  }

  private read(changes: readonly PendingChange[], hold: Hold): Promise<SerialAnswer> {
    const timeoutMs = Math.min(...changes.map(({ time }) => time.ms))
    const params = { key: this.key, command: { do: 'get' }, token: '' } as const
    this.calls.tracing?.carry(params, changes)
    return this.calls.send(params, { timeoutMs: Math.max(1, Math.ceil(timeoutMs)), hold })
  }

  /**
   * Calls each change's function in order. When the pass runs out of time, or a change may have
   * expired the key, the remaining changes return to the front of the queue.
   */
  private async decideAll(
    changes: readonly PendingChange[],
    found: GivenValue | undefined,
  ): Promise<Pass> {
    const pass: Pass = { asked: [], next: undefined, slow: undefined }
    const { clock } = this.ports
    const endMs = clock.monotonicMs() + PASS_MS
    let yieldAtMs = clock.monotonicMs() + FUNCTION_WAIT_MS
    for (const [i, change] of changes.entries()) {
      if (change.isOver) continue
      const isLate = pass.asked.length > 0 && clock.monotonicMs() > Math.min(endMs, yieldAtMs)
      const expiryMs = pass.next?.expiryMs ?? 0
      const isNewExpiry = expiryMs > 0 && expiryMs !== found?.expiryMs
      if (isLate || (isNewExpiry && expiryMs < this.calls.wallMs() + EXPIRY_MARGIN_MS)) {
        this.waiting.unshift(...changes.slice(i))
        break
      }
      const asked = change.ask(pass.next ?? found)
      const decision = asked instanceof Promise ? await this.unlessSlow(change, asked) : asked
      if (asked instanceof Promise) yieldAtMs = clock.monotonicMs() + FUNCTION_WAIT_MS
      if (decision === undefined) {
        pass.slow = { change, decision: asked as Promise<Decision> }
        this.waiting.unshift(...changes.slice(i + 1))
        break
      }
      pass.asked.push({ change, decision })
      if ('next' in decision) pass.next = decision.next ?? pass.next
    }
    return pass
  }

  /** Resolves to undefined if the change is slow. The time that a schema takes does not count. */
  private unlessSlow(
    change: PendingChange,
    asked: Promise<Decision>,
  ): Promise<Decision | undefined> {
    const waited = within(this.ports.timers, FUNCTION_WAIT_MS, asked)
    const { isChecking } = change.time
    if (isChecking === undefined) return waited
    const wasChecking = isChecking()
    return waited.then((decision) => {
      const waitsOn = decision === undefined && !change.isOver && (wasChecking || isChecking())
      return waitsOn ? this.unlessSlow(change, asked) : decision
    })
  }

  private async write(
    asked: readonly Decided[],
    value: GivenValue,
    found: Found,
  ): Promise<SerialAnswer | CassioError> {
    const params = this.setParams(value, found)
    const writers = asked.filter(isWriter)
    for (const { change } of writers) change.sent = params
    this.calls.tracing?.carry(
      params,
      asked.map(({ change }) => change),
    )
    try {
      const timeoutMs = Math.max(1, ...writers.map(({ change }) => Math.ceil(change.time.ms)))
      return await this.calls.send(params, { timeoutMs, hold: this.hold })
    } catch (error) {
      return error as CassioError
    } finally {
      for (const { change } of writers) change.sent = undefined
    }
  }

  /**
   * Rejects the changes that contributed to a failed write, or retries each alone.
   * @returns the changes that had nothing to write, which may try again.
   */
  private async afterFailure(
    asked: readonly Decided[],
    error: CassioError,
  ): Promise<PendingChange[]> {
    const writers = asked.filter(isWriter)
    // A single change may have caused the failure, say with too large a value. So retry each alone.
    const mayBeCausedByOne = writers.length > 1 && error.applied === 'none'
    // A get keeps its turn, or fails if it could see the value of a later update.
    for (const each of asked.filter((each) => isWriter(each) || each.change.isGet)) {
      const { change } = each
      if (mayBeCausedByOne && change.time.ms > 0) await this.runAlone(change)
      else if (!change.isGet) change.reject(error)
      else if (error.applied !== 'none') change.reject(new CassioError(error.code, error.message))
    }
    return asked.filter((each) => !isWriter(each)).map(({ change }) => change)
  }

  /**
   * Carries out one change outside the queue.
   * @param found The value that `decision` is based on. If undefined, the function is called again,
   * since it may have seen a value that was never written.
   */
  private async runAlone(
    change: PendingChange,
    found?: Found,
    decision?: Promise<Decision>,
  ): Promise<void> {
    const hold = decision === undefined ? this.hold : GIVEN_UP
    let basis = found
    let known = decision
    try {
      if (basis === undefined && known !== undefined) {
        await change.awaitDecision(known)
        known = undefined
      }
      for (let attempt = 0; !change.isOver; attempt += 1) {
        basis ??= await this.read([change], hold)
        const asked = known ?? change.ask(basis.found)
        if (hold !== GIVEN_UP && asked instanceof Promise) {
          // The queue is waiting for this change, so a slow function must continue outside it.
          const isSlow = (await this.unlessSlow(change, asked)) === undefined
          if (isSlow) return void this.runAlone(change, basis, asked)
        }
        const decided = await change.awaitDecision(asked)
        known = undefined
        if (change.isOver) return
        if ('error' in decided || decided.next === undefined) return settle(change, decided)
        change.sent = this.setParams(decided.next, basis)
        this.calls.tracing?.carry(change.sent, [change])
        const answer = await this.calls.send(change.sent, { ...change.time.request(), hold })
        if (answer.applied) return settle(change, decided)
        change.sent = undefined
        noteConflict(change)
        basis = await this.afterConflict(attempt, answer)
      }
    } catch (error) {
      change.reject(error)
    }
  }

  /**
   * Returns the other client's value for the retry. After every second conflict it backs off
   * instead and returns undefined, so that the key is read again.
   */
  private async afterConflict(attempt: number, answer: SerialAnswer): Promise<Found | undefined> {
    if (attempt % 2 === 0) return answer
    await this.calls.backOff(attempt)
    return undefined
  }

  private setParams(value: GivenValue, { found, stamp }: Found): SerialParams {
    const when = found === undefined ? { isThere: false } : { stamp: stamp! }
    const hasSameExpiry = value.ttlMs === undefined && value.expiryMs === found?.expiryMs
    // Without `keepsExpiry`, a value that never expires would get its keyspace's default TTL.
    const keeps = hasSameExpiry && this.calls.isInKeyspace && { keepsExpiry: true }
    return { key: this.key, command: { do: 'set', value, when, ...keeps }, token: '' }
  }
}

function isWriter({ decision }: Decided): boolean {
  return 'next' in decision && decision.next !== undefined
}

function settle(change: PendingChange, decision: Decision): void {
  if ('error' in decision) change.reject(decision.error)
  else change.resolve(decision.result)
}

function noteConflict(change: PendingChange): void {
  change.conflicts += 1
  if (change.conflicts < CONFLICTS_MAX || change.isGet) return
  const message = `other clients have changed the key first, ${CONFLICTS_MAX} times in a row`
  const advice = 'Change it from fewer clients at a time, or use increment if it is a counter.'
  change.reject(new CassioError('CASSIO_OVERLOADED', message, { advice }))
}

/** Runs read-modify-write changes. Each key with pending changes has its own `ChangeQueue`. */
export class ChangeQueues {
  /** Each key's newest queue, by the key's bytes as latin1. */
  private readonly queues = new KeyMap<ChangeQueue>()
  /** How many changes have not been answered yet. */
  size = 0
  private readonly aborts = new AbortListeners<PendingChange>((change) => change.abort())

  /** @param sizeMax How many changes may be unanswered; more are refused. */
  constructor(
    private readonly calls: ChangeCalls,
    private readonly ports: () => Pick<ClientPorts, 'clock' | 'timers'>,
    private readonly sizeMax: number,
  ) {}

  /**
   * @param decide Computes the new value from the current one. It may be called several times.
   * @returns the result of the last call of `decide`.
   * @throws what the last call of `decide` threw; CassioError, with CASSIO_OVERLOADED when other
   * clients changed the key first each time.
   */
  async run<Result>(
    key: Buffer,
    decide: Decide,
    time: CallDeadline,
    isGet = false,
  ): Promise<Result> {
    if (this.size >= this.sizeMax) {
      throw overloadedError(`${this.size} updates are in flight (inFlightMax)`)
    }
    this.size += 1
    try {
      return await new Promise((resolve, reject) => {
        const ports = this.ports()
        const onResult = (result: unknown) => resolve(result as Result)
        const change = new PendingChange(decide, time, ports, this.aborts, onResult, reject)
        change.isGet = isGet
        change.trace = this.calls.tracing?.take()
        try {
          if (!change.isOver) this.queueOf(key, ports).add(change)
        } catch (error) {
          change.reject(error)
        }
      })
    } finally {
      this.size -= 1
    }
  }

  /** Whether the client's last call on the key is a change that has not begun. */
  awaitsTurn(key: Buffer): boolean {
    const hold = this.queues.get(key.toString('latin1'))?.hold
    return hold?.isOpen === true && hold.queue?.key.last === hold
  }

  private queueOf(key: Buffer, ports: Pick<ClientPorts, 'clock' | 'timers'>): ChangeQueue {
    const name = key.toString('latin1')
    const last = this.queues.get(name)
    const hold = this.calls.hold(key, last?.hold)
    if (hold === last?.hold) return last
    const queue = new ChangeQueue(key, hold, this.calls, ports, () => {
      if (this.queues.get(name) === queue) this.queues.delete(name)
    })
    this.queues.set(name, queue)
    return queue
  }
}
