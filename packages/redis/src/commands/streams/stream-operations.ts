import type { Change, StreamValue } from '@cassiopeia/collections'
import { LargeStream } from '@cassiopeia/collections'
import { despiteQuota, type FoundValue, type KeyOperation } from '@cassiopeia/kv'
import { DataType } from '@cassiopeia/protocol'
import type { CommandSpec } from '../../command'
import {
  changing,
  dataOf,
  inBothForms,
  type KeyCommandSpec,
  keyCommand,
  largeOf,
} from '../../key-command'
import type { Reply } from '../../protocol/reply'

/**
 * Returns a key's stream, whether small or large.
 * @throws ReplyError WRONGTYPE, now or when the stream is used.
 */
export function streamOf(found: FoundValue | undefined): StreamValue {
  const large = largeOf(found, DataType.stream)
  return large === undefined ? dataOf(found) : new LargeStream(large)
}

/**
 * Defines a command on one stream. If the keyspace exceeds its quota, only commands with the flag
 * 'denyoom' are refused, as in Redis. The other writes are needed to empty the stream, so they are
 * allowed even if their bookkeeping makes the stream larger.
 */
export function streamCommand(spec: Omit<KeyCommandSpec, 'group'>): CommandSpec {
  const { flags } = spec
  const drains = flags.includes('write') && !flags.includes('denyoom')
  const plan: KeyCommandSpec['plan'] = (...given) => despiteQuota(spec.plan(...given))
  return keyCommand({ ...spec, group: 'stream', plan: drains ? plan : spec.plan })
}

/** Marks an operation that stores the present time: in a new id, or as the start of an idle time. */
export function recordingTime(operation: KeyOperation<Reply>): KeyOperation<Reply> {
  return (found) => ({ ...operation(found), startsTimer: true })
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
