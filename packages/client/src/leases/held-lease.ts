import {
  CassioError,
  type LeaseSessionParams,
  type LeaseWriteAnswer,
  type LeaseWriteParams,
} from '@cassiopeia/protocol'
import { storedForm } from '../atomic/atomic-calls'
import { refuseOptions } from '../call-options'
import { LossSignal } from '../coordination/loss-signal'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE } from '../dispatch/routing-policy'
import { type ClientEvents, notify } from '../events'
import { encodeKey, type Key } from '../keys/keys'
import { pairsOf } from '../keys/lists'
import { TIMEOUT_MS_MAX } from '../options'
import type { Lease } from './lease'
import { isLeaseGone, LeaseHeartbeats } from './lease-heartbeats'
import { type LeaseWrite, LeaseWrites } from './lease-writes'

export interface HeldLeaseSettings extends LeaseSessionParams {
  /** The name without the prefix of a `PrefixedClient`. */
  readonly publicName: string
  readonly ttlMs: number
  /** The client's time limit for one call. */
  readonly timeoutMs: number
  /** When the call that took the lease was sent, by the monotonic clock. */
  readonly takenMs: number
  /** The fencing token that the lease had at first, if it has been lost and taken again. */
  readonly firstFence: string | undefined
  /** Adds the prefix of a `PrefixedClient`. */
  readonly wholeKey: (key: Key) => Key
  readonly onLost: ((reason: Error) => void) | undefined
  readonly onProblem: ((error: CassioError) => void) | undefined
  /** Called when the lease is lost or released. */
  readonly onOver: (lease: HeldLease) => void
}

/** A call may take one more `timeoutMs` for each full batch of this many writes. */
const WRITES_PER_TIMEOUT = 80

/**
 * One session of a lease: from taking the name until release or loss. When the lease may be lost,
 * the session stops its heartbeats but does not release the lease: the cluster may be at fault, and
 * the keys should stay until the program has taken the lease again.
 */
export class HeldLease implements Lease {
  readonly name: string
  readonly fence: bigint
  readonly ttlMs: number
  private readonly session: LeaseSessionParams
  private readonly loss = new LossSignal(() => this.heartbeats.check())
  private readonly heartbeats: LeaseHeartbeats
  private readonly writes: LeaseWrites
  /** Why the lease takes no more writes. */
  private endReason: string | undefined
  private releasing: Promise<void> | undefined

  constructor(
    private readonly caller: Caller,
    private readonly settings: HeldLeaseSettings,
  ) {
    const { name, fence } = settings
    const { ports } = caller.session
    this.name = settings.publicName
    this.fence = BigInt(`0x${fence}`)
    this.ttlMs = settings.ttlMs
    this.session = { name, fence }
    this.writes = new LeaseWrites({
      nowMs: () => ports.clock.monotonicMs(),
      send: (call) => this.send(call),
    })
    this.heartbeats = new LeaseHeartbeats(settings.ttlMs, ports, {
      send: (timeoutMs) => caller.call('lease-beat', this.session, ANY_NODE, { timeoutMs }),
      onLost: (reason) => this.lose(caller.session.lateLoginError ?? reason),
    })
    caller.session.listeners.add('loginEnded', this.onLoginEnded)
    this.heartbeats.start(settings.takenMs)
  }

  get signal(): AbortSignal {
    this.heartbeats.check()
    return this.loss.signal
  }

  set(key: Key, value: unknown, ...surplus: unknown[]): Promise<void> {
    return this.setMany([[key, value]], ...surplus)
  }

  async setMany(entries: Iterable<readonly [Key, unknown]>, ...surplus: unknown[]): Promise<void> {
    refuseOptions(surplus)
    await this.write(this.writesOf(entries))
  }

  async del(key: Key, ...surplus: unknown[]): Promise<void> {
    refuseOptions(surplus)
    await this.write([this.deleteOf(key)])
  }

  async write(writes: readonly LeaseWrite[]): Promise<void> {
    const { session } = this.caller
    if (session.isClosed) throw fenced(this.endReason ?? 'the client has been disconnected')
    await session.calls.run('write', () => this.writes.add(writes))
  }

  /** Encodes the arguments of `setMany`. @throws as `client.set` does for them. */
  writesOf(entries: Iterable<readonly [Key, unknown]>): LeaseWrite[] {
    const writeOf = ([given, value]: readonly [Key, unknown]): LeaseWrite => {
      const key = this.keyBytes(given)
      return { key, value: { ...storedForm(key, value), expiryMs: 0 } }
    }
    return pairsOf(entries).map(writeOf)
  }

  deleteOf(key: Key): LeaseWrite {
    return { key: this.keyBytes(key), value: null }
  }

  release(): Promise<void> {
    this.end('the lease was released')
    this.releasing ??= this.caller.session.calls.finish(() => this.sendRelease())
    return this.releasing
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release()
  }

  /** Tells the holder that the lease is lost, or about to be released by `disconnect`. */
  warn(reason: Error): void {
    if (this.loss.hasFired) return
    this.loss.fire(reason)
    notify(this.settings.onLost, reason)
  }

  /** Ends a lease that is lost or may be lost. */
  lose(reason: Error): void {
    if (this.endReason !== undefined) return
    this.end(reason.message)
    this.warn(reason)
  }

  private readonly onLoginEnded = ({ error }: ClientEvents['loginEnded']): void => {
    notify(this.settings.onProblem, error)
  }

  private end(why: string): void {
    this.endReason ??= why
    this.heartbeats.stop()
    this.caller.session.listeners.remove('loginEnded', this.onLoginEnded)
    this.settings.onOver(this)
  }

  private async sendRelease(): Promise<void> {
    try {
      await undefined
      await this.caller.call('lease-release', { ...this.session }, ANY_NODE)
    } catch (error) {
      this.releasing = undefined
      throw error
    }
  }

  private async send(call: Pick<LeaseWriteParams, 'writes' | 'forget'>): Promise<LeaseWriteAnswer> {
    this.heartbeats.check()
    if (this.endReason !== undefined) throw fenced(this.endReason)
    const times = 1 + Math.floor(call.writes.length / WRITES_PER_TIMEOUT)
    const timeoutMs = Math.min(this.settings.timeoutMs * times, TIMEOUT_MS_MAX)
    const { firstFence } = this.settings
    const params = { ...this.session, ...call, ...(firstFence && { firstFence }), token: '' }
    try {
      return await this.caller.call('lease-write', params, ANY_NODE, { timeoutMs })
    } catch (error) {
      if (isLeaseGone((error as CassioError).code)) this.lose(error as Error)
      throw error
    }
  }

  private keyBytes(key: Key): Buffer {
    return Buffer.from(encodeKey(this.settings.wholeKey(key)))
  }
}

function fenced(why: string): CassioError {
  return new CassioError('CASSIO_FENCED', why, { advice: 'Take the lease again.' })
}
