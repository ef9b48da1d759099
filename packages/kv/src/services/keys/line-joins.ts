import { KeyMap, type SerialAnswer, type StampText } from '@cassiopeia/protocol'
import { REMEMBERED_MAX } from '../../replication/paxos/operations/advance'

/** The result of a join that has changed nothing, and is tried again in the next wave. */
export const NEXT_WAVE: SerialAnswer = Object.freeze({ applied: false })

/** A wave fits into one Paxos round, and leaves a quarter of it to heartbeats and leaves. */
const WAVE_MAX = (REMEMBERED_MAX * 3) / 4
/** How long a join outlives its call while the queue moves: enough for the retry to arrive. */
const RETRY_MS = 2_000

/** What the operation of a join knows of its wave. */
export interface Turn {
  /** How many joins of the wave come after this one. */
  readonly behind: number
  /** Whether the join before this one is in the line. If not, this one must not overtake it. */
  isDue(): boolean
  /** Reports whether this join is in the line, if the present round succeeds. */
  setPlaced(isPlaced: boolean): void
}

type RunJoin = (turn: Turn, deadlineMs: number) => Promise<SerialAnswer>

interface Join {
  deadlineMs: number
  readonly run: RunJoin
  readonly callers: { resolve(answer: SerialAnswer): void; reject(error: unknown): void }[]
}

/**
 * Keeps the joins of each lock's line in the order of their arrival. They run in *waves*: the first
 * joins of the queue run together, and the next wave begins when they have ended.
 *
 * In a crowd, or across a long link, a join may wait here for longer than one attempt of its call.
 * The retry then takes over the join's position. The calls that a node admits bound the queues.
 */
export class LineJoins {
  /** By key, and then by the token of the call. A `Map` keeps the order of insertion. */
  private readonly queues = new KeyMap<Map<StampText, Join>>()

  /** @throws the errors of `run`. */
  add(name: string, token: StampText, deadlineMs: number, run: RunJoin): Promise<SerialAnswer> {
    const queue = this.queues.get(name) ?? new Map<StampText, Join>()
    const isIdle = queue.size === 0
    const join = queue.get(token) ?? { deadlineMs, run, callers: [] }
    join.deadlineMs = Math.max(join.deadlineMs, deadlineMs)
    this.queues.set(name, queue.set(token, join))
    if (isIdle) void this.work(name, queue)
    return new Promise((resolve, reject) => join.callers.push({ resolve, reject }))
  }

  private async work(name: string, queue: Map<StampText, Join>): Promise<void> {
    // Joins that arrive in the same turn of the event loop share a wave.
    await Promise.resolve()
    for (let graceMs = 0; queue.size > 0; ) {
      const wave = [...queue].slice(0, WAVE_MAX)
      const placed: boolean[] = []
      const outcomes = await Promise.allSettled(
        wave.map(([, { run, deadlineMs }], i) => {
          const turn: Turn = {
            behind: wave.length - 1 - i,
            isDue: () => i === 0 || placed[i - 1] === true,
            setPlaced: (isPlaced) => {
              placed[i] = isPlaced
            },
          }
          return run(turn, deadlineMs + graceMs)
        }),
      )
      for (const [i, outcome] of outcomes.entries()) {
        if (outcome.status === 'fulfilled' && outcome.value === NEXT_WAVE) continue
        const [token, { callers }] = wave[i]!
        queue.delete(token)
        for (const caller of callers) {
          if (outcome.status === 'fulfilled') caller.resolve(outcome.value)
          else caller.reject(outcome.reason)
        }
      }
      // A node that gets no round through is cut off, and its callers have turned to other nodes.
      graceMs = outcomes.some(({ status }) => status === 'fulfilled') ? RETRY_MS : 0
    }
    this.queues.delete(name)
  }
}
