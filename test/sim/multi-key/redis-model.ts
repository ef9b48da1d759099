/**
 * A slow and obvious Redis, with the commands and options that the simulator's clients use. A
 * command checks all that can fail before it changes anything.
 */

export type Words = readonly string[]

/** A command's own error, which Redis would give too. */
export interface OwnError {
  readonly error: string
}

/** The members of a set are sorted. */
export type Result = string | number | null | OwnError | readonly Result[]

type Scored = readonly [member: string, score: number]

interface Contents {
  string: string
  hash: readonly (readonly [field: string, text: string])[]
  list: readonly string[]
  set: readonly string[]
  zset: readonly Scored[]
}

type Type = keyof Contents
type Value = { [T in Type]: readonly [T, Contents[T]] }[Type]

/** How the texts of these errors begin. */
export const OWN_ERRORS = Object.freeze({
  wrongType: 'WRONGTYPE',
  noKey: 'ERR no such key',
  noInteger: 'ERR value is not an integer',
  sameKey: 'ERR source and destination objects are the same',
})

class CommandError extends Error {}

export class RedisModel {
  private readonly values: Map<string, Value>

  /** @param state What `toString` has returned. */
  constructor(state = '[]') {
    this.values = new Map(JSON.parse(state) as [string, Value][])
  }

  /** Equal contents give equal texts. */
  toString(): string {
    return JSON.stringify([...this.values].sort(([a], [b]) => compare(a, b)))
  }

  run([name, ...args]: Words): Result {
    try {
      return this.runOrThrow(name!, args)
    } catch (error) {
      if (error instanceof CommandError) return { error: error.message }
      throw error
    }
  }

  private runOrThrow(name: string, args: Words): Result {
    const result =
      this.onAnyType(name, args) ??
      this.onStrings(name, args) ??
      this.onHashes(name, args) ??
      this.onLists(name, args) ??
      this.onSets(name, args) ??
      this.onSortedSets(name, args)
    if (result === undefined) throw new Error(`the model has no command ${name}`)
    return result[0]
  }

  // Each of the following returns the result in an array, or undefined for another command.

  private onAnyType(name: string, args: Words): [Result] | undefined {
    const { values } = this
    const [from, to, option] = args as [string, string, string?]
    switch (name) {
      // ACL WHOAMI
      case 'ACL':
        return ['default']
      case 'DEL':
        return [args.filter((key) => values.delete(key)).length]
      case 'EXISTS':
        return [args.filter((key) => values.has(key)).length]
      case 'RENAME':
      case 'RENAMENX': {
        const value = values.get(from)
        if (value === undefined) throw new CommandError(OWN_ERRORS.noKey)
        if (name === 'RENAMENX' && values.has(to)) return [0]
        values.delete(from)
        values.set(to, value)
        return [name === 'RENAME' ? 'OK' : 1]
      }
      case 'COPY':
        if (from === to) throw new CommandError(OWN_ERRORS.sameKey)
        if (!values.has(from) || (values.has(to) && option !== 'REPLACE')) return [0]
        values.set(to, values.get(from)!)
        return [1]
      default:
        return undefined
    }
  }

  private onStrings(name: string, args: Words): [Result] | undefined {
    const { values } = this
    const [key, word] = args as [string, string]
    switch (name) {
      case 'GET':
        return [this.find('string', key) ?? null]
      case 'GETDEL': {
        const text = this.find('string', key) ?? null
        values.delete(key)
        return [text]
      }
      case 'MGET':
        return [args.map((each) => (this.is('string', each) ? this.find('string', each)! : null))]
      case 'SET':
      case 'MSET':
      case 'SETNX':
      case 'MSETNX': {
        const isConditional = name.endsWith('NX')
        const pairs = pairsOf(args)
        if (isConditional && pairs.some(([each]) => values.has(each))) return [0]
        for (const [each, text] of pairs) values.set(each, ['string', text])
        return [isConditional ? 1 : 'OK']
      }
      case 'APPEND':
        return [this.store(key, ['string', (this.find('string', key) ?? '') + word])]
      case 'INCRBY':
      case 'DECRBY': {
        const text = this.find('string', key) ?? '0'
        if (!/^-?\d+$/.test(text)) throw new CommandError(OWN_ERRORS.noInteger)
        const sum = Number(text) + Number(word) * (name === 'INCRBY' ? 1 : -1)
        values.set(key, ['string', String(sum)])
        return [sum]
      }
      default:
        return undefined
    }
  }

  private onHashes(name: string, args: Words): [Result] | undefined {
    if (!name.startsWith('H')) return undefined
    const [key, ...rest] = args as [string, ...string[]]
    const before = this.find('hash', key) ?? []
    const store = (fields: Iterable<readonly [string, string]>) =>
      this.store(key, ['hash', [...fields].sort(([a], [b]) => compare(a, b))])
    switch (name) {
      case 'HMGET':
        return [rest.map((field) => new Map(before).get(field) ?? null)]
      case 'HSET':
        return [store(new Map([...before, ...pairsOf(rest)])) - before.length]
      case 'HDEL':
        return [before.length - store(before.filter(([field]) => !rest.includes(field)))]
      default:
        return undefined
    }
  }

  private onLists(name: string, args: Words): [Result] | undefined {
    const [key, ...rest] = args as [string, ...string[]]
    const list = (each: string) => this.find('list', each) ?? []
    const pop = (each: string) => {
      const [first = null, ...others] = list(each)
      this.store(each, ['list', others])
      return first
    }
    const firstFilled = (keys: Words) => keys.find((each) => list(each).length > 0)
    switch (name) {
      // LRANGE key 0 -1
      case 'LRANGE':
        return [list(key)]
      case 'RPUSH':
        return [this.store(key, ['list', [...list(key), ...rest]])]
      case 'LPOP':
        return [pop(key)]
      // LMOVE from to LEFT RIGHT
      case 'LMOVE':
      case 'BLMOVE': {
        const to = rest[0]!
        if (list(key).length === 0) return [null]
        list(to)
        const item = pop(key)!
        this.store(to, ['list', [...list(to), item]])
        return [item]
      }
      // LMPOP 2 key key LEFT
      case 'LMPOP': {
        const from = firstFilled(rest.slice(0, 2))
        return [from === undefined ? null : [from, [pop(from)]]]
      }
      case 'BLPOP': {
        const from = firstFilled(args.slice(0, -1))
        return [from === undefined ? null : [from, pop(from)]]
      }
      // SORT key ALPHA STORE to
      case 'SORT': {
        const items = this.is('list', key) ? list(key) : this.scored(key).map(([member]) => member)
        return [this.store(rest[2]!, ['list', [...items].sort(compare)])]
      }
      default:
        return undefined
    }
  }

  private onSets(name: string, args: Words): [Result] | undefined {
    const [key, ...rest] = args as [string, ...string[]]
    const set = (each: string) => this.find('set', each) ?? []
    const add = (each: string, members: Words) =>
      this.store(each, ['set', sortedOnce([...set(each), ...members])])
    const remove = (each: string, members: Words) =>
      this.store(each, ['set', set(each).filter((member) => !members.includes(member))])
    switch (name) {
      case 'SMEMBERS':
        return [set(key)]
      case 'SADD': {
        const before = set(key).length
        return [add(key, rest) - before]
      }
      case 'SREM':
        return [set(key).length - remove(key, rest)]
      case 'SMOVE': {
        const [to, member] = rest as [string, string]
        if (set(key).length === 0) return [0]
        set(to)
        if (!set(key).includes(member)) return [0]
        remove(key, [member])
        add(to, [member])
        return [1]
      }
      case 'SUNION':
      case 'SINTER':
      case 'SDIFF':
        return [combined(name, args.map(set))]
      case 'SUNIONSTORE':
      case 'SINTERSTORE':
      case 'SDIFFSTORE':
        return [this.store(key, ['set', combined(name, rest.map(set))])]
      default:
        return undefined
    }
  }

  private onSortedSets(name: string, args: Words): [Result] | undefined {
    const [key, ...rest] = args as [string, ...string[]]
    const zset = (each: string) => this.find('zset', each) ?? []
    const store = (each: string, members: Iterable<Scored>) =>
      this.store(each, ['zset', [...members].sort(([a, x], [b, y]) => x - y || compare(a, b))])
    switch (name) {
      // ZRANGE key 0 -1 WITHSCORES
      case 'ZRANGE':
        return [zset(key).flat().map(String)]
      case 'ZADD': {
        const before = zset(key)
        const added = pairsOf(rest).map(([score, member]): Scored => [member, Number(score)])
        return [store(key, new Map([...before, ...added])) - before.length]
      }
      case 'ZREM': {
        const before = zset(key)
        const left = before.filter(([member]) => !rest.includes(member))
        return [before.length - store(key, left)]
      }
      // ZMPOP 2 key key MIN
      case 'ZMPOP': {
        const from = rest.slice(0, 2).find((each) => zset(each).length > 0)
        if (from === undefined) return [null]
        const [first, ...others] = zset(from)
        store(from, others)
        return [[from, [first!.map(String)]]]
      }
      // ZRANGESTORE to from start -1
      case 'ZRANGESTORE':
        return [store(key, zset(rest[0]!).slice(Number(rest[1])))]
      // ZUNIONSTORE to 2 key key AGGREGATE MAX. A difference has no option.
      case 'ZUNIONSTORE':
      case 'ZINTERSTORE':
      case 'ZDIFFSTORE': {
        const sources = rest.slice(1, 3).map((each) => new Map(this.scored(each)))
        const members = sources.map((source) => [...source.keys()])
        const scoreOf = (member: string) =>
          Math.max(...sources.flatMap((source) => source.get(member) ?? []))
        const result = combined(name, members).map((member): Scored => [member, scoreOf(member)])
        return [store(key, result)]
      }
      default:
        return undefined
    }
  }

  private is(type: Type, key: string): boolean {
    return this.values.get(key)?.[0] === type
  }

  private find<T extends Type>(type: T, key: string): Contents[T] | undefined {
    if (this.values.has(key) && !this.is(type, key)) throw new CommandError(OWN_ERRORS.wrongType)
    return this.values.get(key)?.[1] as Contents[T] | undefined
  }

  /** The members of a set count with the score 1. */
  private scored(key: string): readonly Scored[] {
    if (this.is('set', key)) return this.find('set', key)!.map((member) => [member, 1])
    return this.find('zset', key) ?? []
  }

  /** An empty collection deletes its key. @returns the value's length. */
  private store(key: string, value: Value): number {
    const { length } = value[1]
    if (length === 0) this.values.delete(key)
    else this.values.set(key, value)
    return length
  }
}

/** @param name A command whose name says how to combine the sets. */
function combined(name: string, [first, ...others]: readonly Words[]): string[] {
  if (name.includes('UNION')) return sortedOnce([...first!, ...others.flat()])
  const isWanted = name.includes('INTER')
  return first!.filter((member) => others.every((other) => other.includes(member) === isWanted))
}

function pairsOf(words: Words): [string, string][] {
  return words.flatMap((word, i): [string, string][] => (i % 2 ? [] : [[word, words[i + 1]!]]))
}

function sortedOnce(members: Words): string[] {
  return [...new Set(members)].sort(compare)
}

function compare(a: string, b: string): number {
  return Number(a > b) - Number(a < b)
}
