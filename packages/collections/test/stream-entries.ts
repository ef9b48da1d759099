import { StoredStream } from '../src/stored-stream'
import { ID_MAX, ID_MIN } from '../src/stream-id'
import { type StreamEntry, sameEntry } from '../src/stream-port'

/** Returns all entries of a small stream. */
export function entriesIn(value: Buffer | undefined): StreamEntry[] {
  const range = { from: ID_MIN, to: ID_MAX, count: Number.POSITIVE_INFINITY }
  return new StoredStream(value).range(range, sameEntry)
}
