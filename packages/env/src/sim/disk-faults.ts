import type { KeyedRandom } from './keyed-random'

/**
 * How a call fails:
 * - EIO: the call has no effect. But a failed sync loses what it should have written.
 * - ENOSPC: the call has no effect.
 * - short-write: an append writes a prefix and then fails with EIO; other calls fail with EIO.
 */
export type DiskFault = 'EIO' | 'ENOSPC' | 'short-write'

/** The faults of a disk. All are off at first, and may be changed at any time. */
export class DiskFaults {
  /** Each call fails with EIO with this probability. */
  failProbability = 0
  /** Each sync of a file or directory fails with EIO with this probability. */
  syncFailProbability = 0
  /** Each read of a file fails with EIO with this probability. */
  readFailProbability = 0
  /** Each append fails with EIO with this probability, and does nothing. */
  writeFailProbability = 0
  /** With this probability, an append writes only a prefix and then fails with EIO. */
  shortWriteProbability = 0
  /**
   * The space for all files together. An append beyond it writes what fits and fails with ENOSPC.
   */
  quotaBytes = Number.POSITIVE_INFINITY
  /** Multiplies all latencies, except those of synchronous calls, which have none. */
  slowFactor = 1
  /** Each asynchronous read takes this much longer. */
  readDelayMs = 0
  /** Each asynchronous call stalls with this probability, also on a healthy disk. `clear` keeps it. */
  stallProbability = 0.001
  private readonly planned: { call: number; fault: DiskFault; permanent: boolean }[] = []

  constructor(private readonly random: KeyedRandom) {}

  /**
   * Makes the disk's n-th call fail, where n is `call` and counts from 1. With `permanent`, all
   * later calls fail too.
   */
  failCall(call: number, fault: DiskFault, options: { permanent?: boolean } = {}): void {
    this.planned.push({ call, fault, permanent: options.permanent ?? false })
  }

  /** Ends all faults, including those planned by `failCall`. Their effects stay. */
  clear(): void {
    this.failProbability = 0
    this.syncFailProbability = 0
    this.readFailProbability = 0
    this.writeFailProbability = 0
    this.shortWriteProbability = 0
    this.quotaBytes = Number.POSITIVE_INFINITY
    this.slowFactor = 1
    this.readDelayMs = 0
    this.planned.length = 0
  }

  /** The fault of this call; undefined for none. */
  next(call: number, kind: string): DiskFault | undefined {
    for (const plan of this.planned) {
      if (plan.call === call || (plan.permanent && plan.call < call)) return plan.fault
    }
    if (this.random.chance(this.failProbability)) return 'EIO'
    if (kind.endsWith('sync') && this.random.chance(this.syncFailProbability)) return 'EIO'
    if (kind === 'read' && this.random.chance(this.readFailProbability)) return 'EIO'
    if (kind === 'write' && this.random.chance(this.writeFailProbability)) return 'EIO'
    if (kind === 'write' && this.random.chance(this.shortWriteProbability)) return 'short-write'
    return undefined
  }
}
