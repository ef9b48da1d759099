/**
 * How many replicas must answer before a request is answered. The numbers are part of the protocol
 * and never change.
 */
export const ConsistencyLevel = Object.freeze({
  ONE: 1,
  TWO: 2,
  THREE: 3,
  QUORUM: 4,
  ALL: 5,
  LOCAL_ONE: 6,
  LOCAL_QUORUM: 7,
  EACH_QUORUM: 8,
})
/**
 * How many replicas must answer: 'ONE', 'TWO', 'THREE', 'ALL' or 'QUORUM' (a majority in the home
 * datacenters); 'LOCAL_ONE' or 'LOCAL_QUORUM' in the caller's datacenter; 'EACH_QUORUM' in each.
 */
export type ConsistencyLevel = keyof typeof ConsistencyLevel
export type ConsistencyCode = (typeof ConsistencyLevel)[ConsistencyLevel]

/** The names of all consistency levels. */
export const CONSISTENCY_LEVELS = Object.freeze(
  Object.keys(ConsistencyLevel),
) as readonly ConsistencyLevel[]

export function isConsistencyCode(code: number): code is ConsistencyCode {
  return code >= ConsistencyLevel.ONE && code <= ConsistencyLevel.EACH_QUORUM
}

/** Whether the level depends on the datacenter of the coordinator. */
export function isLocalLevel(code: number): boolean {
  return code === ConsistencyLevel.LOCAL_ONE || code === ConsistencyLevel.LOCAL_QUORUM
}

/**
 * Reads the name of a consistency level, such as one from a configuration file.
 * @param text A level in upper or lower case.
 * @throws RangeError for any other text; it names the levels.
 */
export function parseConsistencyLevel(text: string): ConsistencyLevel {
  const name = text.toUpperCase()
  const level = CONSISTENCY_LEVELS.find((each) => each === name)
  if (level !== undefined) return level
  throw new RangeError(
    `unknown consistency level ${JSON.stringify(text)}; levels: ${CONSISTENCY_LEVELS.join(', ')}`,
  )
}

export function consistencyName(code: ConsistencyCode): ConsistencyLevel {
  return CONSISTENCY_LEVELS[code - 1]!
}

/** Returns a majority of the replicas. Any two majorities have a replica in common. */
export function quorum(replicationFactor: number): number {
  return Math.floor(replicationFactor / 2) + 1
}

/**
 * How many of `replicationFactor` replicas must answer. For TWO and THREE this may be more than
 * exist; such a request is UNAVAILABLE.
 */
export function requiredReplicas(code: ConsistencyCode, replicationFactor: number): number {
  if (code < ConsistencyLevel.QUORUM) return code
  if (code === ConsistencyLevel.ALL) return replicationFactor
  return code === ConsistencyLevel.LOCAL_ONE ? 1 : quorum(replicationFactor)
}

/** Whether a level needs fewer replicas than QUORUM, and so may miss a quorum's writes. */
export function isBelowQuorum(code: ConsistencyCode, replicationFactor: number): boolean {
  return requiredReplicas(code, replicationFactor) < quorum(replicationFactor)
}

/** Raises a level to QUORUM if it needs fewer replicas, so a read sees all quorum writes. */
export function atLeastQuorum(code: ConsistencyCode, replicationFactor: number): ConsistencyCode {
  return isBelowQuorum(code, replicationFactor) ? ConsistencyLevel.QUORUM : code
}
