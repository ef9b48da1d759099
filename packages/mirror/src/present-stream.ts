import {
  CELL_STAMP_AT,
  cellExpiryMs,
  cellKey,
  cellKind,
  cellValue,
  formatStamp,
  keyNotation,
  omittedIn,
  type ValueKind,
  valueNotation,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import type { MirrorChange } from './change-reader'
import type { Mirror } from './mirror'
import { keyOfName, nameOfKey } from './ports'

export interface PresentOptions {
  /** Sends only the keys that begin with this. Default: all keys of the mirror. */
  readonly prefix?: Buffer | undefined
  /** Formats an event. Default: a line of JSON. */
  readonly line?: ((event: string, data: object) => string) | undefined
  /** Converts a value for `line`. Default: the lossless notation that exports use. */
  readonly value?: ((kind: ValueKind, bytes: Buffer) => unknown) | undefined
  /**
   * When the request arrived, by the monotonic clock. The stream reports times as `elapsedMs` since
   * then. If `askedMs` is later than the true arrival, the receiver overestimates how stale the
   * data is. Default: when the stream begins.
   */
  readonly askedMs?: number | undefined
  /** Ends the stream. */
  readonly signal: AbortSignal
}

/** A heartbeat is sent at this interval, even while changes flow. */
const HEARTBEAT_MS = 2_000
/** The stream yields its text in pieces of about this size. */
const PIECE_CHARACTERS = 64 * 1024

const jsonLine = (event: string, data: object) => `${JSON.stringify({ event, ...data })}\n`

/**
 * Turns a mirror into the response body of `GET /v1/watch?values=present`: 'begin', all values,
 * 'ready', then changes and heartbeats. Yields nothing until the mirror is complete. Pull the next
 * piece only when the connection has accepted the previous piece. A slow client then gets the
 * latest value of each key, and costs little memory.
 * @throws the error with which the mirror has ended.
 */
export async function* presentStream(
  mirror: Mirror,
  options: PresentOptions,
): AsyncGenerator<string, void> {
  const { line = jsonLine, value = valueNotation, prefix, signal } = options
  const { clock, timers } = mirror.ports
  const { askedMs = clock.monotonicMs() } = options
  const reader = mirror.read(prefix && nameOfKey(prefix))
  const close = () => reader.close()
  let lastSent: { readonly atMs: number; readonly currentMs: number } | undefined
  const dated = (event: string) => {
    const atMs = clock.monotonicMs()
    lastSent = { atMs, currentMs: reader.currentMs }
    const staleMs = mirror.ageMs(lastSent.currentMs)
    const { wallMs } = mirror
    return line(event, {
      ...(Number.isFinite(staleMs) && { staleMs }),
      ...(wallMs !== undefined && { wallMs }),
      elapsedMs: Math.floor(atMs - askedMs),
    })
  }
  signal.addEventListener('abort', close)
  try {
    while (!signal.aborted) {
      let text = ''
      if (mirror.isComplete && lastSent === undefined) text = dated('begin')
      // If the mirror has switched to a staler source, say so before sending its older values.
      else if (lastSent !== undefined && reader.currentMs < lastSent.currentMs)
        text = dated('heartbeat')
      while (text.length < PIECE_CHARACTERS) {
        const change = reader.take()
        if (change === undefined) break
        text += change.type === 'ready' ? dated('ready') : line('change', dataOf(change, value))
      }
      const leftMs =
        lastSent === undefined ? HEARTBEAT_MS : lastSent.atMs + HEARTBEAT_MS - clock.monotonicMs()
      if (leftMs <= 0) text += dated('heartbeat')
      if (text !== '') {
        yield text
        continue
      }
      const timer = timers.after(leftMs, () => reader.wake())
      await reader.wait()
      timer.cancel()
    }
  } finally {
    signal.removeEventListener('abort', close)
    close()
  }
}

function dataOf(
  change: Exclude<MirrorChange, { readonly type: 'ready' }>,
  value: NonNullable<PresentOptions['value']>,
): object {
  if (change.type === 'delete') {
    const { name, stamp, isExpired } = change
    const key = keyNotation(withoutKeyspace(keyOfName(name)))
    return { key, ...(stamp && { stamp }), deleted: true, ...(isExpired && { expired: true }) }
  }
  const { cell } = change
  const expiresAtMs = cellExpiryMs(cell, 0)
  // The cell may be a placeholder that stands for a collection. The line then describes the
  // collection, and still has `value`, because a mirror that follows this stream copies `value`.
  const collection = omittedIn(cellKind(cell, 0), cellValue(cell, 0))
  return {
    key: keyNotation(withoutKeyspace(cellKey(cell, 0))),
    stamp: formatStamp(cell, CELL_STAMP_AT),
    value: value(cellKind(cell, 0), cellValue(cell, 0)),
    ...(collection && { collection }),
    ...(expiresAtMs > 0 && { expiresAtMs }),
  }
}
