import type { HttpClientResponse } from '@cassiopeia/env'

/**
 * Reads the answers of an OpenTelemetry collector. Pure.
 * @see https://opentelemetry.io/docs/specs/otlp/#otlphttp-response
 */

/** Caps `Retry-After`. A longer pause is probably a mistake, and would stop the node's traces. */
export const ASKED_PAUSE_MS_MAX = 3_600_000
const MESSAGE_LENGTH_MAX = 300
/** Words of secrets are redacted from this length on. Short ones like `v1` occur everywhere. */
const SECRET_LENGTH_MIN = 4

export interface PartialSuccess {
  readonly rejected: number
  /** The collector's explanation, or a warning if it has rejected nothing. May be empty. */
  readonly message: string
}

/** @param secrets Texts whose words are redacted from the message. */
export function partialSuccessIn(body: Buffer, secrets: readonly string[]): PartialSuccess {
  try {
    const { rejectedSpans, errorMessage } = JSON.parse(body.toString()).partialSuccess
    const count = Number(rejectedSpans)
    return {
      rejected: Number.isSafeInteger(count) && count > 0 ? count : 0,
      message: typeof errorMessage === 'string' ? redacted(secrets, errorMessage) : '',
    }
  } catch {
    return { rejected: 0, message: '' }
  }
}

function redacted(secrets: readonly string[], message: string): string {
  const words = secrets
    .flatMap((secret) => secret.split(/[^\w+~.-]+/))
    .filter(({ length }) => length >= SECRET_LENGTH_MIN)
    .sort((a, b) => b.length - a.length)
  const hidden = words.reduce((text, word) => text.replaceAll(word, '…'), message)
  return hidden.slice(0, MESSAGE_LENGTH_MAX)
}

/**
 * The pause that `Retry-After` asks for, in seconds or as a date; 0 without a valid one. A date is
 * compared with the collector's own `Date` if there is one, since the two clocks may differ.
 */
export function askedPauseMs(headers: HttpClientResponse['headers'], wallMs: number): number {
  const text = headers['retry-after']?.trim() ?? ''
  const ms = Number(text) * 1_000 || timeOf(text) - (timeOf(headers.date) || wallMs)
  return ms > 0 ? Math.min(ms, ASKED_PAUSE_MS_MAX) : 0
}

/** Parses an HTTP date, or returns NaN. The oldest form names no zone, but also means GMT. */
function timeOf(text = ''): number {
  if (!/^[A-Z][a-z]{2,8},? .* \d\d:\d\d:\d\d /.test(text)) return Number.NaN
  // biome-ignore lint/style/noRestrictedGlobals: parses a text, and reads no clock
  return Date.parse(text.endsWith('GMT') ? text : `${text} GMT`)
}
