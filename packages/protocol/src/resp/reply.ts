import type { ErrorCode } from '../common/errors'

// The replies of Redis' protocol. Commands and Lua scripts return them, and a node encodes them.

/** The version of the protocol. All clients begin with RESP2; `HELLO 3` selects RESP3. */
export type RespVersion = 2 | 3

/** Text that is sent as a status (`+OK`), not as a value. */
export class Status {
  constructor(readonly text: string) {}
}

/** Text for people. RESP3 marks it as such. */
export class Verbatim {
  /** @param format The kind of text, in three characters. */
  constructor(
    readonly text: string | Buffer,
    readonly format = 'txt',
  ) {}
}

/** A whole number of any size, in decimal digits. RESP2 sends the digits as text. */
export class BigNumber {
  constructor(readonly digits: string) {}
}

/** A boolean, whose value is `holds`. RESP2 sends 1 or 0. */
export class BooleanReply {
  constructor(readonly holds: boolean) {}
}

/** An error as Redis formats it: a word in capitals, then text. */
export class ReplyError extends Error {
  /** @param code Our error code, for statistics. The message need not contain it. */
  constructor(
    message: string,
    readonly code: ErrorCode = 'CASSIO_INVALID',
  ) {
    super(message)
  }
}

/**
 * An error for a command that Redis would have carried out, but that exceeds a limit of this node.
 * The error undoes the whole transaction or script.
 */
export class NodeRefusal extends ReplyError {}

/** A floating-point number, such as a score. RESP2 sends it as text. */
export class Double {
  constructor(readonly value: number) {}
}

/** Pairs of replies. RESP2 sends them one after the other, RESP3 as arrays of two. */
export class Pairs {
  constructor(readonly pairs: readonly (readonly [RespReply, RespReply])[]) {}
}

/** A message that the client did not request. RESP2 sends it as an ordinary array. */
export class Push {
  constructor(readonly items: readonly RespReply[]) {}
}

/** Several replies to one request, as for SUBSCRIBE. */
export class MultipleReplies {
  constructor(readonly replies: readonly RespReply[]) {}
}

/** An array, set or map of pre-encoded strings, which are the same in RESP2 and RESP3. */
export class PackedStrings extends MultipleReplies {
  /** @param count The number of strings. Each entry of a map has two. */
  constructor(
    readonly shape: 'array' | 'set' | 'map',
    readonly count: number,
    override readonly replies: readonly Encoded[],
  ) {
    super(replies)
  }
}

/** A reply that another node has already encoded. */
export class Encoded {
  constructor(readonly bytes: Buffer) {}
}

/** A null array. RESP2 encodes it differently from a null string. */
export const NO_ARRAY = Object.freeze({ isNoArray: true })

/**
 * A command's reply to the client:
 *
 * - strings and Buffers become bulk strings
 * - whole numbers become integers, other numbers doubles (text in RESP2)
 * - undefined and null become the null of the protocol version
 * - a Map becomes a map (in RESP2 an array in which keys and values alternate)
 * - a Set becomes a set (an array in RESP2)
 */
export type RespReply =
  | string
  | Buffer
  | number
  | bigint
  | undefined
  | null
  | Status
  | Double
  | BigNumber
  | BooleanReply
  | Pairs
  | Push
  | MultipleReplies
  | typeof NO_ARRAY
  | Verbatim
  | Encoded
  | ReplyError
  | readonly RespReply[]
  | ReadonlySet<RespReply>
  | ReadonlyMap<string | Buffer, RespReply>
