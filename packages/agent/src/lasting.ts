/** Write options for a key that must never expire, even if its keyspace has a time to live. */
export const LASTING = Object.freeze({ ttlMs: Number.POSITIVE_INFINITY })
