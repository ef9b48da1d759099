import type { KeyedRandom } from '@cassiopeia/env'
import { formatScore } from '@cassiopeia/protocol'
import type { Answer } from '../../redis/test/reply-parser'
import * as hash from '../src/hash'
import * as list from '../src/list'
import type { ScanPage } from '../src/scan-items'
import type { ScoredMember } from '../src/scored-items'
import * as set from '../src/set'
import * as sorted from '../src/sorted-set'
import * as ranges from '../src/sorted-set-ranges'

/** Random commands, each as a client of Redis sends it and as a call of ours. */
export interface Operation {
  readonly words: readonly string[]
  readonly run: (present: Buffer | undefined) => Outcome
}

export interface Outcome {
  /** The value after it; undefined when there is none. */
  readonly value: Buffer | undefined
  /** As Redis answers in RESP2. */
  readonly answer: Answer
}

export const TYPES = ['hash', 'list', 'set', 'sorted set'] as const
export type TypeName = (typeof TYPES)[number]

/** A scan that has one page in Redis, too. */
const WHOLE = { cursor: 0, count: 1000 }

type Call = (present: Buffer | undefined) => unknown

/** Draws commands for one type. The key is the type's name. */
export class Operations {
  /** @param numbers Fractions to calculate with, as text. */
  constructor(
    private readonly random: KeyedRandom,
    private readonly numbers: readonly string[],
  ) {}

  next(type: TypeName): Operation {
    if (type === 'hash') return this.one(this.hash())()
    if (type === 'list') return this.one(this.list())()
    if (type === 'set') return this.one(this.set())()
    return this.one(this.random.chance(0.5) ? this.sortedSet() : this.sortedSetRange())()
  }

  private hash(): (() => Operation)[] {
    const field = this.name()
    const [some, key] = [this.names(), 'hash']
    const by = this.one(['1', '-7', '9223372036854775807', '-9223372036854775808'])
    const fraction = this.one(this.numbers)
    const entries = some.flatMap((each) => [each, this.value()])
    const value = this.value()
    return [
      () => operation(['HSET', key, ...entries], (now) => hash.hset(now, bytes(entries))),
      () => operation(['HSET', key, ...entries], (now) => hash.hset(now, bytes(entries))),
      () => {
        const call: Call = (now) => hash.hsetnx(now, Buffer.from(field), Buffer.from(value))
        return operation(['HSETNX', key, field, value], call)
      },
      () => operation(['HGET', key, field], (now) => hash.hget(now, Buffer.from(field))),
      () => operation(['HMGET', key, ...some], (now) => hash.hmget(now, bytes(some))),
      () => operation(['HGETALL', key], hash.hgetall),
      () => operation(['HDEL', key, ...some], (now) => hash.hdel(now, bytes(some))),
      () => operation(['HEXISTS', key, field], (now) => hash.hexists(now, Buffer.from(field))),
      () => operation(['HLEN', key], hash.hlen),
      () => operation(['HKEYS', key], hash.hkeys),
      () => operation(['HVALS', key], hash.hvals),
      () => operation(['HSTRLEN', key, field], (now) => hash.hstrlen(now, Buffer.from(field))),
      () => {
        const call: Call = (now) => hash.hincrby(now, Buffer.from(field), BigInt(by))
        return operation(['HINCRBY', key, field, by], call)
      },
      () => {
        const call: Call = (now) =>
          hash.hincrbyfloat(now, Buffer.from(field), Buffer.from(fraction))
        return operation(['HINCRBYFLOAT', key, field, fraction], call)
      },
      () => operation(['HSCAN', key, '0', 'COUNT', '1000'], (now) => page(hash.hscan(now, WHOLE))),
    ]
  }

  private list(): (() => Operation)[] {
    const [element, other, some, key] = [this.name(), this.name(), this.names(), 'list']
    const [first, last, count] = [this.index(), this.index(), this.random.below(4)]
    const [one, two] = [Buffer.from(element), Buffer.from(other)]
    const push = [
      () => operation(['LPUSH', key, ...some], (now) => list.lpush(now, bytes(some))),
      () => operation(['RPUSH', key, ...some], (now) => list.rpush(now, bytes(some))),
    ]
    return [
      ...push,
      ...push,
      () => operation(['LPUSHX', key, ...some], (now) => list.lpushx(now, bytes(some))),
      () => operation(['RPUSHX', key, ...some], (now) => list.rpushx(now, bytes(some))),
      () => operation(['LPOP', key], (now) => list.lpop(now)),
      () => operation(['RPOP', key], (now) => list.rpop(now)),
      () => operation(['LPOP', key, `${count}`], (now) => list.lpop(now, count)),
      () => operation(['RPOP', key, `${count}`], (now) => list.rpop(now, count)),
      () =>
        operation(['LRANGE', key, `${first}`, `${last}`], (now) => list.lrange(now, first, last)),
      () => operation(['LLEN', key], list.llen),
      () => operation(['LINDEX', key, `${first}`], (now) => list.lindex(now, first)),
      () =>
        operation(['LSET', key, `${first}`, element], (now) => okAfter(list.lset(now, first, one))),
      () => operation(['LREM', key, `${first}`, element], (now) => list.lrem(now, first, one)),
      () => {
        const call: Call = (now) => okAfter(list.ltrim(now, first, last))
        return operation(['LTRIM', key, `${first}`, `${last}`], call)
      },
      () => {
        const where = this.one(['before', 'after'] as const)
        const call: Call = (now) => list.linsert(now, where, one, two)
        return operation(['LINSERT', key, where, element, other], call)
      },
      () => this.position(element),
    ]
  }

  private position(element: string): Operation {
    const options: { rank?: number; count?: number; maxLength?: number } = {}
    const words = ['LPOS', 'list', element]
    const names = { rank: 'RANK', count: 'COUNT', maxLength: 'MAXLEN' }
    for (const name of ['rank', 'count', 'maxLength'] as const) {
      if (this.random.chance(0.5)) continue
      options[name] = name === 'rank' ? this.random.below(7) - 3 : this.random.below(5) - 1
      words.push(names[name], `${options[name]}`)
    }
    return operation(words, (now) => list.lpos(now, Buffer.from(element), options))
  }

  private set(): (() => Operation)[] {
    const [member, some, key] = [this.name(), this.names(), 'set']
    return [
      () => operation(['SADD', key, ...some], (now) => set.sadd(now, bytes(some))),
      () => operation(['SADD', key, ...some], (now) => set.sadd(now, bytes(some))),
      () => operation(['SREM', key, ...some], (now) => set.srem(now, bytes(some))),
      () => operation(['SMEMBERS', key], set.smembers),
      () => operation(['SISMEMBER', key, member], (now) => set.sismember(now, Buffer.from(member))),
      () => operation(['SMISMEMBER', key, ...some], (now) => set.smismember(now, bytes(some))),
      () => operation(['SCARD', key], set.scard),
      () => operation(['SSCAN', key, '0', 'COUNT', '1000'], (now) => page(set.sscan(now, WHOLE))),
    ]
  }

  private sortedSet(): (() => Operation)[] {
    const [member, some, key] = [this.name(), this.names(), 'sorted set']
    const one = Buffer.from(member)
    const by = this.score()
    const entries = some.map((each) => ({ member: Buffer.from(each), score: this.score() }))
    const options: Record<string, boolean> = {}
    for (const name of ['nx', 'xx', 'gt', 'lt']) if (this.random.chance(0.2)) options[name] = true
    const flags = Object.keys(options)
    const isChanged = this.random.chance(0.5)
    const words = entries.flatMap(({ score }, i) => [text(score), some[i]!])
    const add = () => {
      const call: Call = (now) => sorted.zadd(now, entries, options, isChanged)
      return operation(['ZADD', key, ...flags, ...(isChanged ? ['CH'] : []), ...words], call)
    }
    return [
      add,
      add,
      add,
      () => {
        const call: Call = (now) =>
          scoreAfter(sorted.zaddincr(now, { member: one, score: by }, options))
        return operation(['ZADD', key, ...flags, 'INCR', text(by), member], call)
      },
      () => {
        const call: Call = (now) => scoreAfter(sorted.zincrby(now, by, one))
        return operation(['ZINCRBY', key, text(by), member], call)
      },
      () => operation(['ZREM', key, ...some], (now) => sorted.zrem(now, bytes(some))),
      () => operation(['ZSCORE', key, member], (now) => scoreText(sorted.zscore(now, one))),
      () => {
        const call: Call = (now) => sorted.zmscore(now, bytes(some)).map(scoreText)
        return operation(['ZMSCORE', key, ...some], call)
      },
      () => operation(['ZCARD', key], sorted.zcard),
      () => operation(['ZRANK', key, member], (now) => sorted.zrank(now, one)),
      () => operation(['ZREVRANK', key, member], (now) => sorted.zrevrank(now, one)),
    ]
  }

  private sortedSetRange(): (() => Operation)[] {
    const { random } = this
    const key = 'sorted set'
    const [first, last, count] = [this.index(), this.index(), random.below(3)]
    const scores = {
      min: this.score(),
      max: this.score(),
      minExclusive: random.chance(0.3),
      maxExclusive: random.chance(0.3),
    }
    const min = `${scores.minExclusive ? '(' : ''}${text(scores.min)}`
    const max = `${scores.maxExclusive ? '(' : ''}${text(scores.max)}`
    const reverse = random.chance(0.5)
    const limit = random.chance(0.5) ? { offset: this.index(), count: this.index() } : {}
    const more = 'count' in limit ? ['LIMIT', `${limit.offset}`, `${limit.count}`] : []
    const bounds = reverse ? ['REV', ...more] : more
    const between = reverse ? [max, min] : [min, max]
    return [
      () => {
        const words = ['ZRANGE', key, `${first}`, `${last}`, ...bounds.slice(0, reverse ? 1 : 0)]
        const call: Call = (now) => flat(ranges.zrange(now, first, last, reverse))
        return operation([...words, 'WITHSCORES'], call)
      },
      () => {
        const words = ['ZRANGE', key, ...between, 'BYSCORE', ...bounds, 'WITHSCORES']
        const call: Call = (now) => flat(ranges.zrangebyscore(now, scores, { reverse, ...limit }))
        return operation(words, call)
      },
      () => operation(['ZCOUNT', key, min, max], (now) => ranges.zcount(now, scores)),
      () => operation(['ZPOPMIN', key], (now) => popped(ranges.zpopmin(now))),
      () => operation(['ZPOPMAX', key], (now) => popped(ranges.zpopmax(now))),
      () => operation(['ZPOPMIN', key, `${count}`], (now) => popped(ranges.zpopmin(now, count))),
      () => operation(['ZPOPMAX', key, `${count}`], (now) => popped(ranges.zpopmax(now, count))),
      () => {
        const call: Call = (now) => ranges.zremrangebyrank(now, first, last)
        return operation(['ZREMRANGEBYRANK', key, `${first}`, `${last}`], call)
      },
      () => {
        const call: Call = (now) => ranges.zremrangebyscore(now, scores)
        return operation(['ZREMRANGEBYSCORE', key, min, max], call)
      },
    ]
  }

  /** Ranges of members mean something only where all scores are equal, so they have a key of their own. */
  lexical(): Operation {
    const { random } = this
    const key = 'lexical'
    const some = this.names()
    const entries = some.map((each) => ({ member: Buffer.from(each), score: 0 }))
    const words = some.flatMap((each) => ['0', each])
    const [low, high] = [this.lexBound(), this.lexBound()]
    const range = {
      min: low.bound,
      max: high.bound,
      minExclusive: low.isExclusive,
      maxExclusive: high.isExclusive,
    }
    const reverse = random.chance(0.5)
    const between = reverse ? [high.word, low.word] : [low.word, high.word]
    const limit = { offset: this.index(), count: this.index() }
    const bounds = ['LIMIT', `${limit.offset}`, `${limit.count}`]
    const add = () => operation(['ZADD', key, ...words], (now) => sorted.zadd(now, entries))
    return this.one([
      add,
      add,
      () => {
        const call: Call = (now) =>
          ranges.zrangebylex(now, range, { reverse, ...limit }).map((each) => each.member)
        const order = reverse ? ['REV'] : []
        return operation(['ZRANGE', key, ...between, 'BYLEX', ...order, ...bounds], call)
      },
      () => {
        const call: Call = (now) => ranges.zlexcount(now, range)
        return operation(['ZLEXCOUNT', key, low.word, high.word], call)
      },
      () => {
        const call: Call = (now) => ranges.zremrangebylex(now, range)
        return operation(['ZREMRANGEBYLEX', key, low.word, high.word], call)
      },
    ])()
  }

  private lexBound(): { word: string; bound: Buffer | '-' | '+'; isExclusive: boolean } {
    if (this.random.chance(0.3)) {
      const bound = this.one(['-', '+'] as const)
      return { word: bound, bound, isExclusive: false }
    }
    const [name, isExclusive] = [this.name(), this.random.chance(0.5)]
    return { word: `${isExclusive ? '(' : '['}${name}`, bound: Buffer.from(name), isExclusive }
  }

  private one<Choice>(choices: readonly Choice[]): Choice {
    return choices[this.random.below(choices.length)]!
  }

  private name(): string {
    // A long one makes the value so large that its table becomes wider.
    if (this.random.chance(0.001)) return 'long '.repeat(14_000)
    return this.one([
      '',
      'a',
      'b',
      'ab',
      'é',
      'name',
      'name:1',
      'name:2',
      `n${this.random.below(30)}`,
    ])
  }

  private names(): string[] {
    const count = this.random.chance(0.1) ? 40 : 1 + this.random.below(4)
    return Array.from({ length: count }, () => this.name())
  }

  private value(): string {
    return this.one(['', 'x', '12', '-3', '007', ' 1', `${this.random.below(99)}`, ...this.numbers])
  }

  private index(): number {
    return this.random.below(14) - 6
  }

  private score(): number {
    const { random } = this
    const score = this.one([
      0,
      -0,
      1,
      random.below(9),
      Infinity,
      -Infinity,
      ...this.numbers.map(Number),
    ])
    return Number.isNaN(score) ? 1 : score
  }
}

/** An answer as text that is equal when it means the same: some come in any order. */
export function comparable([name]: readonly string[], answer: Answer): string {
  if (answer instanceof Error) return `error: ${answer.message}`
  if (!Array.isArray(answer)) return JSON.stringify(answer)
  if (name === 'HSCAN') return `${answer[0]}: ${comparable(['HGETALL'], answer[1]!)}`
  if (name === 'SSCAN') return `${answer[0]}: ${comparable(['SMEMBERS'], answer[1]!)}`
  if (name === 'HGETALL') {
    const pairs = answer.flatMap((each, i) => (i % 2 === 0 ? [[each, answer[i + 1]!]] : []))
    return JSON.stringify(pairs.map((each) => JSON.stringify(each)).sort())
  }
  return JSON.stringify(/^(HKEYS|HVALS|SMEMBERS)$/.test(name!) ? [...answer].sort() : answer)
}

function operation(words: readonly string[], call: Call): Operation {
  const run = (present: Buffer | undefined): Outcome => {
    let found: unknown
    try {
      found = call(present)
    } catch (error) {
      if (error instanceof RangeError || !(error instanceof Error)) throw error
      return { value: present, answer: error }
    }
    if (found === null || typeof found !== 'object' || !('next' in found)) {
      return { value: present, answer: plain(found) }
    }
    const { next, reply } = found as { next: Buffer | null | undefined; reply: unknown }
    return { value: next === undefined ? present : (next ?? undefined), answer: plain(reply) }
  }
  return { words, run }
}

function plain(reply: unknown): Answer {
  if (Buffer.isBuffer(reply)) return reply.toString()
  if (typeof reply === 'bigint') return Number(reply)
  return Array.isArray(reply) ? reply.map(plain) : (reply as Answer)
}

function bytes(texts: readonly string[]): Buffer[] {
  return texts.map((each) => Buffer.from(each))
}

function text(score: number): string {
  return Object.is(score, -0) ? '-0' : String(score).replace('Infinity', 'inf')
}

function scoreText(score: number | null): string | null {
  return score === null ? null : formatScore(score)
}

function flat(members: readonly ScoredMember[]): unknown[] {
  return members.flatMap(({ member, score }) => [member, formatScore(score)])
}

const page = ({ next, items }: ScanPage) => [String(next), items]

type Changed<Reply> = { readonly next: Buffer | null | undefined; readonly reply: Reply }

const okAfter = ({ next }: Changed<null>) => ({ next, reply: 'OK' })
const popped = ({ next, reply }: Changed<ScoredMember[]>) => ({ next, reply: flat(reply) })
const scoreAfter = ({ next, reply }: Changed<number | null>) => ({ next, reply: scoreText(reply) })
