import type { FoundValue, KeyOperation } from '../../../services/keys/key-operation'
import type { Change } from '../data-types/change'
import { DataType } from '../data-types/items'
import { LargeStream } from '../data-types/large/stream'
import type { StreamValue } from '../data-types/stored-stream'
import { changing, dataOf, inBothForms, largeOf } from '../key-command'
import type { Reply } from '../protocol/reply'

/**
 * Returns a key's stream in either form.
 * @throws ReplyError WRONGTYPE, now or when the stream is used.
 */
export function streamOf(found: FoundValue | undefined): StreamValue {
  const large = largeOf(found, DataType.stream)
  return large === undefined ? dataOf(found) : new LargeStream(large)
}

export function readingStream(read: (present: StreamValue) => Reply): KeyOperation<Reply> {
  return (found) => ({ reply: read(streamOf(found)) })
}

export function changingStream<Result>(
  change: (present: StreamValue) => Change<Result>,
  replyOf: (result: Result) => Reply,
): KeyOperation<Reply> {
  return inBothForms(DataType.stream, changing(change, replyOf), (large) =>
    replyOf(change(new LargeStream(large)).reply),
  )
}
