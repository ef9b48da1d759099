import { CassioError, ERROR_CODES, type ErrorCode, errorToWire } from '@cassiopeia/protocol'
import { ShellSyntaxError } from '../shell/parse'
import type { Style } from './style'
import { renderJson, renderMessage } from './value'

/**
 * Turns anything that was thrown into a CassioError. Wrong arguments, for which the SDK throws
 * TypeError or RangeError, become CASSIO_INVALID. Errors of the operating system, for example when
 * writing a file, become CASSIO_STORAGE. Pure.
 */
export function toCassioError(error: unknown): CassioError {
  if (error instanceof CassioError) return error
  const text = error instanceof Error ? error.message : String(error)
  const message = error instanceof ShellSyntaxError ? `${text} (character ${error.at + 1})` : text
  const code = codeFor(error)
  const advice = error instanceof ShellSyntaxError ? error.advice : ADVICE_HERE[code]
  const details = advice === undefined ? {} : { advice }
  return new CassioError(code, message, details, { cause: error })
}

/** Advice for errors that arose in the CLI itself. The standard advice assumes a node failed. */
const ADVICE_HERE: Partial<Record<ErrorCode, string>> = Object.freeze({
  CASSIO_STORAGE:
    'The system refused an operation of this command. Check the file or directory in the message.',
  CASSIO_INTERNAL: 'This is a bug in the command; please report it. CASSIO_DEBUG=1 shows where.',
})

function codeFor(error: unknown): ErrorCode {
  const isArgument = error instanceof TypeError || error instanceof RangeError
  if (isArgument || error instanceof ShellSyntaxError) return 'CASSIO_INVALID'
  const isSystem = error instanceof Error && 'syscall' in error
  return isSystem ? 'CASSIO_STORAGE' : 'CASSIO_INTERNAL'
}

/** The standard advice texts that are not printed, because they add nothing to the message. */
const SAYS_NOTHING_MORE: ReadonlySet<string> = new Set([
  ERROR_CODES.CASSIO_INVALID,
  ERROR_CODES.CASSIO_CONFIG,
  ERROR_CODES.CASSIO_ABORTED,
  ERROR_CODES.CASSIO_REFUSED,
])

/** Errors that are a single node's answer. Their `causes` may just repeat their message. */
const REFUSALS: readonly ErrorCode[] = Object.freeze(['CASSIO_REFUSED', 'CASSIO_FORBIDDEN'])

/** Returns the error's advice, with the names of SDK options replaced by command-line flags. */
function adviceOf({ advice }: CassioError): string {
  return advice
    .replace('as tls: { ca }', 'by --tls-ca FILE')
    .replace("Without a secret, add the client option 'tls'.", FLAGS_FOR_TLS)
}

const FLAGS_FOR_TLS =
  'Give --secret-file, or --user and --tls-ca; for a cluster without a secret, --tls-ca.'

/**
 * Formats an error as `error CODE: message`, followed by advice, each node's error, and how to
 * repeat a write that may have been applied.
 *
 * @param line The line of a script that caused the error.
 */
export function renderError(thrown: unknown, style: Style, line?: number): string {
  const error = toCassioError(thrown)
  const location = line === undefined ? '' : `line ${line}: `
  const lines = [
    `${location}${style.red(`error ${error.code}`)}: ${renderMessage(error.message)}`,
    ...(SAYS_NOTHING_MORE.has(error.advice) ? [] : [`  what to do: ${adviceOf(error)}`]),
  ]
  for (const { node, code, message } of error.causes) {
    // The message already says what this node answered.
    if (REFUSALS.includes(error.code) && message === error.message) continue
    // Connection errors begin with the node's address, which is printed anyway.
    const reason = message.startsWith(`${node}: `) ? message.slice(node.length + 2) : message
    lines.push(`  ${node}: ${code}: ${renderMessage(reason)}`)
  }
  // Only writes get the hint below. Other calls have their own advice for an unknown outcome.
  const isWrite = error.stamp !== undefined || error.advice === ERROR_CODES[error.code]
  if (error.applied === 'unknown' && isWrite) {
    const repeat =
      error.stamp === undefined
        ? 'read the key to check'
        : `repeat it with --timestamp ${error.stamp}, which cannot apply it twice`
    lines.push(`  the write may have been applied: ${repeat}`)
  }
  return lines.join('\n')
}

/** Formats an error as one line of JSON, for `--json`. */
export function errorToJson(thrown: unknown, line?: number): string {
  const error = toCassioError(thrown)
  const location = line === undefined ? {} : { line }
  return renderJson({ error: { ...errorToWire(error), advice: adviceOf(error), ...location } })
}
