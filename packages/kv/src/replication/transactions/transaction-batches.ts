import { invariant, KeyMap, KeySet } from '@cassiopeia/protocol'

export interface BatchMember {
  /** The keys that the transaction is known to need, by `nameOf`. */
  readonly keys: ReadonlyMap<string, Buffer>
  /** An ordering key: transactions with the same `line` take effect in the order of `add`. */
  readonly line?: object | undefined
  readonly isOver: boolean
}

/** A thing that only one running batch may use: the name of a key, or a `line`. */
export type BatchName = string | object

/** Transactions that run one after the other and are committed together. */
export interface Batch<Job extends BatchMember> {
  jobs: Job[]
  /** The keys and the lines of all transactions in `jobs`. */
  readonly names: Set<BatchName>
}

/** At most this many transactions are committed together. */
export const JOBS_MAX = 64

/**
 * Decides which transactions of this node share a batch, and which batches run concurrently.
 * Transactions that share a key or a `line` never run at the same time in different batches. Pure.
 */
export class TransactionBatches<Job extends BatchMember> {
  private waiting: Job[] = []
  private readonly busy = new KeySet<BatchName>()

  constructor(private readonly jobsMax: number) {}

  add(job: Job): void {
    this.waiting.push(job)
  }

  /** Puts transactions at the front of the queue. */
  putBack(jobs: readonly Job[]): void {
    if (jobs.length > 0) this.waiting.unshift(...jobs)
  }

  /** @returns the batches that can begin. */
  next(): readonly Batch<Job>[] {
    const batches = new Set<Batch<Job>>()
    const byName = new KeyMap<Batch<Job>, BatchName>()
    const left: Job[] = []
    // The keys and lines of waiting transactions. Later transactions must not take them first.
    const reserved = new KeySet<BatchName>()
    for (const job of this.waiting) {
      if (job.isOver) continue
      const names = namesOf(job)
      const sharing: Batch<Job>[] = []
      let count = 1
      let mustWait = false
      for (const name of names) {
        mustWait = this.busy.has(name) || reserved.has(name)
        if (mustWait) break
        const other = byName.get(name)
        if (other === undefined || sharing.includes(other)) continue
        sharing.push(other)
        count += other.jobs.length
        if (count > this.jobsMax) break
      }
      if (mustWait || count > this.jobsMax) {
        left.push(job)
        for (const name of names) reserved.add(name)
        continue
      }
      const [batch = { jobs: [], names: new KeySet<BatchName>() }, ...others] = sharing
      batches.add(batch)
      for (const other of others) {
        batches.delete(other)
        batch.jobs.push(...other.jobs)
        for (const name of other.names) add(batch, name)
      }
      batch.jobs.push(job)
      invariant(batch.jobs.length <= this.jobsMax, 'a batch stays within its bound')
      for (const name of names) add(batch, name)
    }
    this.waiting = left
    const busyBefore = this.busy.size
    for (const name of byName.keys()) this.busy.add(name)
    invariant(this.busy.size === busyBefore + byName.size, 'no two batches share a key or line')
    return [...batches]

    function add(batch: Batch<Job>, name: BatchName): void {
      batch.names.add(name)
      byName.set(name, batch)
    }
  }

  /** Adds a key to a running batch. @returns false if another batch has it. */
  claim({ names }: Batch<Job>, name: string): boolean {
    if (names.has(name)) return true
    if (this.busy.has(name)) return false
    names.add(name)
    this.busy.add(name)
    return true
  }

  end({ names }: Batch<Job>): void {
    for (const name of names) invariant(this.busy.delete(name), 'a batch keeps its keys to its end')
  }

  /**
   * Keeps the transactions of a line waiting, even after the batch has ended.
   * @returns a function that lets them begin.
   */
  hold({ names }: Batch<Job>, line: object | undefined): () => void {
    if (line === undefined) return () => {}
    invariant(names.delete(line), 'a line is held by the batch that has it')
    return () => invariant(this.busy.delete(line), 'a held line stays busy until it is freed')
  }

  /** Removes all transactions that have not begun. */
  takeAll(): readonly Job[] {
    const { waiting } = this
    this.waiting = []
    return waiting
  }
}

function namesOf({ keys, line }: BatchMember): readonly BatchName[] {
  const names: BatchName[] = Array.from(keys.keys())
  if (line !== undefined) names.push(line)
  return names
}
