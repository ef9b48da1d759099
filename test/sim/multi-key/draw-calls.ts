import type { KeyedRandom } from '@cassiopeia/env'
import {
  expand,
  type Patterns,
  pick,
  pickPattern,
  type Vocabulary,
} from '../protocols/command-patterns'
import { type Call, type Form, isRead } from './calls'
import type { Words } from './redis-model'

export type KeyType = 'string' | 'list' | 'set' | 'zset'

/** What the clients of one run do. */
export interface Mix {
  readonly types: readonly KeyType[]
  readonly keysPerType: number
  /** Each client draws the form of its calls from these. */
  readonly forms: readonly Form[]
  /** The share of commands that may remove most of a value. */
  readonly clearingShare: number
  /**
   * Whether one client keeps storing results that need pages, while the others change one of their
   * sources. A random mix seldom gets that far.
   */
  readonly isMerging: boolean
}

/** `key` stands for a key of the type, `fresh` for a new item, and `old` for an earlier one. */
const COMMANDS: Readonly<Record<KeyType, Patterns>> = {
  string: {
    'INCRBY|DECRBY key number': 6,
    'SET key number': 2,
    'MSET|MSETNX key number key number': 2,
    'APPEND key text': 0.5,
    'SET key text': 0.3,
    'MGET key key': 2,
  },
  list: {
    'RPUSH key {fresh}': 4,
    'LPOP key': 1,
    'LMOVE key key LEFT RIGHT': 4,
    'LMPOP 2 key key LEFT': 2,
    'SORT key ALPHA STORE key': 0.5,
  },
  set: {
    'SADD key {fresh}': 5,
    'SREM key {old}': 2,
    'SMOVE key key old': 2,
    'SUNIONSTORE key key key': 3,
    'SUNION|SINTER|SDIFF key key': 1,
  },
  zset: {
    'ZADD key {number fresh|fresh|old}': 5,
    'ZREM key {old}': 1,
    'ZMPOP 2 key key MIN': 2,
    'ZUNIONSTORE key 2 key key AGGREGATE MAX': 3,
    'ZRANGESTORE key key 0|1 -1': 1,
  },
}

const CLEARING: Readonly<Record<KeyType, Patterns>> = {
  string: {},
  list: {},
  set: { 'SINTERSTORE|SDIFFSTORE key key key': 3 },
  zset: { 'ZINTERSTORE key 2 key key AGGREGATE MAX': 2, 'ZDIFFSTORE key 2 key key': 2 },
}
const CLEARING_ANY: Patterns = { 'DEL key [key]': 2, 'RENAME|RENAMENX key key': 3 }
const ON_ANY: Patterns = { 'COPY key key [REPLACE]': 1.5, 'EXISTS key key': 0.3 }
/** These wait only when they are sent alone. */
const BLOCKING: Patterns = { 'BLMOVE key key LEFT RIGHT 0.05': 1, 'BLPOP key key 0.05': 1 }

/**
 * The commands of the merging client, and of the others. `hot` is the type's first key. Members
 * leave it in the order in which they have joined it, so it keeps its size.
 */
const MERGES: Readonly<Partial<Record<KeyType, readonly [Patterns, Patterns]>>> = {
  set: [
    { 'SUNIONSTORE hot hot key': 4, 'COPY hot key REPLACE': 0.5 },
    { 'SADD hot joining': 1, 'SREM hot leaving': 1 },
  ],
  zset: [
    { 'ZUNIONSTORE hot 2 hot key AGGREGATE MAX': 4, 'COPY hot key REPLACE': 0.5 },
    { 'ZADD hot number joining': 1, 'ZREM hot leaving': 1 },
  ],
}

const READS: Readonly<Record<KeyType, string>> = {
  string: 'GET key',
  list: 'LRANGE key 0 -1',
  set: 'SMEMBERS key',
  zset: 'ZRANGE key 0 -1 WITHSCORES',
}

const FILLS: Readonly<Record<KeyType, string>> = {
  string: 'SET key number',
  list: 'RPUSH key fresh fresh fresh',
  set: 'SADD key fresh fresh fresh',
  zset: 'ZADD key number fresh number fresh number fresh',
}

/** The share of keys that are drawn from all types, so that commands fail. */
const ANY_KEY_SHARE = 0.02
/** Reads show the search early which order the calls before them had. */
const READ_SHARE = 0.15
const TRANSACTION_COMMANDS_MAX = 5

/** Draws the calls of all clients of a run. */
export class CallSource {
  readonly keys: readonly string[]
  private items = 0
  private joined = 0
  private left = 0

  constructor(
    private readonly random: KeyedRandom,
    private readonly mix: Mix,
  ) {
    this.keys = mix.types.flatMap((type) => this.keysOf(type))
  }

  /** Returns calls that give each key a value. */
  fill(rounds: number): Call[] {
    return this.mix.types.flatMap((type) =>
      this.keysOf(type).flatMap((key) =>
        Array.from({ length: rounds }, (): Call => {
          return { form: 'multi', commands: [this.expand(FILLS[type].replace('key', key), type)] }
        }),
      ),
    )
  }

  /** Returns commands that read a key, whatever type it has. */
  readsOf(key: string): Words[] {
    return Object.values(READS).map((pattern) => pattern.replace('key', key).split(' '))
  }

  next(client: number): Call {
    const { random } = this
    const isMerger = this.mix.isMerging && client === 0
    if (isMerger) return { form: 'alone', commands: [this.command('alone', isMerger)] }
    const form = pick(random, this.mix.forms)
    const most = this.mix.isMerging ? 2 : TRANSACTION_COMMANDS_MAX
    const length = form === 'alone' ? 1 : 1 + random.below(1 + random.below(most))
    const commands = Array.from({ length }, () => this.command(form))
    // On their own these are plain requests, which promise less.
    const isPlain = isRead(commands[0]!) || /^(M?SET|DEL)$/.test(commands[0]![0]!)
    const used = this.keys.filter((key) => commands.some((words) => words.includes(key)))
    const declared = random.chance(0.7) ? used : []
    return { form: form === 'alone' && isPlain ? 'multi' : form, commands, declared }
  }

  private command(form: Form, isMerger = false): Words {
    const { random, mix } = this
    const type = pick(random, mix.types)
    if (!isMerger && random.chance(READ_SHARE)) return this.expand(READS[type], type)
    if (mix.isMerging)
      return this.expand(pickPattern(random, MERGES[type]![isMerger ? 0 : 1]), type)
    const patterns = random.chance(mix.clearingShare)
      ? { ...CLEARING[type], ...CLEARING_ANY }
      : { ...COMMANDS[type], ...ON_ANY, ...(form === 'alone' && type === 'list' && BLOCKING) }
    return this.expand(pickPattern(random, patterns), type)
  }

  private expand(pattern: string, type: KeyType): Words {
    const { random } = this
    const vocabulary: Vocabulary<string> = {
      words: {
        key: () => pick(random, random.chance(ANY_KEY_SHARE) ? this.keys : this.keysOf(type)),
        hot: () => this.keysOf(type)[0]!,
        number: () => String(1 + random.below(99)),
        text: () => 'x'.repeat(pick(random, [1, 60, 150])),
        fresh: () => `m${this.items++}`,
        old: () => `m${random.below(this.items)}`,
        joining: () => `h${this.joined++}`,
        leaving: () => `h${this.left < this.joined ? this.left++ : this.left}`,
      },
      repeats: () => (random.chance(0.9) ? 1 : 1 + random.below(8)),
    }
    return expand(random, pattern, vocabulary)
  }

  private keysOf(type: KeyType): string[] {
    return Array.from({ length: this.mix.keysPerType }, (_, i) => `${type}${i}`)
  }
}
