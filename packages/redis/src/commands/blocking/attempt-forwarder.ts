import { type Elsewhere, NotForwarded } from '@cassiopeia/kv'
import { type ParsedReply, parseReply } from '@cassiopeia/protocol'
import { forward, type Words } from '../../forwarding'
import { type Encoded, type Reply, ReplyError } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'

/** The depth of the arrays in the reply of BZMPOP, which has the most. */
const REPLY_DEPTH = 3

/**
 * Returns a function that forwards commands for an attempt, and gives their replies in RESP 2. The
 * other node does not wait. This node runs the attempt itself if the client has gone, or if a
 * command fails, since only this node knows what an error means for the attempt.
 */
export function attemptForwarder(
  { gateway, login, keyspace, level }: RespSession,
  { isGone }: { readonly isGone: () => boolean },
  commandsOf: () => readonly Words[],
): Elsewhere<readonly ParsedReply[]> {
  const caller = { gateway, login, keyspace, level, version: 2 } as const
  const parse = (reply: Reply) => {
    if (reply instanceof ReplyError) throw new NotForwarded()
    return parseReply((reply as Encoded).bytes, REPLY_DEPTH)
  }
  return (deadlineMs, keys) => {
    if (isGone()) return undefined
    const forwarded = forward(caller, { commands: commandsOf() }, deadlineMs, keys)
    // Only the last command changes something, so the others' errors must not repeat it.
    return forwarded?.then((replies) =>
      replies!.map((reply, i) =>
        reply instanceof ReplyError && i < replies!.length - 1 ? undefined : parse(reply),
      ),
    )
  }
}
