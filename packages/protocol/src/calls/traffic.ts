/** The requests and data of a node. Counts are since its start. */
export interface NodeTraffic {
  readonly uptimeMs: number
  /** Operations that the node has coordinated. A multi-key Redis command may count once per key. */
  readonly requests: number
  readonly reads: number
  /** Includes atomic operations and transactions. */
  readonly writes: number
  /** Operations that the cluster could not carry out. Invalid requests do not count. */
  readonly failures: number
  /** Latencies of the last ten seconds. */
  readonly readMs: Percentiles
  readonly writeMs: Percentiles
  /** See `NodeLoad`. */
  readonly keys: number
  readonly dataBytes: number
  readonly memoryBytes: number
  /** The physical memory of the node's process. Null for a simulated node. */
  readonly residentBytes: number | null
}

/** In milliseconds; null if there was no request. */
export interface Percentiles {
  readonly p50: number | null
  readonly p99: number | null
}

/** A member's traffic. The numbers are null if it has not answered. */
export type MemberTraffic = { readonly id: string; readonly address: string } & {
  readonly [Name in keyof NodeTraffic]: NodeTraffic[Name] | null
}

export interface ClusterTraffic {
  /** By the wall clock of the node that answers. */
  readonly atMs: number
  /** The live members. */
  readonly members: readonly MemberTraffic[]
}

/**
 * The keys with the most requests in the last 30 to 60 seconds. The numbers are estimates from a
 * sample of the requests.
 */
export interface HotKeysReport {
  /** The total requests per second, over all keys. */
  readonly requests: number
  /** Keys with at least a hundredth of these requests, the busiest first. */
  readonly keys: readonly HotKey[]
}

/** A key with many requests. */
export interface HotKey {
  /** The key's 52-bit hash. */
  readonly hash: number
  /** The first 256 bytes of the key. */
  readonly key: Buffer
  /** The name of its keyspace. Absent for the default one. */
  readonly keyspace?: string
  /** The length of the whole key. */
  readonly keyBytes: number
  /** Reads per second. */
  readonly reads: number
  /** Writes per second. */
  readonly writes: number
}
