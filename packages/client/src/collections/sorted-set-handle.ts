import type { CallOptions, ReadOptions } from '../call-options'
import type { ItemsOptions } from '../keys/items'
import { pairsOf } from '../keys/lists'
import {
  allBytesOf,
  bytesOf,
  type CollectionCalls,
  integerBytes,
  limited,
} from './collection-calls'
import { numberOf, optionalNumberOf, type Reply } from './replies'

/** Options of a sorted set's `rank` and `range`. */
export interface RankOptions extends ReadOptions {
  /** Begin at the highest score. Default false. */
  readonly reverse?: boolean | undefined
}

/** Options of a sorted set's `rangeByScore`. */
export interface ScoreRangeOptions extends RankOptions {
  /** Return at most this many members. Default: all. */
  readonly limit?: number | undefined
}

/**
 * The sorted set in one key, made by `client.sortedSetAt`. Redis clients see the same set. Members
 * are ordered by score, then by their bytes. A score is any number but NaN.
 */
export class SortedSetHandle<Item extends string | Buffer = string> {
  /** @internal */
  constructor(private readonly calls: CollectionCalls<Item>) {}

  /** Returns a handle for the same sorted set that takes and returns members as Buffers. */
  asBytes(): SortedSetHandle<Buffer> {
    return new SortedSetHandle(this.calls.asBytes())
  }

  /** Returns the score of `member`, or undefined if it is not in the set. */
  async score(member: Item, options?: ReadOptions): Promise<number | undefined> {
    return optionalNumberOf(await this.calls.read('zscore', [bytesOf(member)], options))
  }

  /** Returns how many members come before `member`, or undefined if it is not in the set. */
  async rank(member: Item, options: RankOptions = {}): Promise<number | undefined> {
    const { reverse, ...read } = options
    const name = reverse ? 'zrevrank' : 'zrank'
    return optionalNumberOf(await this.calls.read(name, [bytesOf(member)], read))
  }

  /**
   * Returns the members from rank `first` to rank `last` inclusive, with their scores. Negative
   * ranks count from the end. The answer is limited to 4 MiB.
   */
  async range(first = 0, last = -1, options: RankOptions = {}): Promise<[Item, number][]> {
    const { reverse, ...read } = options
    const ranks = [integerBytes('first', first), integerBytes('last', last)]
    return this.readRange([...ranks, ...(reverse ? [bytesOf('REV')] : [])], read)
  }

  /** Like `range`, for the members with scores from `min` to `max`, both included. */
  async rangeByScore(
    min: number,
    max: number,
    options: ScoreRangeOptions = {},
  ): Promise<[Item, number][]> {
    const { reverse, limit, ...read } = options
    const args = [scoreBytes('min', min), scoreBytes('max', max)]
    if (reverse) args.reverse().push(bytesOf('REV'))
    if (limit !== undefined) {
      if (limit < 0) throw new RangeError(`limit must not be negative, not ${limit}`)
      args.push(bytesOf('LIMIT'), bytesOf('0'), integerBytes('limit', limit))
    }
    return this.readRange([...args, bytesOf('BYSCORE')], read)
  }

  /** The number of members. */
  async size(options?: ReadOptions): Promise<number> {
    return numberOf(await this.calls.read('zcard', [], options))
  }

  /** Iterates over the members and their scores, like `client.items`. */
  async *entries(options?: ItemsOptions): AsyncGenerator<[Item, number], void> {
    for await (const [member, score] of this.calls.items<[string, number]>('sortedSet', options)) {
      yield [this.calls.itemOf(member), score]
    }
  }

  /** Adds a member or changes its score. Returns whether the member is new. */
  async add(member: Item, score: number, options?: CallOptions): Promise<boolean> {
    return (await this.addMany([[member, score]], options)) === 1
  }

  /** Like `add`, for up to 10,000 members atomically. Returns how many of them are new. */
  async addMany(
    entries: Iterable<readonly [Item, number]>,
    options?: CallOptions,
  ): Promise<number> {
    const args = limited(pairsOf(entries, '[member, score]')).flatMap(([member, score]) => [
      scoreBytes('score', score),
      bytesOf(member),
    ])
    return this.calls.count('zadd', args, options)
  }

  /** Adds to a member's score, and returns the sum. A new member starts at 0. */
  async increment(member: Item, by = 1, options?: CallOptions): Promise<number> {
    const args = [scoreBytes('by', by), bytesOf(member)]
    return numberOf(await this.calls.change('zincrby', args, options))
  }

  /** Removes one member or up to 10,000, and returns how many of them existed. */
  async del(members: Item | readonly Item[], options?: CallOptions): Promise<number> {
    return this.calls.count('zrem', allBytesOf(members), options)
  }

  /** Removes the members with scores from `min` to `max` inclusive. Returns how many there were. */
  async delByScore(min: number, max: number, options?: CallOptions): Promise<number> {
    const args = [scoreBytes('min', min), scoreBytes('max', max)]
    return this.calls.count('zremrangebyscore', args, options)
  }

  /** Removes and returns the member with the lowest score; undefined if there is none. */
  async popMin(options?: CallOptions): Promise<[Item, number] | undefined> {
    return this.pairsOf(await this.calls.change('zpopmin', [], options))[0]
  }

  /** Removes and returns the member with the highest score; undefined if there is none. */
  async popMax(options?: CallOptions): Promise<[Item, number] | undefined> {
    return this.pairsOf(await this.calls.change('zpopmax', [], options))[0]
  }

  private async readRange(args: Buffer[], options: ReadOptions): Promise<[Item, number][]> {
    return this.pairsOf(await this.calls.read('zrange', [...args, bytesOf('WITHSCORES')], options))
  }

  private pairsOf(reply: Reply): [Item, number][] {
    const flat = reply as readonly Reply[]
    return Array.from({ length: flat.length / 2 }, (_, i) => [
      this.calls.itemOf(flat[2 * i]),
      numberOf(flat[2 * i + 1]),
    ])
  }
}

/** @throws RangeError. */
function scoreBytes(name: string, score: number): Buffer {
  if (typeof score !== 'number' || Number.isNaN(score)) {
    throw new RangeError(`${name} must be a number, not ${String(score)}`)
  }
  return Buffer.from(String(score).replace('Infinity', 'inf'))
}
