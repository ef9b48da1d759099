import type { Timer, Timers } from '@cassiopeia/env'
import {
  type ChangesAnswer,
  type ChangesParams,
  heldAtLeastMs,
  invariant,
  KeyMap,
  type PollAnswer,
  type PollParams,
  type PollQuestion,
} from '@cassiopeia/protocol'
import { filterName } from './filter'

/**
 * One long poll that carries the questions of all feeds of this node to one member. A *feed*
 * follows the changes of a *filter* (the watched keys), which each member records in a journal.
 *
 * A *question* is a filter and a cursor in the filter's journal. It is sent once, and *stands* at
 * the member (`PollServer`) until the journal has changes after the cursor. So an idle poll carries
 * nothing. The member *returns* a question that it cannot answer now, such as when the answer is
 * full. The polls of one `SharedPoll` form a *session*.
 *
 *   unsent ──poll──▶ standing ──changes──▶ answered
 *     ▲                 │ └─────no feed asks any more──▶ withdrawn
 *     └────returned─────┘
 *
 * 1. Each answer proves that the standing questions which it omits had no changes at that time. A
 *    feed whose wait is over then gets an empty answer, and its next request needs no message.
 * 2. A new question, or a shorter wait, needs a new poll. The new poll ends the one that is waiting
 *    at the member.
 * 3. Answers are handled in the order of their polls, because (1) depends on all earlier answers.
 * 4. Any failure ends the session and fails all questions. The feeds have their cursors, and ask
 *    again in a new session. So neither side has to repair its state.
 *
 * A feed that is busy does not ask, and the poll goes on without it.
 */

/** A member's answer to one feed. */
export interface FeedAnswer extends ChangesAnswer {
  /** Use this as the time of the request: the member may have answered before the feed asked. */
  readonly askedMs?: number
}

export interface SharedPollPorts {
  readonly timers: Timers
  nowMs(): number
  send(poll: PollParams): Promise<PollAnswer>
  /** The session has ended. Later questions need a new `SharedPoll`. */
  onEnded(): void
}

interface Question {
  readonly key: string
  sent: PollQuestion
  /** The number of the poll that has carried the question. Infinity while it is unsent. */
  pollNumber: number
  readonly askers: Set<Asker>
}

/** A feed that waits for the answer to a question. */
interface Asker {
  readonly question: Question
  readonly askedMs: number
  readonly waitMs: number
  resolve(answer: FeedAnswer): void
  reject(error: unknown): void
}

/** The member waits only on the latest poll. The answers to earlier polls are on their way. */
const POLLS_IN_FLIGHT_MAX = 4
/** A poll carries questions up to about this size. The others follow in the next poll. */
const QUESTIONS_BYTES_MAX = 1024 * 1024
/** A question takes about this much besides its filter. */
const QUESTION_BYTES = 64
/**
 * Feeds with the same `waitMs` get their empty answers together, once the first feed has waited for
 * this share of `waitMs`. So they also ask again together, no matter when each began.
 */
const EARLY_SHARE = 0.75
/** After an answer, the next poll waits this long for the answered feeds to ask again. */
const ASK_AGAIN_MS = 1
const UNSENT = Number.POSITIVE_INFINITY
const NO_BYTES = Buffer.alloc(0)

export class SharedPoll {
  private readonly byKey = new KeyMap<Question>()
  private readonly byId = new Map<number, Question>()
  private readonly unsent = new Set<Question>()
  /** Standing questions without an asker. The next poll withdraws them. */
  private readonly unasked = new Set<Question>()
  /** The askers by their `waitMs`, of which there are few. Each set has its oldest asker first. */
  private readonly askers = new Map<number, Set<Asker>>()
  private nextId = 0
  private nextNumber = 0
  private inFlight = 0
  /** Resolves when the answers to all polls so far have been handled. */
  private handled: Promise<void> = Promise.resolve()
  /** The member answers the latest poll at about this time. */
  private heldUntilMs = 0
  /** Whether an asker cannot wait until `heldUntilMs`. */
  private isUrgent = false
  /** How many feeds were just answered, and should ask again before `returnTimer` fires. */
  private returning = 0
  private returnTimer: Timer | undefined
  private isScheduled = false
  private isEnded = false

  constructor(
    private readonly names: Pick<PollParams, 'follower' | 'session'>,
    private readonly ports: SharedPollPorts,
  ) {}

  /** Like `ChangeJournal.answer`, but an empty answer may come before `waitMs` has passed. */
  ask(params: ChangesParams): Promise<FeedAnswer> {
    invariant(!this.isEnded, 'a session that has ended gets no questions')
    return new Promise((resolve, reject) => {
      const { waitMs } = params
      const question = this.questionFor(params)
      const asker = { question, askedMs: this.ports.nowMs(), waitMs, resolve, reject }
      question.askers.add(asker)
      this.unasked.delete(question)
      this.askers.set(waitMs, (this.askers.get(waitMs) ?? new Set()).add(asker))
      this.isUrgent ||= waitMs === 0 || asker.askedMs + waitMs < this.heldUntilMs
      if (this.returning === 1) this.flush()
      else if (this.returning > 1) this.returning -= 1
      else this.schedule()
    })
  }

  private questionFor({ filter, from, name }: ChangesParams): Question {
    const key = `${from?.journal} ${from?.number} ${filterName(filter)}`
    const known = this.byKey.get(key)
    if (known !== undefined) return known
    const id = this.nextId
    let sent: PollQuestion = from === undefined ? { id, filter } : { id, filter, from }
    if (name !== undefined) sent = { ...sent, name }
    this.nextId += 1
    const question = { key, sent, pollNumber: UNSENT, askers: new Set<Asker>() }
    this.byKey.set(key, question)
    this.byId.set(id, question)
    this.unsent.add(question)
    return question
  }

  /** All feeds that ask in this turn share the next poll. */
  private schedule(): void {
    if (this.isScheduled) return
    this.isScheduled = true
    this.ports.timers.soon(() => {
      this.isScheduled = false
      this.flush()
    })
  }

  /** Sends a poll if one is needed. */
  private readonly flush = (): void => {
    this.returning = 0
    this.returnTimer?.cancel()
    this.returnTimer = undefined
    if (this.isEnded || this.inFlight >= POLLS_IN_FLIGHT_MAX) return
    // An earlier poll may have served the feed that was urgent.
    if (this.askers.size === 0) this.isUrgent = false
    if (this.inFlight === 0 && this.askers.size === 0) this.end(undefined)
    else if (this.inFlight === 0 || this.isUrgent || this.unsent.size > 0) this.poll()
  }

  private poll(): void {
    const number = this.nextNumber
    const questions = this.takeUnsent(number)
    const withdrawn = [...this.unasked].map(({ sent }) => sent.id)
    for (const question of this.unasked) this.forget(question)
    const sentMs = this.ports.nowMs()
    const waitMs = this.unsent.size > 0 ? 0 : Math.max(0, Math.ceil(this.dueMs() - sentMs))
    this.nextNumber += 1
    this.inFlight += 1
    this.heldUntilMs = sentMs + waitMs
    this.isUrgent = false
    const { follower, session } = this.names
    let answer = this.ports.send({ follower, session, number, questions, withdrawn, waitMs })
    if (this.inFlight > 1) answer = Promise.all([answer, this.handled]).then(([given]) => given)
    this.handled = answer.then(
      (given) => this.onAnswer(number, sentMs, given),
      (error) => this.end(error),
    )
  }

  private takeUnsent(pollNumber: number): PollQuestion[] {
    const questions: PollQuestion[] = []
    let bytes = 0
    for (const question of this.unsent) {
      if (bytes >= QUESTIONS_BYTES_MAX) break
      bytes += question.key.length + QUESTION_BYTES
      question.pollNumber = pollNumber
      this.unsent.delete(question)
      questions.push(question.sent)
    }
    return questions
  }

  /** The time at which the first asker's wait is over. */
  private dueMs(): number {
    invariant(this.askers.size > 0, 'a poll is sent only while a feed asks')
    let dueMs = Number.POSITIVE_INFINITY
    for (const [waitMs, [first]] of this.askers) dueMs = Math.min(dueMs, first!.askedMs + waitMs)
    return dueMs
  }

  private onAnswer(pollNumber: number, sentMs: number, answer: PollAnswer): void {
    if (this.isEnded) return
    this.inFlight -= 1
    const { wallMs, epoch, rowsEpoch } = answer
    const madeMs = Math.min(this.ports.nowMs(), sentMs + heldAtLeastMs(answer.waitedMs))
    const answerAsker = (
      asker: Asker,
      { next, isCutOff, cells, marks, rounds }: ChangesAnswer,
    ): void => {
      const askedMs = Math.min(asker.askedMs, madeMs)
      this.remove(asker)
      this.returning += 1
      const waitedMs = madeMs - askedMs
      const times = { askedMs, waitedMs, wallMs }
      asker.resolve({ next, isCutOff, cells, marks, rounds, ...times, epoch, rowsEpoch })
    }
    for (const changes of answer.answers) {
      const question = this.byId.get(changes.id)
      if (question === undefined) continue
      for (const asker of question.askers) answerAsker(asker, changes)
      this.forget(question)
    }
    for (const id of answer.returned) this.onReturned(id)
    for (const [waitMs, askers] of this.askers) {
      const [first] = askers
      if (madeMs < first!.askedMs + waitMs * EARLY_SHARE) continue
      for (const asker of askers) {
        if (asker.askedMs > madeMs) break
        const { pollNumber: sentIn, sent } = asker.question
        if (sentIn > pollNumber || sent.from === undefined) continue
        answerAsker(asker, { next: sent.from, cells: NO_BYTES, marks: NO_BYTES })
      }
    }
    if (this.returning === 0) this.flush()
    else this.returnTimer ??= this.ports.timers.after(ASK_AGAIN_MS, this.flush)
  }

  private onReturned(id: number): void {
    const question = this.byId.get(id)
    if (question === undefined) return
    if (question.askers.size === 0) {
      this.forget(question)
      return
    }
    // A name for a new journal is proposed only once: see `ChangesParams.name`.
    const { name: _, ...unnamed } = question.sent
    question.sent = unnamed
    question.pollNumber = UNSENT
    this.unsent.add(question)
  }

  private remove(asker: Asker): void {
    const { question, waitMs } = asker
    const alike = this.askers.get(waitMs)!
    alike.delete(asker)
    if (alike.size === 0) this.askers.delete(waitMs)
    question.askers.delete(asker)
    if (question.askers.size === 0) this.unasked.add(question)
  }

  private forget(question: Question): void {
    invariant(question.askers.size === 0, 'a question is kept while a feed waits for it')
    this.byKey.delete(question.key)
    this.byId.delete(question.sent.id)
    this.unasked.delete(question)
  }

  private end(error: unknown): void {
    if (this.isEnded) return
    this.isEnded = true
    this.ports.onEnded()
    for (const askers of this.askers.values()) for (const asker of askers) asker.reject(error)
  }
}
