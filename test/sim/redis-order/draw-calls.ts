import type { KeyedRandom } from '@cassiopeia/env'
import type { Call, Form } from '../multi-key/calls'
import type { Words } from '../multi-key/redis-model'
import { expand, type Patterns, pick, pickPattern } from '../protocols/command-patterns'
import { VALUE_BYTES_MAX } from './draw-plan'

/** What the connections do with one set of keys. */
export interface Mix {
  readonly commands: Patterns
  readonly forms: readonly Form[]
  /** The most calls of a pipeline. */
  readonly depthMax: number
}

export interface DrawnCall extends Call {
  readonly keys: readonly string[]
}

/** The keys that each of these words stands for. */
const KEYS = {
  string: ['s0', 's1'],
  counter: ['c0', 'c1'],
  hash: ['h0'],
  list: ['l0', 'l1'],
  set: ['t0', 't1'],
} as const

const STRINGS: Patterns = { 'SET string fresh': 4, 'GET string': 4 }
const SEVERAL_STRINGS: Patterns = {
  'MSET string0 fresh string1 fresh': 4,
  'MGET string0 string1': 4,
  'DEL|EXISTS string0 string1': 1.5,
}
const OTHER_STRINGS: Patterns = {
  'MSETNX string0 fresh string1 fresh': 0.5,
  'SETNX string fresh': 1,
  'GETDEL|DEL string': 1,
  'RENAME|COPY string string': 1,
  // These fail by their own errors.
  'INCRBY string|list 1': 0.3,
}
const COUNTERS: Patterns = {
  'INCRBY counter number': 3,
  'GET counter': 2,
  'MGET counter0 counter1': 1,
}
const HASHES: Patterns = { 'HSET hash a|b fresh': 3, 'HMGET hash a b': 2, 'HDEL hash a|b': 0.5 }
const JOBS: Patterns = { 'RPUSH list0 fresh fresh': 3, 'LPOP list0': 4, 'HSET hash a fresh': 1 }
const LISTS: Patterns = {
  'RPUSH list fresh': 4,
  'LPOP list': 1.5,
  'LRANGE list 0 -1': 2,
  'LMOVE list list LEFT RIGHT': 2,
  'LMPOP 2 list list LEFT': 0.5,
  'BLPOP list 0.02': 0.5,
  'DEL|EXISTS list0 list1': 0.5,
}
const SETS: Patterns = {
  'SADD set a|b|c': 2,
  'SREM set a|b|c': 0.5,
  'SMOVE set set a|b|c': 3,
  'SUNION|SINTER|EXISTS set0 set1': 3,
  'SMEMBERS set': 1,
  'SUNIONSTORE|RENAME set set': 0.5,
}

const ALL_FORMS: readonly Form[] = ['alone', 'alone', 'alone', 'multi', 'call', 'pcall']
const ALL = { ...STRINGS, ...SEVERAL_STRINGS, ...OTHER_STRINGS, ...COUNTERS, ...HASHES, ...LISTS }

/** A narrow mix makes a race frequent that the widest one would seldom reach. */
export const MIXES: Readonly<Record<string, Mix>> = {
  strings: { commands: STRINGS, forms: ['alone'], depthMax: 5 },
  singleKeys: { commands: { ...STRINGS, ...COUNTERS, ...HASHES }, forms: ['alone'], depthMax: 5 },
  severalKeys: { commands: SEVERAL_STRINGS, forms: ['alone'], depthMax: 1 },
  sets: { commands: SETS, forms: ['alone'], depthMax: 2 },
  lists: { commands: { ...LISTS, ...HASHES }, forms: ALL_FORMS, depthMax: 4 },
  jobs: { commands: JOBS, forms: ['call', 'call', 'pcall', 'multi', 'alone'], depthMax: 2 },
  all: { commands: { ...ALL, ...SETS }, forms: ALL_FORMS, depthMax: 5 },
}

/** The node must refuse these as a whole. ACL keeps a MULTI off the usual path of transactions. */
const TOO_LARGE: readonly (readonly [Form, ...string[]])[] = [
  ['alone', 'SET string huge'],
  ['alone', 'MSET string0 fresh string1 huge'],
  ['multi', 'SET string0 fresh', 'SET string1 huge', 'INCRBY counter 1'],
  ['multi', 'ACL WHOAMI', 'SET string0 fresh', 'SET string1 huge', 'INCRBY counter 1'],
  ['pcall', 'SET string0 fresh', 'SET string1 huge'],
]
const TOO_LARGE_SHARE = 0.05
const HUGE = 'x'.repeat(VALUE_BYTES_MAX + 1)
const TRANSACTION_COMMANDS_MAX = 3

const READS: Readonly<Record<keyof typeof KEYS, string>> = {
  string: 'GET key',
  counter: 'GET key',
  hash: 'HMGET key a b',
  list: 'LRANGE key 0 -1',
  set: 'SMEMBERS key',
}

/** Draws calls on the keys that begin with a prefix. */
export class CallSource {
  private readonly words: Record<string, () => string> = {}
  /** The command that reads each key. */
  private readonly reads = new Map<string, Words>()

  constructor(
    private readonly random: KeyedRandom,
    private readonly mix: Mix,
    prefix: string,
    private readonly hasLargeValues: boolean,
  ) {
    let values = 0
    this.words.fresh = () => `v${values++}`
    this.words.number = () => String(1 + random.below(99))
    this.words.huge = () => HUGE
    for (const [type, names] of Object.entries(KEYS)) {
      const keys = names.map((name) => prefix + name)
      this.words[type] = () => pick(random, keys)
      for (const [i, key] of keys.entries()) {
        this.words[`${type}${i}`] = () => key
        this.reads.set(key, READS[type as keyof typeof KEYS].replace('key', key).split(' '))
      }
    }
  }

  pipeline(): DrawnCall[] {
    return Array.from({ length: 1 + this.random.below(this.mix.depthMax) }, () => this.next())
  }

  readOf(key: string): DrawnCall {
    return { form: 'alone', commands: [this.reads.get(key)!], keys: [key] }
  }

  private next(): DrawnCall {
    const { random, mix } = this
    if (this.hasLargeValues && random.chance(TOO_LARGE_SHARE)) {
      const [form, ...patterns] = pick(random, TOO_LARGE)
      return this.callOf(form, patterns)
    }
    const form = pick(random, mix.forms)
    const length = form === 'alone' ? 1 : 1 + random.below(TRANSACTION_COMMANDS_MAX)
    const patterns = Array.from({ length }, () => pickPattern(random, mix.commands))
    // Scripts may not block.
    const blocks = form !== 'alone' && patterns.some((each) => each.startsWith('B'))
    return this.callOf(blocks ? 'multi' : form, patterns)
  }

  private callOf(form: Form, patterns: readonly string[]): DrawnCall {
    const { random, words } = this
    const commands = patterns.map((each) => expand(random, each, { words, repeats: () => 1 }))
    const keys = [...new Set(commands.flat())].filter((word) => this.reads.has(word))
    return { form, commands, keys, declared: random.chance(0.8) ? keys : [] }
  }
}

export function isTooLarge({ commands }: Call): boolean {
  return commands.some((words) => words.includes(HUGE))
}
