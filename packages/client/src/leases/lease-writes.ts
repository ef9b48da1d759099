import {
  asUnknown,
  CassioError,
  type ErrorCode,
  type GivenValue,
  isOfKind,
  KeyMap,
  KeySet,
  LEASE_CALL_MS_MAX,
  LEASE_WRITES_MAX,
  type LeaseWriteAnswer,
  type LeaseWriteParams,
} from '@cassiopeia/protocol'

export interface LeaseWrite {
  readonly key: Buffer
  /** Null deletes the key. */
  readonly value: GivenValue | null
  /** `isRewrite`: repeats a write from before the lease was lost. `wasStored`: it was stored. */
  readonly isRewrite?: boolean
  readonly wasStored?: boolean
}

export interface LeaseWritesOwner {
  nowMs(): number
  send(call: Pick<LeaseWriteParams, 'writes' | 'forget'>): Promise<LeaseWriteAnswer>
}

interface Queued extends LeaseWrite {
  /** The key as latin1. */
  readonly name: string
  /** Shared by the writes of one `add`. With `isSentAlone` they share no call with other groups. */
  readonly group: { isSentAlone: boolean }
  resolve(): void
  reject(error: unknown): void
}

/** No further write is added to a call to the cluster if the call would exceed this many bytes. */
const CALL_BYTES = 256 * 1024
/** At most this many writes wait: twice the number of keys that a lease may have. */
const QUEUED_MAX = 20_000
/**
 * The cluster lists a lease's keys in a record. A deleted key is taken off that list (forgotten)
 * after this time, when no earlier write of the key can still be in flight.
 */
const FORGET_AFTER_MS = 2 * LEASE_CALL_MS_MAX

/** Whether one bad write can cause this error. The node then refuses all writes of the call. */
export function isRefusedForOne(code: ErrorCode): boolean {
  return isOfKind(code, 'request') || code === 'CASSIO_FORBIDDEN'
}

/**
 * Sends the writes of one lease in order, in batches, one call at a time. Every call that adds keys
 * changes the lease's record, so concurrent calls would only conflict. If a node refuses a batch
 * because of one write, the writes of each `add` are sent again separately.
 */
export class LeaseWrites {
  private readonly queue: Queued[] = []
  /** Deleted keys that the lease's record still lists, oldest first. */
  private readonly deletedAtMs = new KeyMap<number>()
  private sequence = 0
  /** A call with `forget` has failed but may still arrive. The next call must supersede it. */
  private isForgetPending = false
  private isSending = false

  constructor(private readonly owner: LeaseWritesOwner) {}

  /** Queues the writes, and settles when all of them have. @throws the first error. */
  async add(writes: readonly LeaseWrite[]): Promise<void> {
    if (this.queue.length + writes.length > QUEUED_MAX) {
      const message = `at most ${QUEUED_MAX} writes of a lease can wait`
      throw new CassioError('CASSIO_OVERLOADED', message, { advice: 'Await earlier writes first.' })
    }
    const group = { isSentAlone: false }
    const enqueue = (write: LeaseWrite) =>
      new Promise<void>((resolve, reject) => {
        this.queue.push({ ...write, name: write.key.toString('latin1'), group, resolve, reject })
      })
    const written = allWritten(writes.map(enqueue))
    if (!this.isSending) void this.sendAll()
    await written
  }

  private async sendAll(): Promise<void> {
    this.isSending = true
    // Writes of the same event-loop turn are sent together.
    await undefined
    while (this.queue.length > 0) await this.send(this.takeBatch())
    this.isSending = false
  }

  private takeBatch(): Queued[] {
    const names = new KeySet()
    let bytes = 0
    const first = this.queue[0]!.group
    for (const { name, key, value, group } of this.queue) {
      if (group !== first && (group.isSentAlone || first.isSentAlone)) break
      bytes += key.length + (value?.bytes.length ?? 0)
      const isFull = names.size === LEASE_WRITES_MAX || (names.size > 0 && bytes > CALL_BYTES)
      if (isFull || names.has(name)) break
      names.add(name)
    }
    return this.queue.splice(0, names.size)
  }

  private async send(batch: readonly Queued[]): Promise<void> {
    const { owner, deletedAtMs } = this
    for (const { name } of batch) deletedAtMs.delete(name)
    const old = this.forgettable()
    this.sequence += 1
    this.isForgetPending ||= old.length > 0
    const forget = { sequence: this.sequence, keys: old.map((name) => Buffer.from(name, 'latin1')) }
    const writes = batch.map(({ key, value, isRewrite, wasStored = false }) =>
      isRewrite ? { key, value, isRewrite, wasStored } : { key, value },
    )
    try {
      const { fenced } = await owner.send({ writes, ...(this.isForgetPending && { forget }) })
      this.isForgetPending = false
      for (const name of old) deletedAtMs.delete(name)
      batch.forEach(({ name, key, value, resolve, reject }, index) => {
        if (value === null) deletedAtMs.set(name, owner.nowMs())
        if (fenced.includes(index)) reject(keyFenced(key))
        else resolve()
      })
    } catch (error) {
      const { code } = error as CassioError
      if (isRefusedForOne(code) && batch.some(({ group }) => group !== batch[0]!.group)) {
        for (const { group } of batch) group.isSentAlone = true
        this.queue.unshift(...batch)
        return
      }
      // After a timeout, fail the queued writes too. Else each batch would await its own timeout.
      const failsQueue = code === 'CASSIO_TIMEOUT'
      // Refusals and CASSIO_FENCED come before any key is written. Other errors may come midway.
      // An earlier attempt may also have written some keys. Its error is among the causes.
      const isEarly = isRefusedForOne(code) || code === 'CASSIO_FENCED'
      const wasRepeated = (error as CassioError).causes?.some((cause) => cause.code !== code)
      const isPartial = batch.length > 1 && (!isEarly || wasRepeated)
      for (const { reject } of batch) reject(isPartial ? asUnknown(error) : error)
      if (failsQueue) for (const { reject } of this.queue.splice(0)) reject(notSent())
    }
  }

  private forgettable(): string[] {
    const beforeMs = this.owner.nowMs() - FORGET_AFTER_MS
    const names: string[] = []
    for (const [name, ms] of this.deletedAtMs) {
      if (ms > beforeMs || names.length === LEASE_WRITES_MAX) break
      names.push(name)
    }
    return names
  }
}

/** Settles when all of the writes have. @throws the first error. */
export async function allWritten(writes: readonly Promise<void>[]): Promise<void> {
  const settled = await Promise.allSettled(writes)
  const failed = settled.find((each) => each.status === 'rejected')
  if (failed === undefined) return
  const isPartial = settled.some(
    (each) => each.status === 'fulfilled' || each.reason?.applied === 'unknown',
  )
  throw isPartial ? asUnknown(failed.reason) : failed.reason
}

function keyFenced(key: Buffer): CassioError {
  const message = `a later lease or lock has written the key ${JSON.stringify(key.toString())}`
  const advice = 'To take the key over, take the lease again and repeat the write.'
  return new CassioError('CASSIO_FENCED', message, { advice })
}

function notSent(): CassioError {
  const message = 'the write was not sent, because an earlier one of the lease has timed out'
  return new CassioError('CASSIO_TIMEOUT', message, { applied: 'none' })
}
