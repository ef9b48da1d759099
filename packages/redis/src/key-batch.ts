import { forEachLimited, sleep } from '@cassiopeia/env'
import { optionToRaise } from '@cassiopeia/kv'
import { CassioError } from '@cassiopeia/protocol'
import { ReplyError } from './protocol/reply'
import { replyErrorOf, unrepeatable } from './protocol/reply-errors'
import type { RespSession } from './resp-session'

/** An upper bound on the bytes that RESP's framing adds to each value of an answer. */
const REPLY_OVERHEAD_BYTES = 16
/** A read that lacks the memory for its answer looks for some at this interval. */
const MEMORY_POLL_MS = 20

/**
 * Calls `run` for each item of a command, up to `parallelKeysMax` at a time. No further call starts
 * after a failure or after the client has disconnected. Long lists yield to the event loop.
 *
 * @returns the results in the order of the items.
 * @throws the first error, once all started calls have ended. An error of a write that may have
 * been applied takes precedence.
 */
export async function forEach<Item, Result>(
  session: RespSession,
  items: readonly Item[],
  run: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results = new Array<Result>(items.length)
  const { parallelKeysMax, slices } = session.gateway
  const job = slices.newJob()
  let started = 0
  let pause: Promise<void> | undefined
  const errors = await forEachLimited(
    items.values(),
    Math.min(parallelKeysMax, items.length),
    async (item, index) => {
      started += 1
      results[index] = await run(item)
      if (started === items.length || !slices.mustWait(job)) return
      pause ??= slices.wait(job).then(() => {
        pause = undefined
      })
      await pause
    },
    () => session.closed,
  )
  if (errors.length > 0) throw gravestOf(errors as Error[])
  if (session.closed) throw new CassioError('CASSIO_CLOSED', 'the client has disconnected')
  return results
}

/** Returns the first error of a write that may have been applied, or else the first error. */
function gravestOf(errors: readonly Error[]): Error {
  return errors.find((error) => (error as CassioError).applied === 'unknown') ?? errors[0]!
}

/**
 * The error for a command that was done for some of its keys only.
 * @param what What has happened to these keys, such as 'set'.
 */
export function partlyDone(error: Error, done: number, all: number, what: string): ReplyError {
  const reply = replyErrorOf(error)
  const { message, code } = done > 0 ? unrepeatable(reply) : reply
  return new ReplyError(`${message}; ${done} of ${all} keys are ${what}`, code)
}

/**
 * Limits the size of an answer with many values. Each value counts against the connection's limit
 * for unread output, and against the node's budget for unread answers.
 */
export class ReplySizeLimit {
  private left: number
  private bytes = 0
  /** How many of `bytes` the node's budget has accepted. */
  private gatheredBytes = 0
  /** Whether a value was refused because of the unread answers of other clients. */
  private wasCrowdedOut = false

  /**
   * Runs a read with a limit. If the unread answers of other clients leave no memory, the values are
   * dropped, and the read runs again once there is some, as a GET does. It waits long enough for a
   * client that reads nothing to be disconnected, but at most `respTimeoutMs`.
   */
  static async around<Result>(
    session: RespSession,
    read: (size: ReplySizeLimit) => Promise<Result>,
  ): Promise<Result> {
    const { gateway } = session
    const { deadlineMs } = gateway
    for (;;) {
      const size = new ReplySizeLimit(session)
      try {
        return await read(size)
      } catch (error) {
        if (!size.wasCrowdedOut) throw error
        const { answers } = session.writer
        answers.discard(size.gatheredBytes)
        do {
          gateway.outputBudget.noteShortage()
          await sleep(gateway.timers, MEMORY_POLL_MS)
          if (session.closed || gateway.time.refresh() >= deadlineMs) throw error
        } while (answers.isCrowdedOut(size.bytes))
      }
    }
  }

  constructor(private readonly session: RespSession) {
    this.left = session.gateway.node.settings.outputBytesMax - session.outputBytes
  }

  /** @throws CassioError CASSIO_OVERLOADED if the answer would become too large. */
  take(bytes: number): void {
    if (this.fits(bytes)) return
    throw new CassioError('CASSIO_OVERLOADED', this.cause())
  }

  /** Like `take`, but returns false instead of throwing. */
  fits(bytes: number): boolean {
    const all = bytes + REPLY_OVERHEAD_BYTES
    this.left -= all
    this.bytes += all
    if (this.left <= 0) return false
    const { answers } = this.session.writer
    const isGathered = answers.gather(all)
    if (isGathered) this.gatheredBytes += all
    else this.wasCrowdedOut = answers.isCrowdedOut(this.bytes - this.gatheredBytes)
    if (this.wasCrowdedOut) this.session.gateway.outputBudget.noteShortage()
    return isGathered
  }

  private cause(): string {
    const { answerBytesMax, memory } = this.session.gateway.node.settings
    const advice = 'the answer would be too large; ask for fewer keys'
    if (this.bytes > answerBytesMax / 2) {
      return `${advice}, or raise the node's ${optionToRaise(memory, 'answers', 'answerBytesMax')}`
    }
    return this.left <= 0 ? advice : 'too many answers are waiting for clients to read them'
  }
}
