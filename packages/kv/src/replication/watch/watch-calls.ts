import {
  ChangeMark,
  type ChangesAnswer,
  type ChangesCursor,
  isCount,
  isListOf,
  type PollAnswer,
  type PollParams,
  type PollQuestion,
  ROUND_BYTES,
} from '@cassiopeia/protocol'
import { fieldsOf, PeerInterface } from '../../cluster/topology/peer-interface'

/** A member whose changes a feed follows. */
export interface WatchPeer {
  poll(call: PollParams): Promise<PollAnswer>
}

/** A call times out this long after `waitMs`, the time for which the member waits for changes. */
const GRACE_MS = 2_000

/** The call by which feeds follow the journals of members. */
export const WATCH_PEERS = new PeerInterface<WatchPeer>({
  poll: {
    method: 'poll',
    timeoutMs: ({ waitMs }) => waitMs + GRACE_MS,
    isCall: ({ follower, session, number, questions, withdrawn, waitMs }) =>
      typeof follower === 'string' &&
      typeof session === 'string' &&
      isCount(number) &&
      isCount(waitMs) &&
      isListOf(questions, isQuestion) &&
      isListOf(withdrawn, isCount),
    isAnswer: (answer) => {
      const { answers, returned } = fieldsOf<PollAnswer>(answer)
      return isListOf(answers, areChanges) && isListOf(returned, isCount)
    },
  },
})

/** Whether a value is a position in a journal, perhaps in one that does not exist. */
export function isChangesCursor(value: unknown): value is ChangesCursor {
  const { journal, number } = fieldsOf<ChangesCursor>(value)
  return typeof journal === 'string' && Number.isSafeInteger(number)
}

/** Validates one feed's part of a poll. Its filter is checked only when it is used. */
function isQuestion(value: unknown): boolean {
  const { id, from } = fieldsOf<PollQuestion>(value)
  return isCount(id) && (from === undefined || isChangesCursor(from))
}

function areChanges(answer: unknown): boolean {
  const { next, cells, marks, rounds } = fieldsOf<ChangesAnswer>(answer)
  if (!(cells instanceof Uint8Array && marks instanceof Uint8Array)) return false
  return next !== undefined && areRounds(rounds, marks)
}

function areRounds(rounds: unknown, marks: Uint8Array): boolean {
  const count = marks.filter((mark) => (mark & ChangeMark.atomic) !== 0).length
  if (rounds === undefined) return count === 0
  return rounds instanceof Uint8Array && rounds.length === count * ROUND_BYTES
}
