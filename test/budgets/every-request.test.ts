import { randomBytes } from 'node:crypto'
import { ConsistencyLevel, MessageType, Request } from '@cassiopeia/protocol'
import { ROUTE_NEEDS } from '../../packages/kv/src/cluster/access/needs/http'
import { cellOf } from '../../packages/kv/test/node/wire-client'
import { COMMANDS } from '../../packages/redis/src/commands'
import { ON_KEYS } from '../../packages/redis/test/permissions/examples'
import { callNeeds } from '../call-needs'
import { byTier } from '../tiers'
import { Http2Caller, NativeCaller, RedisCaller, type Words } from './callers'
import { KIB, MeasuredNode, MIB, times, unique } from './measured-node'

/**
 * Sends every Redis command, HTTP route and native call, as the node's own tables list them, many
 * times with large arguments that never repeat. The connection stays open while memory is measured.
 *
 * Caches and budgets fill up, so memory may grow at first. A request that makes it grow is repeated
 * until it stops, and fails if that takes more than one client's share of a budget.
 */

const REPEATS = 8
/** Nearly the longest key. */
const LARGE = 60 * KIB
/** So that an argument is parsed, and is not only refused for its size. */
const MEDIUM = 900
const MANY = 500
/** A round that keeps one of its large arguments in each request grows by more than this. */
const GROWTH_MIB_MIN = (REPEATS * LARGE) / MIB / 1.5
/** One client's share of the small budgets, and some caches. */
const KEPT_MIB_MAX = 32 + 16
/** Ten times what the longest turn takes on a quiet machine, and less than quadratic work takes. */
const TURN_MS_MAX = 1_500
/** Memory is measured after this many kinds of requests, and for each only if it has grown. */
const KINDS_TOGETHER = 8
/** The gate sends one of this many groups of kinds, and the search sends all. */
const STRIDE = byTier(24, 1)

/** Sends a round of requests of one kind. Larger rounds bring a limit within reach sooner. */
type Round = (repeats: number) => Promise<unknown>
type Kind = readonly [name: string, connect: () => Promise<Round>]

let node: MeasuredNode

beforeAll(async () => {
  node = await MeasuredNode.start({ memoryBytesMax: 128 * MIB })
  // Fills the caches of atomic operations, whose growth would make each write a suspect.
  const caller = await RedisCaller.dial(node)
  await caller.ask(...times(20, () => ['SETNX', unique(8), unique(MIB)]))
  await caller.ask(...times(20, () => ['MSETNX', unique(8), unique(MIB)]))
})
afterAll(() => node.close())

/** @returns a line for each kind of request that exceeds a bound. */
async function faultsOf(kinds: readonly Kind[]): Promise<string[]> {
  const faults: string[] = []
  for (let at = 0; at < kinds.length; at += KINDS_TOGETHER * STRIDE) {
    const some = kinds.slice(at, at + KINDS_TOGETHER)
    // The first time, memory may grow because code is loaded or a memtable is replaced.
    if (!(await isSuspect(some)) || !(await isSuspect(some))) continue
    for (const kind of some) faults.push(...(await faultsOfOne(kind)))
  }
  return faults
}

async function isSuspect(kinds: readonly Kind[]): Promise<boolean> {
  const cost = await node.meter()
  for (const [, connect] of kinds) await (await connect())(REPEATS)
  const { mib, turnMs } = await cost()
  await node.disconnectAll()
  return mib >= GROWTH_MIB_MIN || turnMs >= TURN_MS_MAX
}

async function faultsOfOne([name, connect]: Kind): Promise<string[]> {
  const cost = await node.meter()
  const round = await connect()
  let [last, grownMib] = [{ mib: 0, turnMs: 0 }, 0]
  let factor = 1 / 2
  do {
    factor = Math.min(2 * factor, 32)
    await round(factor * REPEATS)
    const next = await cost()
    grownMib = next.mib - last.mib
    last = next
  } while (grownMib >= factor * GROWTH_MIB_MIN && last.mib <= KEPT_MIB_MAX)
  await node.disconnectAll()
  const isBounded = last.mib <= KEPT_MIB_MAX && last.turnMs < TURN_MS_MAX
  return isBounded ? [] : [`${name}: keeps ${Math.round(last.mib)} MiB, turn of ${last.turnMs} ms`]
}

/** Valid requests, besides `ON_KEYS`, for commands that would refuse arbitrary arguments. */
const OTHER_EXAMPLES: readonly (readonly string[])[] = [
  ['eval', 'return{err=ARGV[1]}', '0', 'v'],
  ['eval', 'error(ARGV[1])', '0', 'v'],
  ['eval', '--$s', '0'],
  ['script', 'load', '--$s'],
  ['scan', '0', 'TYPE', 'v'],
  ['hello', '3', 'SETNAME', 'v'],
  ['client', 'setinfo', 'lib-name', 'v'],
  ['config', 'set', 'hz', 'v'],
]

/**
 * Long keys make the store slow, so only these commands write them. Each takes one of the paths
 * that all writes share: plain, atomic, and as a transaction.
 */
const WRITE_LONG_KEYS = ['set', 'incr', 'msetnx']

/** Gives an example's keys, fields and values a length. */
function enlarged(example: readonly string[], length: number, keyLength = length): Words {
  return example.map((word, at) => {
    if (at > 0 && /^[vwfgcd]$/.test(word)) return unique(length)
    // The shortest timeout, because blocking commands find nothing.
    return word === '0.01' ? '0.001' : word.replace(/\$\w+/, () => unique(keyLength))
  })
}

/** A command or subcommand, with its examples and with arbitrary arguments. */
function commandKind(head: readonly string[], arity: number): Kind {
  const count = Math.max(Math.abs(arity) - head.length, arity < 0 ? 1 : 0)
  const own = [...ON_KEYS, ...OTHER_EXAMPLES].filter((each) => head.every((w, i) => each[i] === w))
  const shapes = own.length > 0 ? own : [[...head, ...times(count, () => 'v')]]
  const { flags } = COMMANDS.get(head[0]!)!.spec
  const isWrite = flags.includes('write') && !flags.includes('blocking')
  const keyLength = isWrite && !WRITE_LONG_KEYS.includes(head[0]!) ? MEDIUM : LARGE
  const connect = async (): Promise<Round> => {
    const caller = await RedisCaller.dial(node)
    return (repeats) => {
      const large = shapes.flatMap((shape) =>
        times(repeats, () => enlarged(shape, LARGE, keyLength)),
      )
      const medium = shapes.flatMap((shape) => times(repeats, () => enlarged(shape, MEDIUM)))
      const many = arity < 0 ? [[...enlarged(shapes[0]!, 8), ...times(MANY, () => unique(8))]] : []
      const all = [...large, ...medium, ...many]
      return head[0] === 'multi' ? caller.queue([head, ...queued(repeats)]) : caller.ask(...all)
    }
  }
  return [head.join(' '), connect]
}

function queued(repeats: number): Words[] {
  return times(repeats, () => ['SET', unique(LARGE), unique(LARGE)])
}

test('budgets: every Redis command: memory and turns are bounded', async () => {
  const kinds = [...COMMANDS.values()].flatMap(({ spec: { name, arity, subcommands } }) => {
    if (subcommands === undefined) return [commandKind([name], arity)]
    return Object.entries(subcommands).map(([word, each]) => commandKind([name, word], each.arity))
  })
  expect(kinds.length).toBeGreaterThan(200)
  expect(await faultsOf(kinds)).toEqual([])
})

/** Valid parameters and bodies, for routes that would refuse arbitrary ones. */
const ROUTE_EXAMPLES: Readonly<Record<string, () => readonly [query: string, body?: string]>> = {
  'GET /v1/keys': () => [`?prefix=${unique(6 * KIB)}`],
  'GET /v1/browse': () => [`?prefix=${unique(6 * KIB)}`],
  'GET /v1/usage': () => [`?prefix=${unique(6 * KIB)}`],
  'GET /v1/watch': () => [`?prefix=${unique(12 * KIB)}`],
  'POST /v1/batch': () => ['', JSON.stringify({ do: 'set', key: unique(LARGE), value: 1 })],
  'POST /v1/queries': () => ['', JSON.stringify(`SELECT 1 -- ${unique(LARGE)}`)],
  'POST /v1/session': () => ['', JSON.stringify({ user: unique(4 * KIB), password: 'p' })],
}

test('budgets: every HTTP route: memory and turns are bounded', async () => {
  const kinds = Object.keys(ROUTE_NEEDS).map((name): Kind => {
    const connect = async (): Promise<Round> => {
      const caller = await Http2Caller.dial(node)
      const ask = () => {
        const [query, body = unique(LARGE)] = ROUTE_EXAMPLES[name]?.() ?? ['']
        const line = name.replace(/\{.*\}/, () => unique(6 * KIB)) + query
        return caller.ask(line, body, { 'user-agent': unique(3 * KIB) })
      }
      return async (repeats) => {
        // The arguments of a URL are shorter than those of the other protocols.
        for (let i = 0; i < (repeats > REPEATS ? 4 : 2); i += 1)
          await Promise.all(times(repeats, ask))
      }
    }
    return [name, connect]
  })
  expect(kinds.length).toBeGreaterThan(50)
  expect(await faultsOf(kinds)).toEqual([])
})

/** Parameters that most calls accept: each takes the fields that it knows. */
function largeParams(): object {
  const [key, text] = [Buffer.from(unique(LARGE)), unique(LARGE)]
  const token = `${Date.now().toString(16).padStart(12, '0')}${randomBytes(10).toString('hex')}`
  return {
    ...{ key, prefix: key, filter: { key }, token, command: { do: 'get' } },
    ...{ reads: [], writes: [{ key, value: null }] },
    ...{ id: randomBytes(16).toString('hex'), feed: unique(60), answered: 0, waitMs: 0, mark: 1 },
    ...{ partition: 0, limit: 10, level: 'ONE', keysOnly: true, ttlMs: 60_000 },
    ...{ name: unique(500), user: text, sql: `SELECT '${text}'`, action: text, address: text },
  }
}

function keyRequest(id: number, rest: Buffer): Buffer {
  const body = Buffer.concat([Buffer.alloc(Request.rest), rest])
  body.writeUInt32BE(id, Request.id)
  body[Request.level] = ConsistencyLevel.ONE
  body.writeDoubleBE(Number.POSITIVE_INFINITY, Request.deadline)
  return body
}

test('budgets: every call of the native protocol: memory and turns are bounded', async () => {
  const kinds = Object.entries(await callNeeds()).map(([name, need]): Kind => {
    const connect = async (): Promise<Round> => {
      const caller = await NativeCaller.dial(node)
      const ask = () => {
        if (name !== 'get' && name !== 'put') return caller.call(name, largeParams())
        const rest = name === 'get' ? Buffer.from(unique(LARGE)) : cellOf(unique(LARGE), 'v')
        const type = name === 'get' ? MessageType.GET : MessageType.PUT
        return caller.request(type, (id) => keyRequest(id, rest))
      }
      // Calls between nodes are all refused by the same check.
      return (repeats) => Promise.all(times(need === 'peer' ? 1 : repeats, ask))
    }
    return [name, connect]
  })
  expect(kinds.length).toBeGreaterThan(50)
  expect(await faultsOf(kinds)).toEqual([])
})
