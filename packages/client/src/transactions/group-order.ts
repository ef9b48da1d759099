import { invariant, KeyMap } from '@cassiopeia/protocol'

/** The keys that a transaction used when it last ran, each as latin1 text. */
export interface KeyUse {
  readonly reads: ReadonlySet<string>
  readonly writes: ReadonlySet<string>
  /** The size of these keys and their values. */
  readonly bytes: number
}

export interface Schedulable {
  readonly use: KeyUse
  /** The transaction's deadline, by the monotonic clock. */
  readonly endMs: number
  /** Whether the transaction must not be committed together with others. */
  readonly isAlone: boolean
  /** Whether the transaction's caller has got its result or error. */
  readonly isOver: boolean
}

/** Transactions that run one after the other and are committed together. */
export interface Group<Job extends Schedulable> {
  readonly jobs: readonly Job[]
  /** The keys that each job was known to use when the group began. */
  readonly uses: readonly KeyUse[]
}

interface Forming<Job> {
  readonly jobs: readonly Job[]
  readonly keys: KeysInUse
}

/** At most this many transactions are committed by one call. */
export const GROUP_MAX = 64
/** All keys of a group are read at the same time, so their number and size are limited. */
const GROUP_READS_MAX = 2_048
const GROUP_READ_BYTES_MAX = 8 * 1024 * 1024
/**
 * The call that commits a group ends at the earliest deadline of its transactions, so the others
 * lose time. A group is not formed if a transaction could lose more than this share of its time.
 */
const TIME_LOST_MAX = 0.25

/**
 * Decides which transactions of a client run at the same time, which are grouped, and which wait.
 * Two transactions conflict if one writes a key that the other uses. Conflicting transactions never
 * run at the same time. Pure.
 */
export class GroupScheduler<Job extends Schedulable> {
  private waiting: Job[] = []
  /** `wanted` has the keys of the waiting transactions, and `busy` those of the running ones. */
  private readonly wanted = new KeysInUse()
  private readonly busy = new KeysInUse()

  constructor(private readonly groupMax: number) {}

  /** How many transactions wait. */
  get size(): number {
    return this.waiting.length
  }

  /**
   * Begins a transaction immediately, as a group of one.
   * @param isForced Begin even if it conflicts with another transaction.
   * @returns undefined when the transaction conflicts with another and has to wait.
   */
  begin(job: Job, isForced = false): Group<Job> | undefined {
    if (!isForced && (this.busy.conflictsWith(job.use) || this.wanted.conflictsWith(job.use)))
      return undefined
    this.busy.add(job.use)
    return { jobs: [job], uses: [job.use] }
  }

  add(job: Job): void {
    this.waiting.push(job)
    this.wanted.add(job.use)
  }

  /** Puts transactions at the front of the queue. */
  putBack(jobs: readonly Job[]): void {
    this.waiting.unshift(...jobs)
    for (const { use } of jobs) this.wanted.add(use)
  }

  /** @returns the groups that can begin now. */
  next(nowMs: number): readonly Group<Job>[] {
    let groups: Forming<Job>[] = []
    const left: Job[] = []
    // A transaction that has to wait also holds back later ones that conflict with it, so they keep
    // their order.
    const reserved = new KeysInUse()
    for (const job of this.waiting) {
      const { use } = job
      if (job.isOver) {
        this.wanted.remove(use)
        continue
      }
      const mustWait = this.busy.conflictsWith(use) || reserved.conflictsWith(use)
      const conflicting = mustWait ? [] : groups.filter(({ keys }) => keys.conflictsWith(use))
      const jobs = [...conflicting.flatMap((group) => group.jobs), job]
      if (mustWait || jobs.length > this.groupMax || !canJoin(jobs, nowMs)) {
        left.push(job)
        reserved.add(use)
        continue
      }
      const keys = new KeysInUse()
      for (const each of jobs) keys.add(each.use)
      groups = [...groups.filter((group) => !conflicting.includes(group)), { jobs, keys }]
    }
    this.waiting = left
    return groups.map(({ jobs }) => {
      const uses = jobs.map(({ use }) => use)
      invariant(
        !uses.some((use) => this.busy.conflictsWith(use)),
        'groups that conflict never begin together',
      )
      for (const use of uses) {
        this.wanted.remove(use)
        this.busy.add(use)
      }
      return { jobs, uses }
    })
  }

  end({ jobs, uses }: Group<Job>): void {
    for (const use of uses) this.busy.remove(use)
    // After an `isAlone` transaction, move the groupable ones to the front, or they could starve.
    if (!jobs.some(({ isAlone }) => isAlone)) return
    const isAlone = (job: Job) => job.isAlone
    this.waiting = [...this.waiting.filter((job) => !isAlone(job)), ...this.waiting.filter(isAlone)]
  }
}

function canJoin(jobs: readonly Schedulable[], nowMs: number): boolean {
  if (jobs.length === 1) return true
  if (jobs.some(({ isAlone }) => isAlone)) return false
  const leftMs = jobs.map(({ endMs }) => endMs - nowMs)
  if (Math.min(...leftMs) < (1 - TIME_LOST_MAX) * Math.max(...leftMs)) return false
  const reads = jobs.reduce((sum, { use }) => sum + use.reads.size, 0)
  const bytes = jobs.reduce((sum, { use }) => sum + use.bytes, 0)
  return reads <= GROUP_READS_MAX && bytes <= GROUP_READ_BYTES_MAX
}

/** Counts how many transactions read or write each key. */
class KeysInUse {
  private readonly reads = new KeyMap<number>()
  private readonly writes = new KeyMap<number>()

  conflictsWith({ reads, writes }: KeyUse): boolean {
    for (const name of writes) if (this.writes.has(name) || this.reads.has(name)) return true
    for (const name of reads) if (this.writes.has(name)) return true
    return false
  }

  add({ reads, writes }: KeyUse): void {
    for (const name of reads) this.reads.set(name, (this.reads.get(name) ?? 0) + 1)
    for (const name of writes) this.writes.set(name, (this.writes.get(name) ?? 0) + 1)
  }

  remove({ reads, writes }: KeyUse): void {
    for (const name of reads) takeOne(this.reads, name)
    for (const name of writes) takeOne(this.writes, name)
  }
}

function takeOne(counts: Map<string, number>, name: string): void {
  const count = (counts.get(name) ?? 0) - 1
  invariant(count >= 0, 'a transaction gives up only keys that it has used')
  if (count === 0) counts.delete(name)
  else counts.set(name, count)
}
