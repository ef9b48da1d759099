/** One write of a transaction. A null value deletes the key. */
export interface RecordChange {
  readonly key: Buffer
  readonly value: Buffer | null
  readonly expiresAtMs?: number
}

/** Computes a transaction's writes from the values read. On a retry, only the last call counts. */
export type Decide<Result> = (found: readonly (Buffer | undefined)[]) => {
  readonly changes: readonly RecordChange[]
  readonly result: Result
}

/**
 * How many replicas a read asks. 'most' asks a majority, and so sees every acknowledged write.
 * 'all' also repairs any replica that differs.
 */
export type ReadScope = 'one' | 'most' | 'all'

export interface FoundRecord {
  readonly key: Buffer
  readonly value: Buffer
}

export interface RemovalReceipt {
  readonly stamp: string
  /** Whether the key has a version with a higher stamp. */
  readonly superseded: boolean
}

/**
 * The key-value operations that files are built on. Nodes and clients have separate
 * implementations. Each call has a deadline of its own, and fails with a CassioError.
 */
export interface FileStore {
  /** The largest value that a key may have. */
  readonly valueBytesMax: number
  wallMs(): number
  randomBytes(length: number): Buffer
  pause(ms: number): Promise<void>
  read(key: Buffer, scope: ReadScope): Promise<Buffer | undefined>
  /** Resolves once a majority of replicas has the value on disk. `value` may then be reused. */
  write(key: Buffer, value: Buffer): Promise<void>
  /** @param stamp The stamp of an earlier removal. A version with a higher stamp stays. */
  remove(key: Buffer, stamp?: string): Promise<RemovalReceipt>
  /** Reads `keys` and changes any of them in one atomic, isolated transaction. */
  change<Result>(keys: readonly Buffer[], decide: Decide<Result>): Promise<Result>
  /** Yields all records whose keys have this prefix. */
  scan(prefix: Buffer): AsyncIterable<FoundRecord>
}
