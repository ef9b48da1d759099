import { CqlLevel, invalid } from '@cassiopeia/cql'
import { type ConsistencyCode, ConsistencyLevel } from '@cassiopeia/protocol'

/** A hint never counts for a level, so ANY needs one replica. */
const LEVELS: ReadonlyMap<CqlLevel, ConsistencyCode> = new Map([
  [CqlLevel.ANY, ConsistencyLevel.ONE],
  [CqlLevel.ONE, ConsistencyLevel.ONE],
  [CqlLevel.TWO, ConsistencyLevel.TWO],
  [CqlLevel.THREE, ConsistencyLevel.THREE],
  [CqlLevel.QUORUM, ConsistencyLevel.QUORUM],
  [CqlLevel.ALL, ConsistencyLevel.ALL],
  [CqlLevel.LOCAL_QUORUM, ConsistencyLevel.LOCAL_QUORUM],
  [CqlLevel.EACH_QUORUM, ConsistencyLevel.EACH_QUORUM],
  [CqlLevel.LOCAL_ONE, ConsistencyLevel.LOCAL_ONE],
])

/** Undefined for SERIAL and LOCAL_SERIAL. */
export function plainLevelOf(level: CqlLevel): ConsistencyCode | undefined {
  return LEVELS.get(level)
}

/** @throws CqlError `invalid` for SERIAL and LOCAL_SERIAL, which slices and mutations lack. */
export function consistencyOf(level: CqlLevel): ConsistencyCode {
  const code = LEVELS.get(level)
  if (code !== undefined) return code
  throw invalid(
    'SERIAL and LOCAL_SERIAL are only for conditions, and for reads of one partition. Use QUORUM.',
  )
}
