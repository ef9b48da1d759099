import { CassioError, type ConsistencyCode, ConsistencyLevel } from '@cassiopeia/protocol'
import type { ElementSession } from '../../replication/large-collections/element-session'
import type { Headers } from '../../replication/large-collections/headers'

/** The result of a read whose collection has changed while its elements were read. */
export const OUTDATED: unique symbol = Symbol('outdated')

export interface ElementRead<Result> {
  readonly level: ConsistencyCode
  readonly deadlineMs: number
  /**
   * A read that ends after this time counts as outdated: an element may have been deleted after the
   * collection's header was read, and its tombstone purged.
   */
  readonly freshUntilMs: number
  /** Reads elements, and gets guesses for unfetched ones. It is rerun until no guess is wrong. */
  readonly run: (elements: ElementSession) => Result
}

/**
 * Runs a function that reads the elements of large collections, whose headers were read before. At
 * consistency level ONE it reads one replica, so elements may be old or missing. Higher levels read
 * at QUORUM, because only a quorum is sure to have the elements.
 *
 * A header that was read at LOCAL_QUORUM outside the home (the datacenters that run Paxos) may be
 * of any age, and its elements may not have arrived. Unless repair has shown that they have
 * (`proven-header.ts`), the read is `OUTDATED` once it needs an element that is not in the header.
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
      // A single replica may lack elements that its header counts, which looks like corruption.
      const isBehind = (outcome.error as CassioError).code === 'CASSIO_CORRUPT'
      if (isBehind && isOne) return OUTDATED
      throw outcome.error
    }
    if (nowMs >= deadlineMs) {
      throw new CassioError('CASSIO_TIMEOUT', 'the elements were not read in time')
    }
  }
}

/** Extends an error's message with the reason why a LOCAL read needed the home datacenters. */
export function homeError(error: CassioError): CassioError {
  if (error.code !== 'CASSIO_UNAVAILABLE' && error.code !== 'CASSIO_TIMEOUT') return error
  const why = 'a large collection is read in the home, unless repair has proven it on this node'
  const advice = 'LOCAL_ONE reads the elements that one replica has. They may be old.'
  return new CassioError(error.code, `${why}: ${error.message}`, { causes: error.causes, advice })
}
