import type { Timer, Timers } from '@cassiopeia/env'
import {
  CassioError,
  type ChangesCursor,
  type PollAnswer,
  type PollParams,
  type PollQuestion,
} from '@cassiopeia/protocol'
import { type ChangeJournal, WAIT_MS_MAX } from './change-journal'
import { parsePeerFilter } from './filter'
import type { Recorder } from './recorder'

export interface PollServerPorts {
  readonly timers: Timers
  nowMs(): number
  wallMs(): number
  epochs(): Pick<PollAnswer, 'epoch' | 'rowsEpoch'>
}

/** A *question* that is still unanswered: a request for the changes of a journal after `from`. */
interface Standing {
  readonly recorder: Recorder
  readonly from: ChangesCursor | undefined
  /** Stops waiting for the recorder's next change. */
  readonly cancel: (() => void) | undefined
}

/** The polls of one *follower*: a node that watches keys by polling this node's journals. */
interface Session {
  readonly name: string
  /** The number that its next poll must have. */
  number: number
  askedMs: number
  readonly questions: Map<number, Standing>
  /** The ids of the questions that can be answered, in the order in which they became ready. */
  readonly ready: Set<number>
  /** Answers the long poll that is waiting here. Undefined if no poll is waiting. */
  release: (() => void) | undefined
}

/** A session ends if its follower has not polled for this long. No poll waits this long. */
const SESSION_MS = 15_000
/** Twice the need: a follower has at most 4,096 feeds, each with at most two questions here. */
const QUESTIONS_MAX = 16_384
/** Once an answer has this size, the remaining questions are returned, to be asked again. */
export const POLL_BYTES_MAX = 2 * 1024 * 1024

/**
 * Serves the call 'poll', whose protocol `shared-poll.ts` describes. A question names a *filter*
 * (the watched keys) and a cursor in the filter's journal. The server keeps each follower's
 * questions, and answers those whose journals have changes. The work for a poll depends only on the
 * questions that it adds or answers, not on those that keep waiting.
 */
export class PollServer {
  /** By the follower's id. A node has one session at a time. */
  private readonly sessions = new Map<string, Session>()
  private timer: Timer | undefined

  constructor(
    private readonly journal: ChangeJournal,
    private readonly bytesMax: number,
    private readonly ports: PollServerPorts,
  ) {}

  /** @throws CassioError, after which the follower begins a new session. */
  async answer(params: PollParams): Promise<PollAnswer> {
    this.journal.checkOpen()
    const session = this.sessionFor(params)
    session.release?.()
    const askedMs = this.ports.nowMs()
    session.askedMs = askedMs
    for (const id of params.withdrawn) this.remove(session, id)
    for (const question of params.questions) this.add(session, question)
    // An error above skips this, so that later polls of this session are refused too.
    session.number += 1
    if (session.ready.size > 0 || params.waitMs <= 0) return this.collect(session, askedMs)
    return new Promise((resolve) => {
      const release = (): void => {
        timer.cancel()
        session.release = undefined
        resolve(this.collect(session, askedMs))
      }
      const timer = this.ports.timers.after(Math.min(params.waitMs, WAIT_MS_MAX), release)
      session.release = release
    })
  }

  close(): void {
    this.timer?.cancel()
    for (const follower of this.sessions.keys()) this.end(follower)
  }

  private sessionFor({ follower, session: name, number }: PollParams): Session {
    const known = this.sessions.get(follower)
    if (known?.name === name && known.number === number) return known
    if (number > 0) throw new CassioError('CASSIO_UNAVAILABLE', 'an earlier poll is unknown here')
    this.end(follower)
    const session: Session = {
      name,
      number,
      askedMs: 0,
      questions: new Map(),
      ready: new Set(),
      release: undefined,
    }
    this.sessions.set(follower, session)
    this.arm()
    return session
  }

  private add(session: Session, { id, filter, from, name }: PollQuestion): void {
    if (session.questions.size >= QUESTIONS_MAX) {
      throw new CassioError('CASSIO_OVERLOADED', `a node may follow ${QUESTIONS_MAX} journals here`)
    }
    this.remove(session, id)
    const recorder = this.journal.recorderFor(parsePeerFilter(filter), name)
    const isWaiting = from !== undefined && recorder.endsAt(from)
    const cancel = isWaiting ? recorder.onNextChange(() => this.onChange(session, id)) : undefined
    session.questions.set(id, { recorder, from, cancel })
    if (!isWaiting) session.ready.add(id)
  }

  private remove({ questions, ready }: Session, id: number): void {
    const standing = questions.get(id)
    if (standing === undefined) return
    standing.cancel?.()
    standing.recorder.askedMs = this.ports.nowMs()
    questions.delete(id)
    ready.delete(id)
  }

  /** Marks a question as ready. The held poll is answered at the end of this event-loop turn. */
  private onChange(session: Session, id: number): void {
    if (session.ready.add(id).size > 1 || session.release === undefined) return
    this.ports.timers.soon(() => {
      if (session.ready.size > 0) session.release?.()
    })
  }

  /** Builds an answer. It must list every ready question: omitted ones count as unchanged. */
  private collect(session: Session, askedMs: number): PollAnswer {
    const answers: PollAnswer['answers'][number][] = []
    const returned: number[] = []
    let bytes = 0
    for (const id of session.ready) {
      const { recorder, from } = session.questions.get(id)!
      this.remove(session, id)
      // A closed recorder misses changes. The follower asks again, and learns of the loss then.
      if (recorder.isClosed || bytes >= this.bytesMax) returned.push(id)
      else {
        const changes = recorder.answer(from)
        bytes += changes.cells.length
        answers.push(Object.assign(changes, { id }))
      }
    }
    const { ports } = this
    const waitedMs = Math.floor(ports.nowMs() - askedMs)
    return { answers, returned, waitedMs, wallMs: ports.wallMs(), ...ports.epochs() }
  }

  private end(follower: string): void {
    const session = this.sessions.get(follower)
    if (session === undefined) return
    session.release?.()
    for (const id of session.questions.keys()) this.remove(session, id)
    this.sessions.delete(follower)
  }

  /** Sets the timer that ends silent sessions and keeps the other sessions' journals alive. */
  private arm(): void {
    this.timer ??= this.ports.timers.after(SESSION_MS / 3, () => {
      this.timer = undefined
      const nowMs = this.ports.nowMs()
      for (const [follower, { askedMs, questions }] of this.sessions) {
        if (askedMs < nowMs - SESSION_MS) this.end(follower)
        else for (const { recorder } of questions.values()) recorder.askedMs = nowMs
      }
      if (this.sessions.size > 0) this.arm()
    })
  }
}
