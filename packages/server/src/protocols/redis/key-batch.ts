import { forEachLimited } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { optionToRaise } from '../../base/common/memory-plan'
import { ReplyError } from './protocol/reply'
import { replyErrorOf, unrepeatable } from './protocol/reply-errors'
import type { RespSession } from './resp-session'

/** In an answer, each value needs at most this many bytes besides its own. */
const REPLY_OVERHEAD_BYTES = 16

/**
 * Runs a function for each key of a command, many at the same time. It starts no more of them after
 * a failure, or when the client has disconnected. Long lists are spread over turns.
 *
 * @returns the results in the order of the items.
 * @throws the first error, once all that were started have ended. An error of a write that may have
 *   been applied takes precedence.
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

/** Returns the error of a write that may have been applied, or else the first one. */
export function gravestOf(errors: readonly Error[]): Error {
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
 * Limits the size of an answer with many parts. It counts them against what the connection may
 * leave unread, and against the memory that the node has for unread answers.
 */
export class ReplySizeLimit {
  private left: number
  private bytes = 0

  constructor(private readonly session: RespSession) {
    this.left = session.gateway.node.settings.outputBytesMax - session.outputBytes
  }

  /** @throws CassioError CASSIO_OVERLOADED if the answer would become too large. */
  take(bytes: number): void {
    if (this.fits(bytes)) return
    throw new CassioError('CASSIO_OVERLOADED', this.cause())
  }

  /** Like `take`. @returns false instead of throwing. */
  fits(bytes: number): boolean {
    const all = bytes + REPLY_OVERHEAD_BYTES
    this.left -= all
    this.bytes += all
    return this.left > 0 && this.session.writer.answers.gather(all)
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
