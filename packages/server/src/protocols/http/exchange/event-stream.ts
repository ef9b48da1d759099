import type { HttpProblem } from './problem'

/** Server-sent events, which browsers read with `EventSource`. Pure. */

export const EVENTS = 'text/event-stream'
/** If there are no changes, a heartbeat is sent after this time. */
export const HEARTBEAT_MS = 5_000

/** @param cursor The cursor after this event. Browsers send it when they connect again. */
export function eventText(event: string, data: string, cursor: string | undefined): string {
  const id = cursor === undefined ? '' : `id: ${cursor}\n`
  return `${id}event: ${event}\ndata: ${data}\n\n`
}

/**
 * Whether an error is sent as an event with status 200, so that the browser tries again.
 * `EventSource` reconnects when a stream ends, but never after a status other than 200.
 */
export function isSentAsEvent({ status }: HttpProblem): boolean {
  return status === 429 || status === 502 || status === 503 || status === 504
}
