import { CassioError, type ConsistencyCode, ConsistencyLevel } from '@cassiopeia/protocol'
import type { ElementSession } from '../../replication/headers/element-session'
import type { Headers } from '../../replication/headers/headers'

/** The result of a read whose collection has changed while its elements were read. */
export const OUTDATED: unique symbol = Symbol('outdated')

export interface ElementRead<Result> {
  readonly level: ConsistencyCode
  readonly deadlineMs: number
  /**
   * Reads that end later count as outdated: the tombstone of an element that was deleted after the
   * header was read may have been purged.
   */
  readonly freshUntilMs: number
  /** Called until all its guesses were right. Its headers were read before. */
  readonly run: (elements: ElementSession) => Result
}

/**
 * Runs a function that reads large collections. ONE reads one replica, so elements may be old or
 * missing. Higher levels read at QUORUM, since no more replicas are sure to have the cells.
 *
 * A header that was read at LOCAL_QUORUM outside the home may be of any age, and cells may be on
 * their way. Unless it is proven (`proven-header.ts`), it counts as outdated as soon as an element
 * is needed that it does not list.
 * @throws the errors of `run`; CassioError like all reads.
 */
export async function readElements<Result>(
  headers: Headers,
  { level, deadlineMs, freshUntilMs, run }: ElementRead<Result>,
): Promise<Result | typeof OUTDATED> {
  const { ONE, LOCAL_ONE, LOCAL_QUORUM, QUORUM } = ConsistencyLevel
  const isOne = level === ONE || level === LOCAL_ONE
  const elements = headers.begin(isOne || level === LOCAL_QUORUM ? level : QUORUM)
  for (;;) {
    let outcome: { result: Result } | { error: unknown }
    try {
      outcome = { result: run(elements) }
    } catch (error) {
      outcome = { error }
    }
    const { needsProof } = elements
    if (needsProof && !(await elements.areProven())) return OUTDATED
    const isRight = elements.isConfirmed || (await elements.confirm(deadlineMs))
    if (needsProof && !(await elements.areProven())) return OUTDATED
    const nowMs = headers.time.refresh()
    if (elements.isOutdated || (elements.isUsed && nowMs > freshUntilMs)) return OUTDATED
    if (isRight && 'result' in outcome) return outcome.result
    if (isRight && 'error' in outcome) {
      // One replica may lack elements that its header counts.
      const isBehind = (outcome.error as CassioError).code === 'CASSIO_CORRUPT'
      if (isBehind && isOne) return OUTDATED
      throw outcome.error
    }
    if (nowMs >= deadlineMs) {
      throw new CassioError('CASSIO_TIMEOUT', 'the elements were not read in time')
    }
  }
}

/** Explains why a read at a LOCAL level has needed more than its datacenter. */
export function homeError(error: CassioError): CassioError {
  if (error.code !== 'CASSIO_UNAVAILABLE' && error.code !== 'CASSIO_TIMEOUT') return error
  const why = 'a large collection is read in the home, unless repair has proven it on this node'
  const advice = 'LOCAL_ONE reads the elements that one replica has. They may be old.'
  return new CassioError(error.code, `${why}: ${error.message}`, { causes: error.causes, advice })
}
