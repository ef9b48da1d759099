import type {
  AtomicKeys,
  ClientKeyspace,
  KeyOperation,
  UpdateOptions,
  UserDirectory,
} from '@cassiopeia/kv'
import type { AccessEdit, ConsistencyCode } from '@cassiopeia/protocol'
import { invariant, keyHash } from '@cassiopeia/protocol'
import type { CommandArgument } from './arguments/command-arguments'
import type { Reply, ReplyError } from './protocol/reply'
import { EVERY_KEY, IN_ORDER } from './protocol/reply-order'
import type { RequestReader } from './protocol/request-reader'
import type { PlanContext } from './resp-gateway'
import type { RespSession } from './resp-session'
import type { Subcommands } from './subcommands'

/** Stands for the key hash of a request that waits for no other. NaN never equals a hash. */
export const NO_KEY = Number.NaN

/** The client for which a command runs. It may be connected to another node. */
export interface Caller extends Pick<RespSession, 'gateway' | 'version' | 'login'> {
  /** Set if the client is connected to another node. */
  readonly isForwarded?: boolean
  /** The client's consistency level. Absent for a forwarded command. */
  readonly level?: ConsistencyCode
  /** The client's keyspace. Absent for a forwarded command. */
  readonly keyspace?: { readonly id: number }
  /** For a forwarded command: counts a channel's subscribers on the client's node. */
  readonly subscribersOf?: (channel: Buffer) => number
}

/**
 * Finds the command that a request names.
 * @returns an error if the client may not run it now.
 */
export type FindCommand = (request: RequestReader, asker: ClientStatus) => Command | ReplyError

/** The state of a connection that decides which commands it may run. */
export interface ClientStatus {
  readonly isAuthorized: boolean
  /** The error for a command of a client that has not authenticated. */
  refuseAnonymous(text: string): ReplyError
  /**
   * How many channels and patterns the client has subscribed to. With RESP2 a subscribed client
   * cannot distinguish answers from messages, so most commands are refused.
   */
  readonly subscriptions: number
  /** The version of RESP, the Redis protocol. */
  readonly version: number
}

/**
 * Parses a command's arguments, without the key, and returns the command's effect as a function of
 * the key's value. The function can run on its own or in a transaction. It runs again if another
 * client has changed the key in the meantime.
 * @throws ReplyError for arguments that are wrong for every value.
 */
export type KeyPlan = (
  args: readonly Buffer[],
  context: PlanContext,
  /** Used only in error messages. */
  key: Buffer,
) => KeyOperation<Reply>

/**
 * A command's effect on several keys, which is applied atomically. Its arguments were parsed
 * before.
 */
export type MultiKeyOperation = (keys: AtomicKeys) => Reply

/** Describes a command for `COMMAND` and its relatives, and implements it. */
export interface CommandSpec {
  /** In lower case. */
  readonly name: string
  /**
   * The number of words, including the name. A negative number is a minimum: -3 means at least 3.
   */
  readonly arity: number
  /** Redis' flags: 'readonly', 'write', 'fast', 'no_auth' and others. */
  readonly flags: readonly string[]
  /** The positions of keys, as `COMMAND` shows them. A `last` of -1 is the last argument. */
  readonly keys?: { readonly first: number; readonly last: number; readonly step: number }
  /** Finds the keys among the arguments, if `keys` does not describe all of them. */
  readonly keysIn?: (args: readonly Buffer[]) => readonly Buffer[]
  /** For commands that read keys whose names they compute: the prefixes of these keys. */
  readonly prefixesIn?: (args: readonly Buffer[]) => readonly Buffer[]
  /**
   * Rewrites the arguments for a keyspace, if prefixing the keys is not enough (`whole-keys.ts`).
   * The result must be self-contained, because the command may run later or on another node.
   * @param args The arguments, in which the keys already have the keyspace's prefix.
   */
  readonly withKeyspace?: (keyspace: ClientKeyspace, args: Buffer[]) => Buffer[]
  /**
   * Whether the command waits until all earlier requests of the connection are answered. Later
   * requests then wait for the command.
   */
  readonly alone?: boolean
  /** Only flushes have it. Checks and audits the call, and returns the keyspaces to empty. */
  readonly admitFlush?: (
    session: RespSession,
    args: Buffer[],
    selected: ClientKeyspace,
    users: UserDirectory,
  ) => readonly ClientKeyspace[]
  /** Only ACL has it. Returns the change of users that the call asks for, if any. */
  readonly editOf?: (args: Buffer[]) => AccessEdit | undefined
  /**
   * Whether the command is a transaction, whatever its keys are. A connection's transactions take
   * effect in order.
   */
  readonly isTransaction?: boolean
  readonly group:
    | 'connection'
    | 'server'
    | 'string'
    | 'hash'
    | 'list'
    | 'set'
    | 'sorted-set'
    | 'stream'
    | 'generic'
    | 'transactions'
    | 'scripting'
    | 'pubsub'
    | 'cassiopeia'
  /**
   * The Redis version that introduced the command. For our own commands, the Cassiopeia version.
   */
  readonly since: string
  readonly arguments?: readonly CommandArgument[]
  readonly subcommands?: Subcommands
  readonly summary: string
  /** For commands on several keys: the function that is applied to all of them atomically. */
  readonly multiKey?: (session: Caller, args: readonly Buffer[]) => MultiKeyOperation
  /**
   * Returns the words with which the command is forwarded to another node, or undefined if it
   * cannot be forwarded. Without this function, the client's own words are forwarded.
   */
  readonly forwardedAs?: (caller: Caller, args: readonly Buffer[]) => readonly Buffer[] | undefined
  /** Called between MULTI and EXEC. May return a command that EXEC runs in place of this one. */
  readonly whenQueued?: (session: RespSession, args: readonly Buffer[]) => Command | undefined
  /**
   * Called before the command is answered with an error, even if `run` was not reached. It is for
   * commands such as WATCH, whose failure must affect the client's next requests.
   */
  readonly onFailed?: (session: RespSession) => void
  /** For commands on one key: returns the command's effect as a function of the key's value. */
  readonly plan?: KeyPlan
  /**
   * Set if `run` does nothing but apply `plan` to the key, with these options. The command may then
   * be batched with other changes of that key instead: see `pipeline-batches.ts`.
   */
  readonly update?: Pick<UpdateOptions, 'mayBeIdle'> | undefined
  /** Whether a batch may apply `multiKey` in place of `run`. Any `plan` may be applied there. */
  readonly joinsBatches?: boolean
  /**
   * @param args The arguments without the name. The command may keep and change the array.
   * @param keyspace The keyspace that a script has selected. Used by commands on all keys.
   * @throws ReplyError, CassioError
   */
  run(session: RespSession, args: Buffer[], keyspace?: ClientKeyspace): Reply | Promise<Reply>
}

/**
 * Returns the command's `plan` if its first argument is its only key; otherwise undefined.
 * @param args The arguments, including the key.
 */
export function planOn({ plan, keys }: CommandSpec, args: readonly Buffer[]): KeyPlan | undefined {
  return keys?.first === keys?.last || args.length === 1 ? plan : undefined
}

/** A command, and the rule by which its requests wait for others. */
export class Command {
  constructor(readonly spec: CommandSpec) {
    const { keysIn, alone, isTransaction, multiKey } = spec
    if (keysIn === undefined) return
    // `hashOf` and `Transaction` cannot see keys that only `keysIn` finds ("movable keys"), so such
    // a command must wait for all earlier requests.
    invariant(alone === true || isTransaction === true, 'a command with movable keys waits for all')
    invariant(multiKey !== undefined, 'a command with movable keys can be part of a transaction')
  }

  /**
   * Returns the hash of the request's key. Requests with the same hash run in order,
   * even if the connection keeps no other order. A request that
   * has no single key to be ordered by gets `NO_KEY` (waits for nothing), `EVERY_KEY` (runs alone)
   * or `IN_ORDER` (a transaction).
   */
  hashOf(request: RequestReader, { id, prefix }: ClientKeyspace): number {
    const { keys, alone, isTransaction } = this.spec
    if (isTransaction === true) return IN_ORDER
    if (alone === true) return EVERY_KEY
    if (keys === undefined) return NO_KEY
    const { source, starts, ends, count } = request
    // HELP has no key, even if the other subcommands have one.
    if (count <= keys.first) return NO_KEY
    const isSingle = keys.last === keys.first || count <= keys.first + keys.step
    if (!isSingle) return EVERY_KEY
    if (id === 0) return keyHash(source, starts[keys.first]!, ends[keys.first]!)
    // The hash includes the keyspace's prefix, so that it matches the hash in `KeyRequests`.
    const key = Buffer.concat([prefix, source.subarray(starts[keys.first], ends[keys.first])])
    return keyHash(key, 0, key.length)
  }

  run(session: RespSession, args: Buffer[]): Reply | Promise<Reply> {
    return this.spec.run(session, args)
  }
}
