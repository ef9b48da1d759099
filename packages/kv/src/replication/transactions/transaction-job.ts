import type { Timer } from '@cassiopeia/env'
import { CassioError, invariant, KeyMap } from '@cassiopeia/protocol'
import type { UndeclaredKeys, UsedKey } from '../paxos/home/undeclared-keys'
import type { Batch } from './transaction-batches'
import {
  nameOf,
  READ_BYTES_MAX,
  type TransactionView,
  tooManyBytes,
  tooManyWrites,
} from './transaction-view'

/**
 * Each write beyond the usual limit on keys counts this much more. So the transaction's record fits
 * into a cell, and stays below `ELEMENTS_MAX` of MessagePack.
 */
const EXTRA_WRITE_BYTES = 128

/** See `TransactionOptions.elsewhere`. `keys` are the transaction's keys, as far as known. */
export type Elsewhere<Result> = (
  deadlineMs: number,
  keys: readonly Buffer[],
) => Promise<Result> | undefined

export interface TransactionOptions<Result> {
  /**
   * Forwards the transaction to the one node that runs the contended transactions of all nodes.
   * Returns undefined if this node is that node. Rejects with `NotForwarded` if this node must run
   * the transaction after all.
   */
  readonly elsewhere?: Elsewhere<Result> | undefined
  /**
   * An ordering key, such as a client's session. Transactions with the same `line` take effect in
   * the order in which they were begun. The time limit of each starts when the previous one has
   * ended.
   */
  readonly line?: object | undefined
  /**
   * Only with a `line`. If the transaction's body has failed because it lacks data, such as the
   * result of a scan, returns a function that fetches the data. The body is then run again.
   */
  readonly supplyFor?: ((error: Error) => (() => Promise<void>) | undefined) | undefined
  /** Conflicts are likely, so even the first attempt locks the keys before it reads them. */
  readonly locksFirst?: boolean
  /** Called if the transaction ends as unknown, before the next one of its `line` can run. */
  readonly onUnknown?: (() => void) | undefined
  /** Raises the limit on keys by this number. Another node would not, so give no `elsewhere`. */
  readonly extraKeys?: number | undefined
  /** Set if the client's datacenter may have writes that the keys' home has not seen. */
  readonly undeclared?: UndeclaredKeys | undefined
}

/** A transaction, from its call until the caller has an answer. */
export interface Job {
  readonly program: Program<unknown>
  readonly keys: Map<string, Buffer>
  deadlineMs: number
  /** The transaction's time limit, as a duration. */
  readonly givenMs: number
  isOver: boolean
  /** Whether the commit has begun, so that the transaction may have taken effect. */
  mayBeDone: boolean
  timer: Timer | undefined
  elsewhere: Elsewhere<unknown> | undefined
  readonly line: object | undefined
  readonly supplyFor: TransactionOptions<unknown>['supplyFor']
  readonly locksFirst?: boolean | undefined
  readonly extraKeys?: number | undefined
  readonly undeclared?: UndeclaredKeys | undefined
  resolve(result: unknown): void
  reject(error: Error): void
}

export function settle(jobs: readonly Job[], outcomes: readonly ProgramOutcome[]): void {
  invariant(jobs.length === outcomes.length, 'each transaction of a batch has an outcome')
  jobs.forEach((job, i) => {
    const { error, result } = outcomes[i]!
    if (error !== undefined) job.reject(error)
    else job.resolve(result)
  })
}

/** Whether no transaction has missed a write to a key that it has not declared. */
export function areCurrent(jobs: readonly Job[], outcomes: readonly ProgramOutcome[]): boolean {
  return jobs.every(({ undeclared }, i) => undeclared?.areCurrent(outcomes[i]!.used!) !== false)
}

export function byName(keys: readonly Buffer[]): Map<string, Buffer> {
  const named = new KeyMap<Buffer>()
  for (const key of keys) named.set(nameOf(key), key)
  return named
}

/** All keys that the transactions need, as far as they are known. */
export function keysOf({ jobs }: Batch<Job>): ReadonlyMap<string, Buffer> {
  return new KeyMap(jobs.flatMap(({ keys }) => [...keys]))
}

/** The latest deadline of all transactions. */
export function endOf({ jobs }: Batch<Job>): number {
  return Math.max(0, ...jobs.map(({ deadlineMs }) => deadlineMs))
}

export function late({ mayBeDone }: Job): CassioError {
  const applied = mayBeDone ? 'unknown' : 'none'
  const message = 'the transaction was not decided in time'
  return new CassioError('CASSIO_TIMEOUT', message, { applied })
}

export function closed({ mayBeDone }: Job): CassioError {
  const applied = mayBeDone ? 'unknown' : 'none'
  return new CassioError('CASSIO_CLOSED', 'the node is stopping', { applied })
}

/** The body of a transaction. It may be called several times, and only the last call counts. */
export type Program<Result> = (view: TransactionView) => Result

export interface ProgramOutcome {
  readonly result?: unknown
  readonly error?: Error
  /**
   * The program may have failed only because of earlier transactions of its batch. Together with
   * them it reads or writes too much, or it needs the stamp of a value that they have written.
   */
  readonly mustBeFirst?: boolean
  /** The keys that the program has used, if `runIn` was asked for them. */
  readonly used?: readonly UsedKey[] | undefined
}

/**
 * Runs a program. Its writes are undone if it fails, or if it needs keys that are not loaded yet:
 * it has seen these keys as absent, so its result does not count.
 */
export function runIn(
  view: TransactionView,
  program: Program<unknown>,
  isFirst: boolean,
  listsKeys = false,
  extraKeys = 0,
): ProgramOutcome {
  const missing = view.missing.size
  const { writtenBytes, limits } = view
  view.begin(listsKeys, extraKeys)
  try {
    const result = view.attempt(() => {
      const made = program(view)
      if (view.missing.size > missing) throw new Error('keys must be read first')
      if (view.lacksStamp) throw new Error('earlier changes must be committed first')
      const extraWrites = extraKeys > 0 ? Math.max(0, view.written.length - limits.keysMax) : 0
      const recordBytes = view.writtenBytes + extraWrites * EXTRA_WRITE_BYTES
      if (recordBytes > limits.writtenBytesMax) throw tooManyWrites(limits)
      if (!isFirst && view.bytes > READ_BYTES_MAX) throw tooManyBytes()
      return made
    })
    return { result, used: view.used && [...view.used.values()] }
  } catch (error) {
    invariant(view.writtenBytes === writtenBytes, 'a program that fails changes nothing')
    invariant(!(isFirst && view.lacksStamp), 'the first program of a batch finds committed keys')
    const isLarge =
      (error as CassioError).code === 'CASSIO_VALUE_TOO_LARGE' || view.bytes > READ_BYTES_MAX
    const used = view.used && [...view.used.values()]
    return { error: error as Error, mustBeFirst: isLarge || view.lacksStamp, used }
  }
}
