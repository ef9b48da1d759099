import type { CassioClient, Lease } from '@cassiopeia/client'
import { backoffMs, forEachLimited, type Ports, Sleeper } from '@cassiopeia/env'
import { type CassioError, isOfKind } from '@cassiopeia/protocol'
import { type KeyCopy, RecordAudit, type StoredRecord } from './record-audit'

export interface RegistrarOptions {
  readonly leaseName: string
  readonly ttlMs?: number | undefined
  /** Returns the mirror that covers a key, if any. Pass its changes to `onCopyChanged`. */
  readonly copyOf?: ((key: string) => KeyCopy | undefined) | undefined
  /** Called for each key that the cluster has refused because of the login or its grants. */
  readonly onRefused?: ((error: CassioError) => void) | undefined
}

const BACKOFF_MS_MIN = 250
const BACKOFF_MS_MAX = 3_000
/** The pause after a refusal. Grants rarely change, and each refusal is in the audit log. */
const REFUSED_PAUSE_MS = 30_000
/** Enough to rewrite all keys within 5 s of retaking the lease, or they would briefly vanish. */
const WRITES_IN_FLIGHT_MAX = 32

export function isRefusal(error: unknown): boolean {
  return isOfKind((error as CassioError | undefined)?.code, 'access')
}

function isForbidden(error: unknown): boolean {
  return (error as CassioError | undefined)?.code === 'CASSIO_FORBIDDEN'
}

/**
 * Keeps the keys of one lease equal to the values given to `put`. It writes a key when its value
 * changes, or when `RecordAudit` finds the key deleted or overwritten, and retries after failures.
 * A failing key does not delay the others. A lost lease is retaken automatically.
 *
 * Once a newer lease has written a key, the key refuses our writes, because our lease's fencing
 * token (its fence) is lower. Retaking our lease gives it a higher fence. The registrar retakes the
 * lease immediately if it has never written that key. If it has, it waits until the key has no
 * value: if two processes kept taking a key back from each other, all hosts would see the key flap.
 */
export class Registrar {
  readonly failures = new Map<string, CassioError>()
  hasWritten = false
  private readonly wanted = new Map<string, object>()
  private readonly unwritten = new Set<string>()
  /** The keys of `wanted` that have been written since the lease was last taken. */
  private readonly stored = new Map<string, StoredRecord>()
  /** The keys of `wanted` that we have never written, and so may take from a newer lease. */
  private readonly claimed = new Set<string>()
  private readonly audit: RecordAudit
  private readonly sleeper: Sleeper
  private lease: Lease | undefined
  /** Why the lease was lost. Set until the lease has been retaken with its keys. */
  private loss: string | undefined
  private needsHigherFence = false
  private isTaking = false
  private isRunning = false
  private hasChanged = false
  private isLeaving = false
  private isClosed = false
  private waiting: (() => void)[] = []

  constructor(
    private readonly client: Pick<CassioClient, 'lease' | 'getEntry'>,
    private readonly ports: Pick<Ports, 'clock' | 'timers' | 'random' | 'logger'>,
    private readonly options: RegistrarOptions,
  ) {
    this.sleeper = new Sleeper(ports.timers)
    this.audit = new RecordAudit(client, ports, {
      stored: this.stored,
      copyOf: options.copyOf,
      onDamaged: (key, what) => this.onDamaged(key, what),
    })
  }

  /** Whether the cluster has the wanted value of this key, as far as this host knows. */
  isWritten(key: string): boolean {
    const record = this.stored.get(key)
    return record !== undefined && !record.isDoubted
  }

  /** Why the cluster does not have the wanted value of this key, if a reason is known. */
  problemOf(key: string): string | undefined {
    const isDoubted = this.stored.get(key)?.isDoubted
    if (isDoubted) return 'another client has deleted or overwritten its record'
    return this.loss ?? this.failures.get(key)?.message
  }

  onCopyChanged(key: string): void {
    this.audit.onChange(key)
  }

  /** @param value Undefined deletes the key. */
  put(key: string, value: object | undefined): void {
    if (JSON.stringify(this.wanted.get(key)) === JSON.stringify(value)) return
    if (value === undefined) this.claimed.delete(key)
    else if (!this.wanted.has(key)) this.claimed.add(key)
    if (value === undefined) this.wanted.delete(key)
    else this.wanted.set(key, value)
    // The lease must see even a delete that the cluster refuses, or it would rewrite the key.
    if (value === undefined && this.lease === undefined) this.markDone(key)
    else this.markUnwritten(key)
    this.wake()
  }

  /** Resolves when each value that was put has been tried once, or after `ms`. */
  tried(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.ports.timers.after(ms, () => {
        this.waiting = this.waiting.filter((each) => each !== done)
        resolve()
      })
      const done = () => {
        timer.cancel()
        resolve()
      }
      this.waiting.push(done)
      this.wake()
    })
  }

  /** Stops retaking the lease when it is lost, because a successor may have taken it over. */
  leave(): void {
    this.isLeaving = true
    if (this.loss !== undefined) void this.lease?.release().catch(() => {})
  }

  /** Releases the lease. If that fails, its keys are deleted after its time to live. */
  async close(): Promise<void> {
    this.isClosed = true
    this.sleeper.wake()
    this.audit.close()
    const isHeld = this.lease?.signal.aborted === false
    const released = this.lease?.release().catch(() => {})
    if (isHeld) await released
  }

  private wake(): void {
    this.hasChanged = true
    this.sleeper.wake()
    if (!this.isRunning) void this.run()
  }

  private async run(): Promise<void> {
    this.isRunning = true
    let failures = 0
    while (!this.isClosed && (this.hasChanged || this.unwritten.size > 0)) {
      const waiting = this.waiting.splice(0)
      this.hasChanged = false
      await this.pass()
      for (const done of waiting) done()
      if (this.hasChanged || this.unwritten.size === 0 || this.isClosed) continue
      const isRefused = [...this.unwritten].every((key) => isForbidden(this.failures.get(key)))
      const usualMs = backoffMs(failures, BACKOFF_MS_MIN, BACKOFF_MS_MAX)
      // The jitter spreads out the retries of hosts whose writes failed in the same outage.
      const pauseMs = (isRefused ? REFUSED_PAUSE_MS : usualMs) * (0.5 + this.ports.random.unit())
      await this.sleeper.sleep(pauseMs)
      failures += 1
    }
    for (const done of this.waiting.splice(0)) done()
    this.isRunning = false
  }

  private async pass(): Promise<void> {
    if (this.isLeaving && (this.lease === undefined || this.loss)) this.unwritten.clear()
    if (this.unwritten.size === 0) return
    try {
      if (this.lease === undefined || (this.needsHigherFence && !this.isLeaving)) await this.take()
    } catch (error) {
      for (const key of this.unwritten) this.fail(key, error as CassioError)
      return
    }
    if (this.isClosed) return this.close()
    await forEachLimited([...this.unwritten].values(), WRITES_IN_FLIGHT_MAX, (key) =>
      this.write(key),
    )
  }

  /** Takes the lease for the first time, or in place of one whose fence is too low. */
  private async take(): Promise<void> {
    const { leaseName, ttlMs } = this.options
    const { logger } = this.ports
    const before = this.lease
    // Taking the lease again ends its previous session, which must not be logged as a loss.
    this.isTaking = true
    const ifOurs =
      <Given>(run: (given: Given) => void) =>
      (given: Given) => {
        if (this.lease === lease && !this.isClosed) run(given)
      }
    const lease: Lease = await this.client
      .lease(leaseName, {
        ttlMs,
        retake: true,
        onLost: ifOurs(({ message }) => {
          if (!this.isTaking) logger.warn('lost the lease', { lease: leaseName, reason: message })
          this.loss = message
          this.needsHigherFence = false
          this.stored.clear()
          if (this.isLeaving) void lease.release().catch(() => {})
        }),
        onProblem: ifOurs(({ code, message }) => {
          const advice = code === 'CASSIO_LOCKED' ? '; stop one, or change its --host or --id' : ''
          if (this.loss !== undefined) this.loss = message + advice
          logger.warn('cannot register yet', { lease: leaseName, reason: message + advice })
        }),
        onRetaken: ifOurs(({ leftKeys }) => {
          logger.info('registered again', { lease: leaseName })
          this.loss = undefined
          for (const key of leftKeys) this.markUnwritten(key)
          for (const [key, value] of this.wanted) {
            if (!this.unwritten.has(key)) this.stored.set(key, { value })
          }
          this.wake()
        }),
      })
      .finally(() => {
        this.isTaking = false
      })
    this.lease = lease
    this.loss = undefined
    this.needsHigherFence = false
    for (const key of this.wanted.keys()) this.markUnwritten(key)
    // The new lease has taken over the keys. Releasing the old one only stops it from retaking.
    if (before === undefined) void this.audit.run()
    else void before.release().catch(() => {})
  }

  private async write(key: string): Promise<void> {
    if (this.isClosed) return
    const value = this.wanted.get(key)
    const lease = this.lease!
    try {
      await (value === undefined ? lease.del(key) : lease.set(key, value))
      this.hasWritten = true
      this.claimed.delete(key)
      if (this.failures.has(key)) this.ports.logger.info('registered after a failure', { key })
      this.failures.delete(key)
      if (this.wanted.get(key) !== value) return
      this.markDone(key)
      if (value !== undefined && this.loss === undefined) this.stored.set(key, { value })
    } catch (caught) {
      const error = caught as CassioError
      const isFenced = error.code === 'CASSIO_FENCED' && !lease.signal.aborted
      // Give up this delete: the key belongs to another lease, or was never ours.
      if (value === undefined && (isFenced || isForbidden(error)) && !this.wanted.has(key)) {
        this.markDone(key)
        return
      }
      this.fail(key, error)
      if (isFenced && (await this.mayTakeOver(key))) this.needsHigherFence = !lease.signal.aborted
    }
  }

  /**
   * Whether to take back a key that a newer lease has written. Yes, if this process has never
   * written the key, if the key has no value, or if we lack the grant to read it.
   */
  private async mayTakeOver(key: string): Promise<boolean> {
    if (this.claimed.delete(key)) return true
    const isAbsent = (entry: unknown) => entry === undefined
    return this.client.getEntry(key, { consistency: 'QUORUM' }).then(isAbsent, isForbidden)
  }

  private onDamaged(key: string, what: 'deleted' | 'overwritten' | undefined): void {
    if (what !== undefined) this.ports.logger.warn(`another client has ${what} a record`, { key })
    this.markUnwritten(key)
    this.wake()
  }

  private markUnwritten(key: string): void {
    this.unwritten.add(key)
    this.stored.delete(key)
  }

  private markDone(key: string): void {
    this.unwritten.delete(key)
    this.failures.delete(key)
  }

  private fail(key: string, error: CassioError): void {
    if (this.isClosed) return
    if (this.failures.get(key)?.code !== error.code && this.loss === undefined) {
      this.ports.logger.warn('cannot register yet', { key, reason: error.message })
    }
    this.failures.set(key, error)
    if (isRefusal(error)) this.options.onRefused?.(error)
  }
}
