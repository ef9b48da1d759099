import {
  CassioError,
  momentOf,
  NEVER,
  type SerialAnswer,
  type SerialParams,
  type StampText,
} from '@cassiopeia/protocol'
import type { Task } from '../../replication/paxos/operations/advance'

/** A larger value would not fit into a recorded result. */
const KEPT_VALUE_BYTES_MAX = 128

interface Link {
  readonly key: Buffer
  /** The stamp of the call's latest run, unless that run or the call has failed. */
  stamp: StampText | undefined
  isDecided: boolean
}

/**
 * Keeps the order of atomic calls that a client sends without waiting for their answers, so that
 * they share Paxos rounds. Each call names its predecessor (`SerialParams.follows`), and runs only
 *
 * - after the predecessor in the same round, whose cell has both calls or neither, or
 * - on the value that the predecessor has written, or
 * - once the predecessor is decided.
 *
 * Otherwise the client sends the call again later. The key records even calls that change nothing,
 * because their retry must not run after their successor.
 *
 * One request for all calls would be cheaper, but its result would be too large to record, so a
 * lost answer would lose popped items.
 */
export class CallChains {
  /** The calls in progress, by token. */
  private readonly links = new Map<StampText, Link>()

  async run(
    { key, token, follows, isRepeat, isPlain, command }: SerialParams,
    operation: Task['run'],
    runInRound: (operation: Task['run']) => Promise<SerialAnswer>,
  ): Promise<SerialAnswer> {
    const before = this.links.get(follows!)
    const early: SerialAnswer = { applied: false, early: isRepeat ? 'unknown' : 'none' }
    if (follows !== '' && before === undefined && !isRepeat) return early
    const link: Link = { key, stamp: undefined, isDecided: false }
    const wholeAnswers = new Map<SerialAnswer, SerialAnswer>()
    this.links.set(token, link)
    try {
      const answer = await runInRound((keyState, stamp, elements) => {
        link.stamp = undefined
        if (follows !== '' && !hasRun(before, key, keyState.changed, stamp))
          return { result: early }
        const effect = operation(keyState, stamp, elements)
        link.stamp = stamp
        if (isPlain === true && (command.do === 'set' || command.do === 'del') && !command.when) {
          return { next: effect.next ?? null, result: { applied: true, stamp }, fence: NEVER }
        }
        let result = effect.result as SerialAnswer
        if ((result.found?.bytes.length ?? 0) > KEPT_VALUE_BYTES_MAX) {
          result = { applied: false, stamp: keyState.changed, isValueLost: true }
          wholeAnswers.set(result, effect.result as SerialAnswer)
        }
        return { ...effect, result, isKept: true }
      })
      link.isDecided = answer !== early && answer.outcome === undefined
      return wholeAnswers.get(answer) ?? answer
    } finally {
      link.stamp = undefined
      this.links.delete(token)
    }
  }
}

function hasRun(link: Link | undefined, key: Buffer, changed: StampText, now: StampText): boolean {
  if (link === undefined || !link.key.equals(key)) return false
  const { stamp, isDecided } = link
  return (
    isDecided || stamp === changed || (stamp !== undefined && momentOf(stamp) === momentOf(now))
  )
}

/**
 * Completes a recorded answer that lacks its value, from a new read of the key.
 * @throws CassioError CASSIO_FAILED if the key has changed since.
 */
export function withLostValue(recorded: SerialAnswer, current: SerialAnswer): SerialAnswer {
  if (current.found && current.stamp === recorded.stamp) return { ...current, applied: false }
  const message = 'the condition was false, but the answer was lost, and the key has changed since'
  throw new CassioError('CASSIO_FAILED', message)
}
