/**
 * Connections to different nodes send pipelines on the same few keys, and `judge.ts` judges the
 * answers. They work in waves, of which one begins just before each fault. A round has keys and a
 * mix of commands of its own, and is judged by itself, which keeps the search short.
 */
import { formatCall, isRead, ownErrorOf, requestsOf, resultOf } from '../multi-key/calls'
import { type Answer, CallError, type RedisClient } from '../protocols/redis-client'
import type { Scene, Workload } from '../protocols/scene'
import { CallSource, type DrawnCall, isTooLarge, MIXES } from './draw-calls'
import { keepsMajority } from './draw-plan'
import { judge, type Sent } from './judge'

interface Round {
  readonly name: string
  readonly source: CallSource
  readonly history: Sent[]
  readonly hasMissingDatabases: boolean
  /** The calls that have been drawn. */
  calls: number
  /** The writes that are in flight, or whose outcome is unknown. */
  openWrites: number
  /** Whether an answer has broken a rule by itself, so that the search would add nothing. */
  isBroken?: boolean
}

const ROUND_CALLS_MAX = 60
/** The search may try all orders of the writes whose outcome is unknown. */
const OPEN_WRITES_MAX = 12
const WAVE_EVERY_MS = 1_000
/** Each connection makes at least this many calls in a wave, unless they fail. */
const WAVE_CALLS = 16
/** A wave begins up to this long before a fault. */
const LEAD_MS_MAX = 80
/** Faults that follow each other within this time share a wave. */
const WAVE_GAP_MS_MIN = 300
/** The share of calls that are written a moment after the earlier ones of their pipeline. */
const STAGGERED_SHARE = 0.2
/** The share of rounds with too large values, and that of rounds with missing databases. */
const REFUSALS_SHARE = 0.15
/** In the latter, this share of the pipelines begins with calls in such a database. */
const MISSING_DATABASE_SHARE = 0.15
const MISSING_DATABASES = [1, 15, 64, 1_000]
/** Only runs with single crashes can show a lost element, so their rounds are mostly about jobs. */
const JOBS_WEIGHT = 10

export function redisOrder(scene: Scene): Workload {
  const { random, plan } = scene
  const rounds: Round[] = []
  const waves = drawWaves(scene)
  const hasMajority = keepsMajority(plan)
  const mixes = [
    ...Object.keys(MIXES),
    ...(hasMajority && !scene.isCalm ? Array<string>(JOBS_WEIGHT).fill('jobs') : []),
  ]
  /** Counts the beginnings and ends of calls, and is the history's clock. */
  let events = 0

  function drawPipeline(): [Round, DrawnCall[]] {
    const round = rounds.at(-1)
    if (round !== undefined && round.calls < ROUND_CALLS_MAX) {
      const calls = round.source.pipeline()
      const writes = calls.filter(isWrite).length
      if (round.openWrites + writes <= OPEN_WRITES_MAX) {
        round.calls += calls.length
        round.openWrites += writes
        return [round, calls]
      }
    }
    const mix = scene.pick(mixes)
    const source = new CallSource(
      random,
      MIXES[mix]!,
      `${rounds.length}:`,
      random.chance(REFUSALS_SHARE),
    )
    rounds.push({
      name: `round ${rounds.length} (${mix})`,
      source,
      history: [],
      hasMissingDatabases: random.chance(REFUSALS_SHARE),
      calls: 0,
      openWrites: 0,
    })
    return drawPipeline()
  }

  /**
   * Sends calls in one write, and records them.
   * @param database One that does not exist. It is selected for these calls, which must all fail.
   * @returns whether all calls were carried out, or had to be refused.
   */
  async function send(
    redis: RedisClient,
    worker: number,
    round: Round,
    calls: readonly DrawnCall[],
    database?: number,
  ): Promise<boolean> {
    const [first, invokeMs] = [events, scene.nowMs]
    events += calls.length
    const requests = calls.flatMap(requestsOf)
    const isMissing = database !== undefined
    const pending = redis.pipeline(
      isMissing ? [['SELECT', database], ...requests, ['SELECT', 0]] : requests,
    )
    const connection = `${worker}.${redis.connections}`
    const answers = (await pending).slice(Number(isMissing))
    const end = events++
    const wrong = (rule: string, message: string) => {
      round.isBroken = true
      scene.wrong(rule, `${round.name}: ${message}`)
    }
    let isServed = true
    for (const [i, call] of calls.entries()) {
      const answer = answers.splice(0, requestsOf(call).length).at(-1)!
      const sent = { ...call, connection, begin: first + i, end, ...outcomeOf(call, answer) }
      const what = `${connection} ${formatCall(sent)}`.replace(/x{20,}/, '…')
      const detail = sent.outcome === 'ok' ? '' : String(answer)
      const outcome = sent.outcome === 'ok' || sent.outcome === 'unknown' ? sent.outcome : 'fail'
      const times = { invokeMs, completeMs: scene.nowMs }
      scene.history.calls.push({ workload: scene.name, ...times, what, outcome, detail })
      if (isWrite(call) && outcome !== 'unknown') round.openWrites -= 1
      if (!isMissing) round.history.push(sent)
      else if (outcome === 'ok') wrong('missing-database', `after SELECT ${database}: ${what}`)
      if (outcome === 'ok' && Array.isArray(answer) && answer.some(isRefusal)) {
        wrong('partial-transaction', what)
      }
      if (!isRefusal(answer) || isMissing || isTooLarge(call)) continue
      isServed = false
      // A node that refused everything would agree with every model.
      if (scene.isCalm) scene.wrong('calm', `${what}: ${detail}`)
    }
    return isServed
  }

  function outcomeOf(
    call: DrawnCall,
    answer: Answer,
  ): Pick<Sent, 'outcome' | 'result' | 'mustKeepElements'> {
    if (!isRefusal(answer)) {
      // A blocking pop that has waited in vain may have stood behind other clients.
      if (answer === null && call.commands[0]![0] === 'BLPOP') return { outcome: 'failed' }
      return { outcome: 'ok', result: resultOf(call, answer) }
    }
    if ((answer as CallError).applied === 'none') return { outcome: 'failed' }
    // Only the node's own answers begin so. The others stand for a lost connection.
    return { outcome: 'unknown', mustKeepElements: hasMajority && answer.message.startsWith('ERR') }
  }

  /** @returns how many calls the pipeline had, or infinity if one has failed. */
  async function sendPipeline(redis: RedisClient, worker: number): Promise<number> {
    const [round, calls] = drawPipeline()
    const writes: Promise<boolean>[] = []
    for (let from = 0, to = 1; from < calls.length; to += 1) {
      if (to < calls.length && !random.chance(STAGGERED_SHARE)) continue
      const isMissing =
        round.hasMissingDatabases && from === 0 && random.chance(MISSING_DATABASE_SHARE)
      const database = isMissing ? scene.pick(MISSING_DATABASES) : undefined
      writes.push(send(redis, worker, round, calls.slice(from, to), database))
      from = to
      if (to < calls.length) await scene.sleep(random.between(0, 2))
    }
    return (await Promise.all(writes)).includes(false) ? Number.POSITIVE_INFINITY : calls.length
  }

  return {
    async work(worker) {
      const [redis, startMs] = [scene.redis(worker), scene.nowMs]
      for (const atMs of waves) {
        const waitMs = startMs + atMs - scene.nowMs
        if (waitMs < 0) continue
        await scene.sleep(waitMs)
        for (let calls = 0; calls < WAVE_CALLS && !scene.isOver; await scene.rest()) {
          calls += await sendPipeline(redis, worker)
        }
      }
      await scene.sleep(Math.max(0, startMs + plan.chaosMs - scene.nowMs))
    },
    async finish() {
      const redis = scene.redis(0)
      for (const round of rounds.filter(({ isBroken }) => !isBroken)) {
        const keys = [...new Set(round.history.flatMap((call) => call.keys))]
        const reads = keys.map((key) => round.source.readOf(key))
        await scene.persist(async () => {
          if (await send(redis, scene.workers, round, reads)) return
          redis.close()
          throw new CallError(`the keys of ${round.name} cannot be read`, 'none')
        })
        const finding = judge(round.history)
        if (finding !== undefined) scene.wrong(finding.rule, `${round.name}: ${finding.message}`)
      }
    },
  }
}

/** Returns the times of the waves, counted from the beginning of the faults. */
function drawWaves({ plan, random }: Scene): number[] {
  const waves: number[] = []
  const add = (atMs: number) => {
    if (waves.every((other) => Math.abs(other - atMs) >= WAVE_GAP_MS_MIN)) waves.push(atMs)
  }
  for (const { atMs } of plan.faults) add(Math.max(0, atMs - random.between(0, LEAD_MS_MAX)))
  for (let atMs = 0; atMs < plan.chaosMs; atMs += WAVE_EVERY_MS) add(atMs)
  return waves.sort((a, b) => a - b)
}

function isWrite({ commands }: DrawnCall): boolean {
  return !commands.every(isRead)
}

/** Whether this is an error that Redis would not give. */
function isRefusal(answer: Answer): answer is Error {
  return answer instanceof Error && ownErrorOf(answer) === undefined
}
