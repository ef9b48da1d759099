import { KeyMap } from '@cassiopeia/protocol'

/** How many keys are processed concurrently. */
const RUNNING_MAX = 1_024
/** `untilBelowLimit` blocks while this many keys are waiting. `add` itself never refuses a key. */
const WAITING_MAX = 4_096
/** Limits the total size of the values in memory. A larger value is let in only by itself. */
const BYTES_MAX = 32 * 1024 * 1024

interface Job {
  readonly key: Buffer
  /** Whether the key was added because it changed in Redis, not because a scan listed it. */
  readonly isChange: boolean
  readonly epoch: number
  /** Set if the key was added again while this job ran: this job may have read a stale value. */
  again: Job | undefined
}

export type Work = (
  key: Buffer,
  isChange: boolean,
  /**
   * Reserves memory: waits until this many bytes fit within `BYTES_MAX`. They are released when the
   * work ends. Later calls by the same job do nothing, because a retry could otherwise wait for
   * ever for the bytes that the job already holds.
   */
  reserve: (bytes: number) => Promise<void> | undefined,
) => Promise<void>

interface Barrier {
  readonly epoch: number
  readonly resolve: () => void
  readonly reject: (error: unknown) => void
}

/**
 * Processes many keys concurrently, in the order in which they were added, but never the same key
 * twice at the same time. A key that is added while it is being processed is processed again
 * afterwards, so its last state wins.
 */
export class KeyWorkQueue {
  private waiting = new KeyMap<Job>()
  /** Yields the oldest waiting job. Reused, as a new iterator must pass all deleted entries. */
  private queue: Iterator<[string, Job]> = this.waiting.entries()
  private readonly running = new KeyMap<Job>()
  /** Unfinished jobs, counted by *epoch*: the time between two calls of `done`. */
  private readonly open = new Map<number, number>()
  private epoch = 0
  private barriers: Barrier[] = []
  private bytes = 0
  private readonly byteWaiters: { readonly bytes: number; readonly go: () => void }[] = []
  private readonly waiters: (() => void)[] = []
  private failure: { readonly error: unknown } | undefined
  private isStopped = false

  constructor(private readonly work: Work) {}

  add(key: Buffer, isChange: boolean): void {
    if (this.isStopped) return
    const id = key.toString('latin1')
    const running = this.running.get(id)
    if (running?.again !== undefined || this.waiting.has(id)) return
    const job = { key, isChange, epoch: this.epoch, again: undefined }
    this.open.set(job.epoch, (this.open.get(job.epoch) ?? 0) + 1)
    if (running !== undefined) running.again = job
    else this.enqueue(id, job)
  }

  /** Keys that wait or are being processed. */
  get size(): number {
    return this.waiting.size + this.running.size
  }

  /** Resolves when the queue has space for more keys. @throws the error of a failed job. */
  async untilBelowLimit(): Promise<void> {
    while (this.waiting.size >= WAITING_MAX && !this.isStopped) {
      await new Promise<void>((resolve) => this.waiters.push(resolve))
    }
    this.check()
  }

  /**
   * Resolves when all keys added so far are done, or after `stop`.
   * @throws the error of a failed job.
   */
  async done(): Promise<void> {
    this.check()
    if (this.isStopped) return
    const { epoch } = this
    this.epoch += 1
    if (this.isDone(epoch)) return
    await new Promise<void>((resolve, reject) => this.barriers.push({ epoch, resolve, reject }))
  }

  /** Starts no more work, and releases all waiters. Resolves when no work is in progress. */
  async stop(): Promise<void> {
    this.isStopped = true
    this.waiting.clear()
    for (const { resolve } of this.barriers.splice(0)) resolve()
    this.wake()
    while (this.running.size > 0) await new Promise<void>((resolve) => this.waiters.push(resolve))
  }

  private check(): void {
    if (this.failure !== undefined) throw this.failure.error
  }

  private enqueue(id: string, job: Job): void {
    if (this.waiting.size === 0) {
      this.waiting = new KeyMap()
      this.queue = this.waiting.entries()
    }
    this.waiting.set(id, job)
    this.start()
  }

  private start(): void {
    while (this.running.size < RUNNING_MAX && this.waiting.size > 0) {
      const [id, job] = this.queue.next().value as [string, Job]
      this.waiting.delete(id)
      this.running.set(id, job)
      let reserved: number | undefined
      const reserve = (bytes: number) => {
        if (reserved !== undefined) return undefined
        reserved = bytes
        return this.take(bytes)
      }
      const finish = () => this.finish(id, job, reserved ?? 0)
      this.work(job.key, job.isChange, reserve).then(finish, (error) => {
        this.fail(error)
        finish()
      })
    }
  }

  private finish(id: string, job: Job, bytes: number): void {
    this.running.delete(id)
    this.release(bytes)
    this.close(job.epoch)
    if (job.again !== undefined && !this.isStopped) this.enqueue(id, job.again)
    else if (!this.isStopped) this.start()
    if (this.isStopped || this.waiting.size < WAITING_MAX / 2) this.wake()
  }

  private close(epoch: number): void {
    const left = this.open.get(epoch)! - 1
    if (left > 0) this.open.set(epoch, left)
    else this.open.delete(epoch)
    if (left > 0 || this.barriers.length === 0) return
    const reached = this.barriers.filter((barrier) => this.isDone(barrier.epoch))
    this.barriers = this.barriers.filter((barrier) => !reached.includes(barrier))
    for (const { resolve } of reached) resolve()
  }

  private isDone(epoch: number): boolean {
    for (const each of this.open.keys()) if (each <= epoch) return false
    return true
  }

  private take(bytes: number): Promise<void> | undefined {
    if (this.byteWaiters.length === 0 && this.fitsBudget(bytes)) {
      this.bytes += bytes
      return undefined
    }
    return new Promise((go) => this.byteWaiters.push({ bytes, go }))
  }

  private fitsBudget(bytes: number): boolean {
    return this.bytes === 0 || this.bytes + bytes <= BYTES_MAX
  }

  private release(bytes: number): void {
    this.bytes -= bytes
    while (this.byteWaiters.length > 0 && this.fitsBudget(this.byteWaiters[0]!.bytes)) {
      const next = this.byteWaiters.shift()!
      this.bytes += next.bytes
      next.go()
    }
  }

  private fail(error: unknown): void {
    this.failure ??= { error }
    this.isStopped = true
    this.waiting.clear()
    for (const { reject } of this.barriers.splice(0)) reject(error)
  }

  private wake(): void {
    for (const go of this.waiters.splice(0)) go()
  }
}
