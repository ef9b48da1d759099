import { CassioError, type ErrorCode } from '@cassiopeia/protocol'
import { READ_ONLY_ERROR } from '../../../services/keys/guards'
import { NodeRefusal, ReplyError } from './reply'

/**
 * Redis clients decide by an error's first word what to do. Errors without a word here begin with
 * ERR. Redis sends TRYAGAIN and CLUSTERDOWN only before it has done anything, so clients repeat
 * such requests by themselves.
 */
const WORDS: Partial<Record<ErrorCode, string>> = Object.freeze({
  CASSIO_UNAUTHORIZED: 'NOAUTH',
  CASSIO_FORBIDDEN: 'NOPERM',
  CASSIO_OVERLOADED: 'TRYAGAIN',
  // Redis clients send no stamps, so this stamp is from the node's own clock, which will soon be
  // corrected by the other nodes.
  CASSIO_STAMP_AHEAD: 'TRYAGAIN',
  CASSIO_UNAVAILABLE: 'CLUSTERDOWN',
  // Redis refuses writes like this at its limit of memory, and allows deletes too.
  CASSIO_QUOTA: 'OOM',
})
/** Redis clients that know several nodes try another one when they get this text. */
const READ_ONLY = "READONLY You can't write against a read only replica."
const REPEATING = /^(?:TRYAGAIN|CLUSTERDOWN) (?=CASSIO_)/

/** Turns an error into one that Redis clients understand, with our error code in the text. */
export function replyErrorOf(error: Error): ReplyError {
  if (error instanceof ReplyError) return error
  const { code = 'CASSIO_INTERNAL', message, applied } = error as CassioError
  if (error === READ_ONLY_ERROR) return new ReplyError(READ_ONLY, code)
  if (applied === 'unknown') {
    return new ReplyError(`ERR ${code} ${message}; it may have been applied`, code)
  }
  return new ReplyError(`${WORDS[code] ?? 'ERR'} ${code} ${message}`, code)
}

/**
 * Whether Redis would fail the command in the same way, as with WRONGTYPE. Only such an error lets
 * a transaction go on, and only such an error can be caught by a script. Any other one, such as a
 * quota, a limit or damage, undoes them, because no program that was written for Redis expects it.
 */
export function isCommandError(error: unknown): error is ReplyError {
  return error instanceof ReplyError && !(error instanceof NodeRefusal)
}

/**
 * The error that a client receives before its connection is closed.
 * @param isUnderWay Whether a request of this client is still being served.
 */
export function closingError({ code, message }: CassioError, isUnderWay: boolean): ReplyError {
  const applied = isUnderWay ? 'unknown' : 'none'
  return replyErrorOf(new CassioError(code, message, { applied }))
}

/**
 * The same error without the word that makes clients repeat a request. Some would repeat more than
 * the part that failed.
 */
export function unrepeatable(error: ReplyError): ReplyError {
  return REPEATING.test(error.message)
    ? new ReplyError(error.message.replace(REPEATING, 'ERR '), error.code)
    : error
}

/** Scripts choose the texts of their errors. Redis counts as many different first words. */
const WORDS_MAX = 128
const FIRST_WORD = /^[!-9;-~]{1,32}(?= |$)/

/**
 * Counts the errors that clients received, by their first word and by our error code. Many errors
 * have Redis' own texts, which do not contain our code. Further words, and those that INFO could
 * not show, count as ERR. Pure.
 */
export class ErrorCounts {
  all = 0
  readonly byWord = new Map<string, number>()
  readonly byCode = new Map<string, number>()

  add({ message, code }: ReplyError): void {
    this.all += 1
    const [first = 'ERR'] = FIRST_WORD.exec(message) ?? []
    const isKnown = this.byWord.has(first)
    // A part of a string keeps all of it in memory, so a new word is copied.
    const word = isKnown ? first : this.byWord.size < WORDS_MAX ? `${Buffer.from(first)}` : 'ERR'
    this.byWord.set(word, (this.byWord.get(word) ?? 0) + 1)
    this.byCode.set(code, (this.byCode.get(code) ?? 0) + 1)
  }
}
