/** The options of a write whose key must not get the time to live of its keyspace. */
export const LASTING = Object.freeze({ ttlMs: Number.POSITIVE_INFINITY })
