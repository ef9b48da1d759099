import type { Answer } from '../../redis/test/reply-parser'
import type { TypeName } from './operations'

type Command = (...args: string[]) => Answer

/** A slow and obvious Redis for one key. It knows the commands of `Operations`, and numbers that JavaScript adds exactly. */
export function modelOf(type: TypeName | 'lexical'): Record<string, Command> {
  if (type === 'hash') return hashModel()
  if (type === 'list') return listModel()
  return type === 'set' ? setModel() : sortedSetModel()
}

const compare = (a: string, b: string) => Buffer.compare(Buffer.from(a), Buffer.from(b))
const fail = (text: string) => new Error(`ERR ${text}`)

function hashModel(): Record<string, Command> {
  const hash = new Map<string, string>()
  const set = (field: string, value: string) => {
    const isNew = !hash.has(field)
    hash.set(field, value)
    return Number(isNew)
  }
  return {
    HSET: (...args) => {
      let added = 0
      for (let i = 0; i < args.length; i += 2) added += set(args[i]!, args[i + 1]!)
      return added
    },
    HSETNX: (field, value) => (hash.has(field!) ? 0 : set(field!, value!)),
    HGET: (field) => hash.get(field!) ?? null,
    HMGET: (...fields) => fields.map((field) => hash.get(field) ?? null),
    HGETALL: () => [...hash].flat(),
    HDEL: (...fields) => fields.filter((field) => hash.delete(field)).length,
    HEXISTS: (field) => Number(hash.has(field!)),
    HLEN: () => hash.size,
    HKEYS: () => [...hash.keys()],
    HVALS: () => [...hash.values()],
    HSTRLEN: (field) => Buffer.byteLength(hash.get(field!) ?? ''),
    HINCRBY: (field, by) => {
      const before = hash.get(field!) ?? '0'
      const isWhole = /^(0|-?[1-9]\d*)$/.test(before)
      // HINCRBYFLOAT may have gone beyond 64 bits.
      if (!isWhole || !isLong(BigInt(before))) return fail('hash value is not an integer')
      const after = BigInt(before) + BigInt(by!)
      if (!isLong(after)) return fail('increment or decrement would overflow')
      hash.set(field!, String(after))
      return Number(after)
    },
    HINCRBYFLOAT: (field, by) => {
      const before = hash.get(field!) ?? '0'
      if (!/^\S+$/.test(before) || Number.isNaN(Number(before))) {
        return fail('hash value is not a float')
      }
      // Integers of up to 64 bits come from HINCRBY, and the fractions have one place.
      const tenths = (text: string) => BigInt(text.replace(/\..*/, '')) * 10n + fractionOf(text)
      const sum = tenths(before) + tenths(by!)
      let tenfold = sum < 0n ? -sum : sum
      // From here on there are 64 bits for whole numbers only; a half becomes an even one.
      if (tenfold >= 10n * 2n ** 63n) tenfold += tenfold % 20n === 15n ? 5n : -(tenfold % 10n)
      const size = String(tenfold).padStart(2, '0')
      const text = `${sum < 0n ? '-' : ''}${size.slice(0, -1)}.${size.at(-1)}`.replace('.0', '')
      hash.set(field!, text)
      return text
    },
    HSCAN: () => ['0', [...hash].flat()],
  }
}

function isLong(number: bigint): boolean {
  return BigInt.asIntN(64, number) === number
}

function fractionOf(text: string): bigint {
  const digit = BigInt(text.split('.')[1] ?? '0')
  return text.startsWith('-') ? -digit : digit
}

function listModel(): Record<string, Command> {
  let list: string[] = []
  const indexOf = (text: string) => (Number(text) < 0 ? Number(text) + list.length : Number(text))
  const slice = (first: string, last: string) =>
    list.slice(Math.max(0, indexOf(first)), Math.max(0, indexOf(last) + 1))
  const pop = (take: () => string | undefined, count: string | undefined) => {
    if (list.length === 0) return null
    if (count === undefined) return take()!
    return Array.from({ length: Math.min(Number(count), list.length) }, () => take()!)
  }
  const commands: Record<string, Command> = {
    LPUSH: (...elements) => list.unshift(...elements.reverse()),
    RPUSH: (...elements) => list.push(...elements),
    LPUSHX: (...elements) => (list.length === 0 ? 0 : commands.LPUSH!(...elements)),
    RPUSHX: (...elements) => (list.length === 0 ? 0 : commands.RPUSH!(...elements)),
    LPOP: (count) => pop(() => list.shift(), count),
    RPOP: (count) => pop(() => list.pop(), count),
    LRANGE: (first, last) => slice(first!, last!),
    LLEN: () => list.length,
    LINDEX: (index) => list[indexOf(index!)] ?? null,
    LSET: (index, element) => {
      if (list.length === 0) return fail('no such key')
      if (list[indexOf(index!)] === undefined) return fail('index out of range')
      list[indexOf(index!)] = element!
      return 'OK'
    },
    LREM: (count, element) => {
      const before = list.length
      let left = Math.abs(Number(count)) || before
      if (Number(count) < 0) list.reverse()
      list = list.filter((each) => each !== element || left-- <= 0)
      if (Number(count) < 0) list.reverse()
      return before - list.length
    },
    LTRIM: (first, last) => {
      list = slice(first!, last!)
      return 'OK'
    },
    LINSERT: (where, pivot, element) => {
      if (list.length === 0) return 0
      const at = list.indexOf(pivot!)
      if (at < 0) return -1
      list.splice(where === 'before' ? at : at + 1, 0, element!)
      return list.length
    },
    LPOS: (element, ...words) => {
      const options = Object.fromEntries(
        words.flatMap((word, i) => (i % 2 === 0 ? [[word, Number(words[i + 1])]] : [])),
      )
      const { RANK = 1, COUNT, MAXLEN = 0 } = options
      if (RANK === 0) return fail(RANK_ZERO)
      if (COUNT! < 0) return fail("COUNT can't be negative")
      if (MAXLEN < 0) return fail("MAXLEN can't be negative")
      const places = [...list.entries()]
      if (RANK < 0) places.reverse()
      const found = places
        .slice(0, MAXLEN || undefined)
        .flatMap(([place, each]) => (each === element ? [place] : []))
        .slice(Math.abs(RANK) - 1)
      return COUNT === undefined ? (found[0] ?? null) : found.slice(0, COUNT || undefined)
    },
  }
  return commands
}

const RANK_ZERO =
  "RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
  'or use negative to start from the end of the list'

function setModel(): Record<string, Command> {
  const set = new Set<string>()
  return {
    SADD: (...members) => {
      const before = set.size
      for (const member of members) set.add(member)
      return set.size - before
    },
    SREM: (...members) => members.filter((member) => set.delete(member)).length,
    SMEMBERS: () => [...set],
    SISMEMBER: (member) => Number(set.has(member!)),
    SMISMEMBER: (...members) => members.map((member) => Number(set.has(member))),
    SCARD: () => set.size,
    SSCAN: () => ['0', [...set]],
  }
}

type Entry = readonly [member: string, score: number]

function sortedSetModel(): Record<string, Command> {
  const scores = new Map<string, number>()
  const text = (score: number | undefined) =>
    score === undefined ? null : String(score).replace('Infinity', 'inf')
  const sorted = (): Entry[] =>
    [...scores].sort((a, b) => (a[1] === b[1] ? compare(a[0], b[0]) : a[1] < b[1] ? -1 : 1))
  const flat = (entries: readonly Entry[]) =>
    entries.flatMap(([each, score]) => [each, text(score)])
  const rank = (member: string, entries: readonly Entry[]) => {
    const found = entries.findIndex(([each]) => each === member)
    return found < 0 ? null : found
  }
  const remove = (entries: readonly Entry[]) => {
    for (const [member] of entries) scores.delete(member)
    return entries.length
  }
  const byRank = (entries: readonly Entry[], first: string, last: string) => {
    const [from, to] = [first, last].map(
      (each) => Number(each) + (Number(each) < 0 ? scores.size : 0),
    )
    return entries.slice(Math.max(0, from!), Math.max(0, to! + 1))
  }
  const commands: Record<string, Command> = {
    ZADD: (...words) => {
      const has = (name: string) => words.slice(0, options).includes(name)
      const options = words.findIndex((word) => !/^(nx|xx|gt|lt|CH|INCR)$/.test(word))
      if (has('nx') && has('xx'))
        return fail('XX and NX options at the same time are not compatible')
      if ([has('nx'), has('gt'), has('lt')].filter(Boolean).length > 1) {
        return fail('GT, LT, and/or NX options at the same time are not compatible')
      }
      let [added, changed, answer] = [0, 0, null as string | null]
      for (let i = options; i < words.length; i += 2) {
        const member = words[i + 1]!
        const before = scores.get(member)
        if (before === undefined ? has('xx') : has('nx')) continue
        const after = toNumber(words[i]!) + (has('INCR') ? (before ?? 0) : 0)
        if (Number.isNaN(after)) return fail('resulting score is not a number (NaN)')
        if (has('gt') && after <= before!) continue
        if (has('lt') && after >= before!) continue
        scores.set(member, after + 0)
        answer = text(after)
        if (before === undefined) added += 1
        else if (before !== after) changed += 1
      }
      return has('INCR') ? answer : has('CH') ? added + changed : added
    },
    ZINCRBY: (by, member) => commands.ZADD!('INCR', by!, member!),
    ZREM: (...members) => members.filter((member) => scores.delete(member)).length,
    ZSCORE: (member) => text(scores.get(member!)),
    ZMSCORE: (...members) => members.map((member) => text(scores.get(member))),
    ZCARD: () => scores.size,
    ZRANK: (member) => rank(member!, sorted()),
    ZREVRANK: (member) => rank(member!, sorted().reverse()),
    ZRANGE: (first, last, ...words) => {
      const isReverse = words.includes('REV')
      const [min, max] = isReverse ? [last!, first!] : [first!, last!]
      const entries = isReverse ? sorted().reverse() : sorted()
      if (!words.includes('BYSCORE') && !words.includes('BYLEX')) {
        return flat(byRank(entries, first!, last!))
      }
      const isWithin = words.includes('BYLEX') ? lexFilter(min, max) : scoreFilter(min, max)
      const at = words.indexOf('LIMIT')
      const [offset, count] = at < 0 ? [0, -1] : words.slice(at + 1, at + 3).map(Number)
      const found = offset! < 0 ? [] : entries.filter(isWithin).slice(offset)
      const limited = count! < 0 ? found : found.slice(0, count)
      return words.includes('WITHSCORES') ? flat(limited) : limited.map(([member]) => member)
    },
    ZCOUNT: (min, max) => sorted().filter(scoreFilter(min!, max!)).length,
    ZLEXCOUNT: (min, max) => sorted().filter(lexFilter(min!, max!)).length,
    ZPOPMIN: (count = '1') => {
      const found = sorted().slice(0, Number(count))
      remove(found)
      return flat(found)
    },
    ZPOPMAX: (count = '1') => {
      const found = sorted().reverse().slice(0, Number(count))
      remove(found)
      return flat(found)
    },
    ZREMRANGEBYRANK: (first, last) => remove(byRank(sorted(), first!, last!)),
    ZREMRANGEBYSCORE: (min, max) => remove(sorted().filter(scoreFilter(min!, max!))),
    ZREMRANGEBYLEX: (min, max) => remove(sorted().filter(lexFilter(min!, max!))),
  }
  return commands
}

function toNumber(text: string): number {
  return Number(text.replace('(', '').replace('inf', 'Infinity'))
}

function scoreFilter(min: string, max: string): (entry: Entry) => boolean {
  return ([, score]) =>
    (min.startsWith('(') ? score > toNumber(min) : score >= toNumber(min)) &&
    (max.startsWith('(') ? score < toNumber(max) : score <= toNumber(max))
}

function lexFilter(min: string, max: string): (entry: Entry) => boolean {
  /** Below 0, 0 or above 0, as the member is before the bound, is it, or behind it. */
  const order = (member: string, bound: string) =>
    bound === '-' ? 1 : bound === '+' ? -1 : compare(member, bound.slice(1))
  return ([member]) =>
    (min.startsWith('(') ? order(member, min) > 0 : order(member, min) >= 0) &&
    (max.startsWith('(') ? order(member, max) < 0 : order(member, max) <= 0)
}
