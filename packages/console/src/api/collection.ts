/** The type and size of a hash, list, set, sorted set or stream. */
export interface Collection {
  readonly type: 'hash' | 'list' | 'set' | 'sortedSet' | 'stream'
  readonly count: number
  readonly bytes: number
}
