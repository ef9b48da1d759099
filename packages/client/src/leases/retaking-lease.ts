import { jitteredBackoffMs, Sleeper } from '@cassiopeia/env'
import { asUnknown, CassioError } from '@cassiopeia/protocol'
import { refuseOptions } from '../call-options'
import type { OpenCalls } from '../connection/open-calls'
import { notify } from '../events'
import type { Key } from '../keys/keys'
import type { ClientPorts } from '../options'
import type { HeldLease } from './held-lease'
import type { Lease, LeaseOptions } from './lease'
import { LeaseMemory, type RememberedWrite } from './lease-memory'
import { allWritten, isRefusedForOne, type LeaseWrite } from './lease-writes'

export interface RetakingOwner {
  readonly ports: Pick<ClientPorts, 'timers' | 'random'>
  readonly calls: OpenCalls
  /**
   * Takes the lease's name again, and returns a new session (a period of holding the name).
   * @throws CassioError CASSIO_LOCKED while another program holds the name.
   */
  retake(): Promise<HeldLease>
  /** Removes the prefix of a `PrefixedClient`. */
  publicKey(key: Buffer): string
  /** Called when `disconnect` has nothing left to release. */
  onOver(): void
}

const PAUSE_MIN_MS = 100
/** The longest pause, unless `ttlMs / 3` is less: after an outage, keys stay for only `ttlMs`. */
const PAUSE_MAX_MS = 2_000
/** The pause after CASSIO_FORBIDDEN. Grants rarely change, and each refusal is audit-logged. */
const FORBIDDEN_PAUSE_MS = 30_000

/**
 * A lease with the option `retake`. After a loss it takes the name again, and rewrites its keys.
 * Each period of holding the name is a session, a `HeldLease` with its own fence.
 *
 *     held ── lost ──> taking ── taken ──> rewriting ── keys stored or left ──> held
 *
 * - The name is taken only while no other program holds it. Two programs with the same name would
 *   otherwise take it from each other at every heartbeat.
 * - A later session has a higher fence, which would let it overwrite keys that other holders have
 *   written. Nodes refuse that in `FenceRules.isOfAnother`.
 * - Rewrites and the program's own writes go through the same queue, and only the latest write of a
 *   key is sent again. So an old value never follows a newer value or a delete.
 */
export class RetakingLease implements Lease {
  readonly name: string
  private readonly memory = new LeaseMemory()
  private readonly sleeper: Sleeper
  /** The keys left to others since the last loss; undefined once `onRetaken` has been called. */
  private leftKeys: string[] | undefined
  /** Why the last attempt has failed. */
  private problem: CassioError | undefined
  /** The session that the latest attempt has started, or will start. Undefined if it fails. */
  private taking: Promise<HeldLease | undefined> | undefined
  private isRepairing = false
  private isOver = false

  constructor(
    private session: HeldLease,
    private readonly options: LeaseOptions,
    private readonly owner: RetakingOwner,
  ) {
    this.name = session.name
    this.sleeper = new Sleeper(owner.ports.timers)
    this.adopt(session)
  }

  get fence(): bigint {
    return this.session.fence
  }

  get signal(): AbortSignal {
    return this.session.signal
  }

  set(key: Key, value: unknown, ...surplus: unknown[]): Promise<void> {
    return this.setMany([[key, value]], ...surplus)
  }

  async setMany(entries: Iterable<readonly [Key, unknown]>, ...surplus: unknown[]): Promise<void> {
    refuseOptions(surplus)
    await this.write(this.session.writesOf(entries))
  }

  async del(key: Key, ...surplus: unknown[]): Promise<void> {
    refuseOptions(surplus)
    await this.write([this.session.deleteOf(key)])
  }

  async release(): Promise<void> {
    this.stop()
    this.owner.onOver()
    // A take in flight may replace the session. The keys then go with the new session.
    const releasingNext = this.taking?.then((next) => next?.release())
    await Promise.all([this.session.release(), releasingNext])
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release()
  }

  /** Called by `disconnect`. A lease that is lost is not released, and so keeps its keys. */
  warn(reason: Error): void {
    this.stop()
    if (this.signal.aborted) this.owner.onOver()
    else this.session.warn(reason)
  }

  private stop(): void {
    this.isOver = true
    this.sleeper.wake()
  }

  private adopt(session: HeldLease): void {
    const { signal } = session
    const onLost = (): void => {
      this.leftKeys ??= []
      notify(this.options.onLost, signal.reason)
      void this.repair()
    }
    this.session = session
    if (signal.aborted) onLost()
    else signal.addEventListener('abort', onLost)
  }

  private async write(writes: readonly LeaseWrite[]): Promise<void> {
    const { session, memory } = this
    if (this.isOver) throw new CassioError('CASSIO_FENCED', 'the lease was released')
    const isLost = session.signal.aborted
    const remembered = memory.add(writes, isLost ? undefined : session.fence)
    if (isLost) throw postponed(this.problem ?? session.signal.reason)
    const send = (write: RememberedWrite) =>
      this.send(write).catch((error: CassioError) => {
        if (!memory.isLatest(write) || this.isOver) throw error
        void this.repair()
        throw postponed(error)
      })
    await allWritten(remembered.map(send))
  }

  /** Sends one write, and records its outcome in `memory`. */
  private async send(write: RememberedWrite): Promise<void> {
    const { session, memory } = this
    const { key, value } = write
    const isRewrite = write.madeUnder !== session.fence
    write.isInFlight = true
    try {
      await session.write([{ key, value, isRewrite, wasStored: write.storedUnder !== undefined }])
      memory.onStored(write, session.fence)
    } catch (error) {
      const { code } = error as CassioError
      // Do not give up a write that an earlier session has stored. It may be refused because the
      // lease has too many keys, but only until the cluster stops counting the previous session.
      const isFinalRefusal = write.storedUnder === undefined || code === 'CASSIO_FORBIDDEN'
      if (code === 'CASSIO_FENCED' && !session.signal.aborted) memory.forget(write)
      else if (isRefusedForOne(code) && isFinalRefusal) memory.onRefused(write)
      throw error
    } finally {
      write.isInFlight = false
    }
  }

  /** Runs until the lease is held and has stored all of its keys. */
  private async repair(): Promise<void> {
    if (this.isRepairing) return
    this.isRepairing = true
    for (let retry = 0; !this.isOver && !this.isWhole(); retry += 1) {
      await this.sleeper.sleep(this.pauseMs(retry))
      try {
        if (!this.isOver && this.signal.aborted)
          await this.owner.calls.run('other', () => this.retake())
        if (!this.isOver) await this.rewrite()
      } catch (error) {
        this.report(error as CassioError)
      }
    }
    const { leftKeys, fence } = this
    this.isRepairing = false
    this.leftKeys = undefined
    this.problem = undefined
    if (leftKeys !== undefined && !this.isOver) notify(this.options.onRetaken, { fence, leftKeys })
  }

  private isWhole(): boolean {
    return !this.signal.aborted && this.unsent().length === 0
  }

  private unsent(): RememberedWrite[] {
    const { fence } = this
    const isOnItsWay = (write: RememberedWrite) => write.isInFlight && write.madeUnder === fence
    return this.memory.missingUnder(fence).filter((write) => !isOnItsWay(write))
  }

  /** Jitter spreads out the programs that have lost their leases in the same outage. */
  private pauseMs(retry: number): number {
    if (this.problem?.code === 'CASSIO_FORBIDDEN') return FORBIDDEN_PAUSE_MS
    const maxMs = Math.min(PAUSE_MAX_MS, this.session.ttlMs / 3)
    return jitteredBackoffMs(retry, PAUSE_MIN_MS, maxMs, this.owner.ports.random.unit())
  }

  private async retake(): Promise<void> {
    const taking = this.owner.retake()
    this.taking = taking.catch(() => undefined)
    const session = await taking
    if (this.isOver) await session.release()
    else this.adopt(session)
  }

  private async rewrite(): Promise<void> {
    const { memory, owner } = this
    const rewriteOne = async (write: RememberedWrite): Promise<void> => {
      try {
        return await this.send(write)
      } catch (error) {
        if (memory.isLatest(write)) throw error
        if (memory.has(write)) return
      }
      if (write.value !== null) this.leftKeys?.push(owner.publicKey(write.key))
    }
    await allWritten(this.unsent().map(rewriteOne))
  }

  private report(error: CassioError): void {
    const isNew = error.code !== this.problem?.code
    this.problem = error
    if (isNew && !this.isOver) notify(this.options.onProblem, error)
  }
}

/** Returns the error of a write that has failed for now, and that the lease will repeat. */
function postponed(cause: CassioError): CassioError {
  const advice = 'The lease remembers the write, and repeats it as soon as it can.'
  return asUnknown(cause, { advice })
}
