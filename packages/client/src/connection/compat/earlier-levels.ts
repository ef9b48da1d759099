import { type ConsistencyCode, ConsistencyLevel, consistencyName } from '@cassiopeia/protocol'

/** The consistency levels to send to an older node, which lacks those for datacenters. */
const EARLIER_LEVELS: Readonly<Record<string, ConsistencyLevel | undefined>> = Object.freeze({
  LOCAL_ONE: 'ONE',
  LOCAL_QUORUM: 'QUORUM',
  EACH_QUORUM: 'QUORUM',
})

export function earlierCode(level: number): number {
  return ConsistencyLevel[EARLIER_LEVELS[consistencyName(level as ConsistencyCode)]!]
}

export function earlierParams(params: unknown): unknown {
  const level = EARLIER_LEVELS[(params as { readonly level?: string } | null)?.level ?? '']
  return level === undefined ? params : { ...(params as object), level }
}
