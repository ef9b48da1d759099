import { READ_ONLY_ERROR } from '@cassiopeia/kv'
import { CassioError, type ErrorCode } from '@cassiopeia/protocol'
import { NodeRefusal, ReplyError } from './reply'

/**
 * By our error code: the first word of the error's text, by which Redis clients decide what to do.
 * Codes that are not listed get ERR. Redis sends TRYAGAIN and CLUSTERDOWN only before it has done
 * anything, so clients retry such requests automatically.
 */
const WORDS: Partial<Record<ErrorCode, string>> = Object.freeze({
  CASSIO_UNAUTHORIZED: 'NOAUTH',
  CASSIO_FORBIDDEN: 'NOPERM',
  CASSIO_OVERLOADED: 'TRYAGAIN',
  // Redis clients send no stamps, so it is this node's clock that is ahead. The other nodes will
  // soon correct it, so a retry can succeed.
  CASSIO_STAMP_AHEAD: 'TRYAGAIN',
  CASSIO_UNAVAILABLE: 'CLUSTERDOWN',
  // Redis refuses writes with OOM at its memory limit. Like a quota, it still allows deletes.
  CASSIO_QUOTA: 'OOM',
})
/** Redis clients that know several nodes try another one when they get this text. */
const READ_ONLY = "READONLY You can't write against a read only replica."
const RETRIED_BY_CLIENTS = /^(?:TRYAGAIN|CLUSTERDOWN) (?=CASSIO_)/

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
 * a transaction continue, or can be caught by a script. Any other error, such as a quota, a limit
 * or corruption, undoes the transaction or script, because no program written for Redis expects it.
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
 * Replaces TRYAGAIN or CLUSTERDOWN by ERR, so that clients do not retry automatically. Some clients
 * would repeat a whole pipeline or transaction, and not just the command that failed.
 */
export function unrepeatable(error: ReplyError): ReplyError {
  return RETRIED_BY_CLIENTS.test(error.message)
    ? new ReplyError(error.message.replace(RETRIED_BY_CLIENTS, 'ERR '), error.code)
    : error
}

/** The most distinct first words of errors that are counted. Scripts can invent any number. */
const WORDS_MAX = 128
const FIRST_WORD = /^[!-9;-~]{1,32}(?= |$)/

/**
 * Counts the errors that clients received, both by first word and by our error code. A word counts
 * as ERR if INFO cannot print it, or if `WORDS_MAX` other words are counted already. Pure.
 */
export class ErrorCounts {
  all = 0
  readonly byWord = new Map<string, number>()
  readonly byCode = new Map<string, number>()

  add({ message, code }: ReplyError): void {
    this.all += 1
    const [first = 'ERR'] = FIRST_WORD.exec(message) ?? []
    const isKnown = this.byWord.has(first)
    // A substring keeps the whole message in memory, so a new word is copied.
    const word = isKnown ? first : this.byWord.size < WORDS_MAX ? `${Buffer.from(first)}` : 'ERR'
    this.byWord.set(word, (this.byWord.get(word) ?? 0) + 1)
    this.byCode.set(code, (this.byCode.get(code) ?? 0) + 1)
  }
}
