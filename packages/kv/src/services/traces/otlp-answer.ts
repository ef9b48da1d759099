import type { HttpClientResponse } from '@cassiopeia/env'

/**
 * Reads the answers of an OpenTelemetry collector. Pure.
 * @see https://opentelemetry.io/docs/specs/otlp/#otlphttp-response
 */

/** Caps `Retry-After`. A longer pause is probably a mistake, and would stop the node's traces. */
export const ASKED_PAUSE_MS_MAX = 3_600_000
const MESSAGE_LENGTH_MAX = 300
/** A word of a secret is redacted only if it is this long. Words like `v1` occur everywhere. */
const SECRET_LENGTH_MIN = 4

export interface PartialSuccess {
  readonly rejected: number
  /** Why the collector has rejected spans, or a warning if it has rejected none. May be empty. */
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
 * Returns the pause that `Retry-After` asks for, or 0 if the header is missing or invalid. It holds
 * seconds or a date. A date is compared with the collector's `Date` header, as clocks may differ.
 */
export function askedPauseMs(headers: HttpClientResponse['headers'], wallMs: number): number {
  const text = headers['retry-after']?.trim() ?? ''
  const ms = Number(text) * 1_000 || timeOf(text) - (timeOf(headers.date) || wallMs)
  return ms > 0 ? Math.min(ms, ASKED_PAUSE_MS_MAX) : 0
}

/** Parses an HTTP date, or returns NaN. A date in the obsolete form without a zone is in GMT. */
function timeOf(text = ''): number {
  if (!/^[A-Z][a-z]{2,8},? .* \d\d:\d\d:\d\d /.test(text)) return Number.NaN
  // biome-ignore lint/style/noRestrictedGlobals: parses a text, and reads no clock
  return Date.parse(text.endsWith('GMT') ? text : `${text} GMT`)
}
