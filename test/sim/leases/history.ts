/** What happened in a world of leases. All times are the simulation's. */
export interface History {
  readonly runs: Run[]
  readonly faults: Fault[]
  readonly scans: Scan[]
  /** Keys that another writer has taken over from a lease. */
  readonly takenOver: string[]
  /** Writes of runs that were long over, and how they ended. */
  readonly lateWrites: { readonly what: string; readonly outcome: string }[]
  /** Records and beats that are left when no program runs any more. */
  readonly leftovers: string[]
}

/** One run of a program's lease. Each value that it writes is its `id`. */
export interface Run {
  readonly id: string
  readonly program: number
  readonly ttlMs: number
  readonly fence: bigint
  readonly takenMs: number
  /** When the write of the program's lasting key, and of the run's own key, was acknowledged. */
  writtenMs: number
  /** Until then the program had reason to trust the lease. */
  overMs: number
  cause: 'held' | 'lost' | 'released' | 'killed'
  reason?: string
}

export interface Fault {
  readonly what: string
  /**
   * 'minor': a majority of every partition still works. 'outage': some may not. A number: the fault
   * concerns that program only. A list: it concerns these programs.
   */
  readonly reach: 'minor' | 'outage' | number | readonly number[]
  readonly fromMs: number
  toMs: number
}

/** A scan at QUORUM that has succeeded. */
export interface Scan {
  readonly beganMs: number
  readonly endedMs: number
  readonly values: ReadonlyMap<string, unknown>
}

/** The key that every run of a program writes. */
export const lastingKey = (program: number): string => `lasting/${program}`
export const ownKey = ({ id }: Run): string => `own/${id}`
/** A key that the run deletes, and never sets. */
export const emptyKey = ({ id }: Run): string => `empty/${id}`
