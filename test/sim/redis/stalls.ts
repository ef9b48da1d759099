import type { Answer } from '../../../packages/redis/test/reply-parser'
import { RespClient } from '../../../packages/redis/test/resp-client'
import { onCluster } from '../slow-nodes/world'
import { namesOf, picker, type Workload } from '../small-workload'
import { FORMS, type Request } from './forms'

const ROUNDS = 5
const TTL_MS = 1_000
/** Covers the differences between the clocks, and their rounding. */
const TOLERANCE_MS = 50

interface Timer {
  /** The command that starts the timer. `K` stands for a key of this round. */
  readonly start: string
  /** Returns for how long the timer has run. */
  age(ask: (line: string) => Promise<Answer>): Promise<number>
}

const item = (answer: Answer, ...path: number[]): Answer =>
  path.reduce((list, index) => (list as Answer[])?.[index] ?? 'absent', answer)
const ttlOf =
  (key: string): Timer['age'] =>
  async (ask) =>
    TTL_MS - Number(await ask(`PTTL ${key}`))
const idleOf =
  (id: number): Timer['age'] =>
  async (ask) =>
    Number(item(await ask(`XPENDING Ks g ${id} ${id} 1`), 0, 2))

const PREPARATION = [
  'SET Kv old',
  'XGROUP CREATE Ks g 0 MKSTREAM',
  'XGROUP CREATE Kt g 0 MKSTREAM',
  'XADD Ks 1 job a',
  'XADD Ks 2 job b',
  'XREADGROUP GROUP g ann COUNT 1 STREAMS Ks >',
]

const TIMERS: readonly Timer[] = [
  { start: `SET Kl me NX PX ${TTL_MS}`, age: ttlOf('Kl') },
  { start: `SET Kv me XX GET PX ${TTL_MS}`, age: ttlOf('Kv') },
  { start: `PEXPIRE Kv ${TTL_MS}`, age: ttlOf('Kv') },
  { start: `GETEX Kv PX ${TTL_MS}`, age: ttlOf('Kv') },
  { start: 'XREADGROUP GROUP g bob STREAMS Ks >', age: idleOf(2) },
  { start: 'XREADGROUP GROUP g bob STREAMS Ks Kt > >', age: idleOf(2) },
  { start: 'XREADGROUP GROUP g ann STREAMS Ks 0', age: idleOf(1) },
  { start: 'XCLAIM Ks g bob 0 1', age: idleOf(1) },
  { start: 'XAUTOCLAIM Ks g bob 0 0', age: idleOf(1) },
  {
    start: 'XGROUP CREATECONSUMER Kt g bob',
    age: async (ask) => Number(item(await ask('XINFO CONSUMERS Kt g'), 0, 5)),
  },
  {
    start: 'XADD Kt * job c',
    age: async (ask) => {
      const addedMs = Number.parseInt(`${item(await ask('XRANGE Kt - +'), 0, 0)}`, 10)
      const [seconds, micros] = (await ask('TIME')) as string[]
      return Number(seconds) * 1_000 + Number(micros) / 1_000 - addedMs
    },
  },
]

/**
 * A command that starts a timer is sent while it cannot be decided: its node lacks a quorum, or the
 * command waits behind BLPOP. The timer must not count that stall. As in Redis, it may count the
 * time between the decision and the answer's arrival.
 */
export const playStalls: Workload = (seed) => {
  const pick = picker(seed, 'stalls')
  return onCluster({ seed, nodes: 3 }, async (cluster) => {
    const { simulation } = cluster
    const [client, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster)]
    for (let round = 0; round < ROUNDS; round += 1) {
      const wordsOf = (line: string): Request => line.replace(/\bK/g, `${round}`).split(' ')
      const ask = (line: string) => other.ask(...wordsOf(line))
      const { start, age } = pick(TIMERS)
      const [form, stallMs] = [pick(namesOf(FORMS)), pick([700, 1_300, 3_000])]
      const cause = pick(['no quorum', 'no quorum', 'no quorum', 'BLPOP'])
      for (const line of PREPARATION) await ask(line)
      // A key that was just changed needs only the deciding round, whose duration may count.
      await simulation.sleep(3_000)
      const paused = cause === 'BLPOP' ? [] : [1, 2]
      for (const node of paused) cluster.pause(node)
      if (cause === 'BLPOP') void client.ask('BLPOP', 'none', stallMs / 1_000)
      const answered = FORMS[form](client, wordsOf(start))
      await simulation.sleep(stallMs)
      for (const node of paused) cluster.resume(node)
      const endedMs = simulation.nowMs
      const answer = await answered
      const scene = `${start} (${form}) after ${stallMs} ms of ${cause}`
      if (answer instanceof Error) return `needless-failure: ${scene}: ${answer.message}`
      const earlyMs = (await age(ask)) - (simulation.nowMs - endedMs)
      if (!(earlyMs <= TOLERANCE_MS)) return `early-timer: ${scene}: by ${earlyMs} ms`
    }
    return undefined
  })
}
