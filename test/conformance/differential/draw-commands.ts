import type { KeyedRandom } from '@cassiopeia/env'
import {
  expand,
  type Patterns,
  pick,
  pickPattern,
  type Vocabulary,
} from '../../sim/protocols/command-patterns'
import type { Command } from '../../sim/protocols/redis-client'

/** 'lexset': a sorted set whose scores are all 0, because only then are ranges by name defined. */
export type Family = 'hash' | 'list' | 'set' | 'zset' | 'lexset' | 'stream'

export const FAMILIES: readonly Family[] = ['hash', 'list', 'set', 'zset', 'lexset', 'stream']

/** The data of one run. */
export interface Shape {
  readonly families: readonly Family[]
  readonly keysPerFamily: number
  /** The number of different members, and the bytes that most of them have at most. */
  readonly members: number
  readonly memberBytes: number
  /** The most items in one command. */
  readonly bulkMax: number
}

/** No pattern has a result that depends on chance or time, or that Redis leaves undefined. */
const COMMANDS: Readonly<Record<Family, Patterns>> = {
  hash: {
    'HSET key {member value}': 8,
    'HDEL key {member}': 5,
    'HSETNX key member value': 1,
    'HINCRBY key member integer': 1,
    'HINCRBYFLOAT key member score': 1,
    'HGET|HEXISTS|HSTRLEN key member': 2,
    'HMGET key {member}': 2,
    'HLEN|HKEYS|HVALS|HGETALL key': 2,
  },
  list: {
    'LPUSH|RPUSH|RPUSHX key {value}': 8,
    'LPOP|RPOP key [count]': 3,
    'LINSERT key BEFORE|AFTER integer|value value': 3,
    'LSET key index value': 1,
    'LREM key 0|1|-2|integer value': 2,
    'LTRIM key count|index -1|index': 1,
    'LMOVE key key LEFT|RIGHT LEFT|RIGHT': 2,
    'LMPOP 2 key key LEFT|RIGHT [COUNT count]': 1,
    'SORT key ALPHA [DESC] [LIMIT count count] STORE key': 0.5,
    'LRANGE key 0|index -1|index': 3,
    'LINDEX key index': 1,
    'LPOS key value [RANK 2|-1|-2] [COUNT 0|count] [MAXLEN count]': 2,
    'LLEN key': 1,
  },
  set: {
    'SADD key {member}': 8,
    'SREM key {member}': 5,
    'SMOVE key key member': 2,
    'SUNIONSTORE|SUNIONSTORE|SINTERSTORE|SDIFFSTORE key key [key] [key]': 2,
    'SUNION|SINTER|SDIFF key key [key]': 2,
    'SINTERCARD 2 key key [LIMIT count]': 1,
    'SISMEMBER key member': 1,
    'SMISMEMBER key {member}': 1,
    'SCARD|SMEMBERS key': 2,
  },
  zset: {
    'ZADD key [CH] {score|score|score|score|infinity member}': 6,
    'ZADD key NX|XX|GT|LT [CH] {score member}': 3,
    'ZINCRBY key score member': 1,
    'ZREM key {member}': 3,
    'ZPOPMIN|ZPOPMAX key [count]': 1,
    'ZMPOP 2 key key MIN|MAX [COUNT count]': 1,
    'ZREMRANGEBYRANK key index index': 0.7,
    'ZREMRANGEBYSCORE key bound bound': 0.7,
    'ZRANGESTORE key key index index [REV]': 0.5,
    'ZUNIONSTORE|ZINTERSTORE key 2 key key|setKey [WEIGHTS 1|2 1|2] [AGGREGATE MIN|MAX]': 1,
    'ZDIFFSTORE key 2 key key|setKey': 0.3,
    'ZUNION|ZINTER|ZDIFF 2 key key|setKey [WITHSCORES]': 1,
    'ZINTERCARD 2 key key [LIMIT count]': 0.5,
    'ZRANGE key 0|index -1|index [REV] [WITHSCORES]': 2,
    'ZRANGE key bound bound BYSCORE [REV] [LIMIT count count] [WITHSCORES]': 2,
    'ZCOUNT key bound bound': 1,
    'ZRANK|ZREVRANK|ZSCORE key member': 2,
    'ZMSCORE key {member}': 1,
  },
  lexset: {
    'ZADD key {0 member}': 6,
    'ZREM key {member}': 2,
    'ZREMRANGEBYLEX key name name': 1,
    'ZRANGESTORE key key name name BYLEX': 0.5,
    'ZRANGE key name name BYLEX [REV] [LIMIT count count]': 3,
    'ZLEXCOUNT key name name': 1,
    'ZRANK key member': 1,
  },
  stream: {
    'XADD key nextId member value [member value]': 10,
    'XADD key NOMKSTREAM MAXLEN count nextId member value': 0.2,
    'XDEL key {id}': 2,
    'XTRIM key MINID id': 0.4,
    'XRANGE key -|id +|id [COUNT count]': 2,
    'XREVRANGE key +|id -|id [COUNT count]': 1,
    'XREAD COUNT count STREAMS key id': 1,
    'XLEN key': 1,
    'XGROUP CREATE key group 0|$|id MKSTREAM': 2,
    'XGROUP SETID key group 0|id': 0.3,
    'XGROUP DELCONSUMER key group consumer': 0.3,
    'XGROUP DESTROY key group': 0.1,
    'XREADGROUP GROUP group consumer COUNT count STREAMS key >|>|0|id': 4,
    'XACK key group {id}': 2,
    'XCLAIM key group consumer 0 {id} [JUSTID]': 1,
    'XAUTOCLAIM key group consumer 0 0|id COUNT count [JUSTID]': 1,
    'XPENDING key group [- + count]': 2,
  },
}

const ON_ANY_KEY: Patterns = {
  'DEL key': 0.7,
  'SET key value': 0.05,
  'RENAME|RENAMENX key key': 1.5,
  'COPY key key [DB database] [REPLACE]': 2,
  'MOVE key database': 0.7,
  'PEXPIREAT key future [NX|XX|GT|LT]': 1,
  'PEXPIREAT key 1': 0.2,
  'PERSIST|PEXPIRETIME|TYPE|EXISTS key': 2,
}

const ON_ANY_KEY_SHARE = 0.1
/** The share of keys that belong to another family, so that commands fail. */
const OTHER_FAMILY_SHARE = 0.01
/** Members of about this size are too long to be an element's name. */
const LONG_NAME_BYTES = 1_024
const YEAR_2100_MS = 4_102_444_800_000

export class CommandSource {
  private lastId = 0

  constructor(
    private readonly random: KeyedRandom,
    private readonly shape: Shape,
  ) {}

  /** Draws commands of one pattern. */
  next(count = 1): Command[] {
    const { random } = this
    const family = pick(random, this.shape.families)
    const patterns = random.chance(ON_ANY_KEY_SHARE) ? ON_ANY_KEY : COMMANDS[family]
    const pattern = pickPattern(random, patterns)
    const vocabulary = this.vocabulary(family)
    const single = count === 1 ? vocabulary : { ...vocabulary, repeats: () => 1 }
    return Array.from({ length: count }, () => expand(random, pattern, single))
  }

  key(family: Family): string {
    return `${family}${this.random.below(this.shape.keysPerFamily)}`
  }

  /** Each order of magnitude is equally likely. */
  count(): number {
    return Math.floor((this.shape.bulkMax + 1) ** this.random.unit())
  }

  private vocabulary(family: Family): Vocabulary<Buffer | number> {
    const { random, shape } = this
    const others = shape.families.filter((each) => each !== 'lexset')
    const isOther = () => family !== 'lexset' && random.chance(OTHER_FAMILY_SHARE)
    const member = () => this.member(random.below(random.chance(0.2) ? 10 : shape.members))
    const integer = () => random.below(41) - 20
    const score = () => (random.below(shape.members) - shape.members / 2) / 4
    return {
      repeats: () => (random.chance(0.15) ? shape.bulkMax : this.count()),
      words: {
        key: () => this.key(isOther() ? pick(random, others) : family),
        setKey: () => this.key('set'),
        database: () => random.below(2),
        member,
        value: () => (random.chance(0.3) ? integer() : member()),
        integer,
        count: () => this.count(),
        index: () => (this.count() - 1) * pick(random, [1, -1]) || 0,
        score,
        infinity: () => (random.chance(0.1) ? pick(random, ['inf', '-inf']) : score()),
        bound: () => pick(random, ['-inf', '+inf', `(${score()}`, score(), score()]),
        name: () => {
          const start = pick(random, ['-', '+', '[', '[', '(', '('])
          return '-+'.includes(start) ? start : Buffer.concat([Buffer.from(start), member()])
        },
        future: () => YEAR_2100_MS + random.below(1_000),
        nextId: () => `${++this.lastId}-0`,
        id: () => `${Math.max(1, this.lastId + 1 - this.count())}-0`,
        group: () => pick(random, ['g0', 'g0', 'g1']),
        consumer: () => `c${random.below(3)}`,
      },
    }
  }

  /** Some members are empty, binary, or long and alike but for their ends. */
  private member(number: number): Buffer {
    if (number === 0) return Buffer.alloc(0)
    const text = String(number)
    if (number % 97 === 1)
      return Buffer.from(text.padStart(LONG_NAME_BYTES - 3 + (number % 7), '_'))
    if (number % 211 === 2) return Buffer.from(text.padEnd(9_000, '.'))
    if (number % 13 === 3) return Buffer.from(`\xff${text}\0`, 'latin1')
    return Buffer.from(text.padEnd((number * 31) % this.shape.memberBytes, '.'))
  }
}
