import {
  byName,
  type ClientAccount,
  type ClientKeyspace,
  type Login,
  nameOf,
  type TransactionKeys,
} from '@cassiopeia/kv'
import {
  CassioError,
  type ConsistencyCode,
  invariant,
  isLocalLevel,
  KeySet,
  ownRefusal,
  type Permissions,
  refusal,
} from '@cassiopeia/protocol'
import { checkCommand, checkKey } from './check-command'
import { Command, type MultiKeyOperation } from './command'
import { forward, toForward } from './forwarding'
import { ReplySizeLimit } from './key-batch'
import { CommandRunner, keysOf, namedKeysOf, operationOf } from './multi-key-command'
import { RUNNING_KEY_BYTES } from './protocol/batch-window'
import { bytesIn, NO_ARRAY, type Reply, ReplyError } from './protocol/reply'
import { isCommandError, replyErrorOf, unrepeatable } from './protocol/reply-errors'
import { CHANNEL_BYTES_MAX } from './pubsub/channels'
import type { RespSession } from './resp-session'
import { SessionPreview } from './session-preview'
import { TransactionFlushes } from './transaction-flushes'
import {
  isScan,
  type ScanCall,
  ScanNeeded,
  supplyScan,
  TransactionScans,
} from './transaction-scans'
import { TurnLimit } from './turn-limit'
import { wideOptions } from './wide-transaction'

interface Queued {
  readonly command: Command
  readonly args: Buffer[]
  /** The permissions with which the command was checked when it was queued. */
  readonly permissions: Permissions
  readonly keyspace: ClientKeyspace
  /** The value of `Transaction.level` when the command was queued. */
  readonly level: ConsistencyCode | undefined
  /** A view of the session at the command's place. Only `prepare` sets it. */
  readonly caller?: RespSession
  /** Whether an earlier command has flushed `keyspace`. Only `prepare` sets it. */
  readonly followsFlush?: boolean
}

/** The version that each watched key had at WATCH, by the key's bytes as a latin1 string. */
type Watched = ReadonlyMap<string, string>

/** The commands of one transaction have at most this many bytes. */
const QUEUED_BYTES_MAX = 16 * 1024 * 1024
/** A transaction whose arguments exceed this size waits until the node has memory to run it. */
const LARGE_BYTES = 64 * 1024
/** The memory overhead of each queued command and of each of its arguments. */
const PART_BYTES = 112
/**
 * Arguments are slices of Node's buffer pool, and each may keep 8 KiB alive. So after this many
 * commands, arguments are copied to the transaction's own pages.
 */
const UNCOPIED_MAX = 8
const PAGE_BYTES = 8 * 1024
/** A reply up to this size is never replaced by `REPLY_DROPPED`, which is about as large. */
const SMALL_REPLY_BYTES = 256
const BARRIERS: ReadonlySet<string> = new Set(['auth', 'hello', 'acl', 'cassio.explain'])
const REPLY_DROPPED = new ReplyError(
  'ERR CASSIO_FAILED the command was run, but the answers are too large; split the transaction',
  'CASSIO_FAILED',
)

/** The commands between MULTI and EXEC. */
export class Transaction {
  /** Whether a command was refused when it was queued. If so, EXEC runs no command. */
  isAborted = false
  /** How many commands were queued, including those that `abort` has dropped. */
  commandCount = 0
  /** The consistency level for commands queued from now on, if CASSIO.CONSISTENCY set one. */
  level: ConsistencyCode | undefined
  /** The messages that were sent with the commit, each with its number of subscribers. */
  sent: Map<Buffer, Promise<number>> | undefined
  /** Set if SCRIPT FLUSH is queued: the SHA-1 of each script that was sent since. */
  scriptsSinceFlush: Set<string> | undefined
  private readonly queue: Queued[] = []
  /** Set by `prepare`. Another node could not run its result, so that is never forwarded. */
  private flushes: TransactionFlushes | undefined
  /** The size of all arguments. */
  private bytes = 0
  /** The memory that the commands have taken from `account`, the connection's budget. */
  private takenBytes = 0
  /** The page to which arguments are copied, and how much of it they fill. */
  private page: Buffer | undefined
  private pageAt = 0

  /** @param keyspace The keyspace of the next command. A queued SELECT changes it. */
  constructor(
    private readonly account: ClientAccount,
    public keyspace: ClientKeyspace,
  ) {}

  /** @throws ReplyError, CassioError if the transaction becomes too large. */
  add(command: Command, args: Buffer[], permissions: Permissions): void {
    const bytes = args.reduce((sum, { length }) => sum + length, 0)
    this.bytes += bytes
    if (this.bytes > QUEUED_BYTES_MAX) {
      throw ownRefusal(`the commands of a transaction may have ${QUEUED_BYTES_MAX} bytes together`)
    }
    if (this.isAborted) return
    const taken = bytes + (args.length + 1) * PART_BYTES
    this.account.take(taken, 'split the transaction')
    this.takenBytes += taken
    const kept = this.queue.length < UNCOPIED_MAX ? args : args.map((arg) => this.copyOf(arg))
    this.commandCount = this.queue.push({
      command,
      args: kept,
      permissions,
      keyspace: this.keyspace,
      level: this.level,
    })
  }

  /** Call this when a command was refused. The queued commands are dropped: they will never run. */
  abort(): void {
    this.isAborted = true
    this.queue.length = 0
    this.release()
  }

  /** Returns the commands' memory to `account`. May be called twice. */
  release(): void {
    this.account.give(this.takenBytes)
    this.takenBytes = 0
  }

  private copyOf(arg: Buffer): Buffer {
    const { length } = arg
    // Node does not pool buffers of this size, so they keep no other memory alive.
    if (length >= PAGE_BYTES / 2) return arg
    if (this.page === undefined || this.pageAt + length > PAGE_BYTES) {
      this.page = Buffer.allocUnsafeSlow(PAGE_BYTES)
      this.pageAt = 0
    }
    this.page.set(arg, this.pageAt)
    this.pageAt += length
    return this.page.subarray(this.pageAt - length, this.pageAt)
  }

  /**
   * Whether EXEC may begin before earlier transactions of the connection have ended. It must then
   * join their `line` without a wait, and do nothing after its commit. It may be committed together
   * with them, so no client may be waiting to see its changes, and its replies should be small.
   */
  mayOverlap({ gateway, watched }: RespSession): boolean {
    const { keyService, waiters, node } = gateway
    if (watched !== undefined || this.bytes > LARGE_BYTES || !keyService.values.areSmall)
      return false
    const isObserved = (key: Buffer) => keyService.isFollowed(key) || waiters.has(key)
    return this.queue.every(
      (queued) =>
        isOnKeys(queued) &&
        (queued.keyspace.id === 0 || node.ttlConfirmation.allows(queued.keyspace.id)) &&
        !namedKeys(queued).some(isObserved),
    )
  }

  /**
   * Runs the commands in order, as one atomic transaction. Commands without keys, such as PUBLISH,
   * run after the commit.
   *
   * @returns the replies, or NO_ARRAY if a watched key has changed.
   * @throws ReplyError EXECABORT if the node refuses a command of an atomic transaction. Nothing
   *   has changed then.
   */
  run(session: RespSession, watched: Watched): Promise<Reply> {
    const { queue } = this
    invariant(!this.isAborted, 'a transaction with a refused command is not run')
    this.checkAgain(session, watched)
    const usesKeys = watched.size > 0 || queue.some(isOnKeys)
    if (!usesKeys) return this.runRemaining(session, [], [])
    if (!queue.slice(0, dataEnd(queue)).some(isBarrier)) return this.runWhole(session, watched)
    return this.runPrepared(session, watched)
  }

  /** Runs a queue with barriers. */
  private async runPrepared(session: RespSession, watched: Watched): Promise<Reply> {
    const flushes = new TransactionFlushes(session, this.queue.flatMap(namedKeys))
    const prepared = await this.prepare(session, flushes).catch(abort)
    return prepared.runWhole(session, watched)
  }

  /**
   * Returns a copy whose commands on data are checked for the user at their place. Changes nothing.
   *
   * CASSIO.EXPLAIN shows what replicas have stored, which is never a state within a transaction. It
   * runs now, unless an earlier command may write its key.
   */
  private async prepare(session: RespSession, flushes: TransactionFlushes): Promise<Transaction> {
    const prepared = new Transaction(this.account, this.keyspace)
    prepared.commandCount = this.commandCount
    prepared.bytes = this.bytes
    prepared.flushes = flushes
    prepared.scriptsSinceFlush = this.scriptsSinceFlush
    const preview = new SessionPreview(session)
    const size = new ReplySizeLimit(session)
    const turn = new TurnLimit(session.gateway.node.transport)
    const end = dataEnd(this.queue)
    const written = new KeySet()
    let mayWriteAnyKey = false
    for (const queued of this.queue.slice(0, end)) {
      if (turn.isDue) await turn.yield()
      const { name, flags, group } = queued.command.spec
      const isEarly =
        name === 'cassio.explain' && !mayWriteAnyKey && !written.has(nameOf(queued.args[0]!))
      prepared.queue.push(
        isEarly
          ? answered(queued, await replyOf(preview.caller, queued, size, turn))
          : await admitted(preview, queued, flushes),
      )
      mayWriteAnyKey ||= isFlush(queued) || group === 'scripting'
      if (flags.includes('write')) for (const key of namedKeys(queued)) written.add(nameOf(key))
    }
    for (const queued of this.queue.slice(end)) prepared.queue.push(queued)
    return prepared
  }

  private runWhole(session: RespSession, watched: Watched): Promise<Reply> {
    const isLarge = this.bytes > LARGE_BYTES
    return isLarge ? this.runInTurn(session, watched) : this.runAtomically(session, watched)
  }

  /** @throws ReplyError EXECABORT if the client has lost a permission since WATCH or MULTI. */
  private checkAgain({ login }: RespSession, watched: Watched): void {
    const { permissions } = login
    if (login.isUnchecked) return
    try {
      for (const name of watched.keys()) {
        const key = Buffer.from(name, 'latin1')
        if (!permissions.mayRead(key)) checkKey(login, 'read', 'WATCH', key)
      }
      for (const queued of this.queue) recheckIfPermissionsChanged(login, queued)
    } catch (error) {
      throw aborted(`: ${replyErrorOf(error as Error).message}`)
    }
  }

  private async runInTurn(session: RespSession, watched: Watched): Promise<Reply> {
    const { largeTransactions, deadlineMs } = session.gateway
    const runningBytes = this.bytes + (this.flushes?.named.length ?? 0) * RUNNING_KEY_BYTES
    // EXEC has just released the commands' memory. Charge it again while they wait.
    this.account.take(this.bytes, 'split the transaction')
    try {
      await largeTransactions.enter(runningBytes, deadlineMs)
    } finally {
      this.account.give(this.bytes)
    }
    try {
      return await this.runAtomically(session, watched)
    } finally {
      largeTransactions.give(runningBytes)
    }
  }

  private async runAtomically(session: RespSession, watched: Watched): Promise<Reply> {
    for (const queued of this.queue) checkKeyspace(queued)
    const operations = this.queue.map((queued) => {
      if (!isOnKeys(queued)) return undefined
      return parseOperation(queued.command, queued.caller ?? session, queued.args)
    })
    const scans = this.scansAmongKeys()
    if (scans.length > 0) await addScans(session, this.queue, scans, operations)
    const names = [...watched.keys()].map((name) => Buffer.from(name, 'latin1'))
    const parsed = this.queue.filter((_, i) => typeof operations[i] === 'function')
    const known = [...names, ...parsed.flatMap(({ command, args }) => keysOf(command.spec, args))]
    const { node, deadlineMs } = session.gateway
    const confirmation = node.ttlConfirmation.waitForKeys(
      parsed.map(({ keyspace }) => keyspace.prefix),
      deadlineMs,
    )
    if (confirmation !== undefined) await confirmation
    // A transaction has one consistency level. The first command on keys with a level sets it.
    const level = parsed.find((each) => each.level !== undefined)?.level ?? session.level
    const forwarder = (deadlineMs: number, keys: readonly Buffer[]) =>
      forwardAll(session, parsed, watched, level, deadlineMs, keys)?.then((replies) => {
        const left = replies?.map((each) => (each instanceof ReplyError ? partError(each) : each))
        return (
          left &&
          operations.map((operation) =>
            typeof operation === 'function' ? left.shift() : operation,
          )
        )
      })
    const early = earlyMessages(this.queue)
    const publish = (channel: Buffer, message: Buffer): void => {
      this.sent ??= new Map()
      this.sent.set(message, session.gateway.publish(channel, message, isLocalLevel(level)))
    }
    const staysHere = scans.length > 0 || this.flushes !== undefined || early.size > 0
    /** The command that the node has refused, or that needs a scan. */
    let stopped: Queued | undefined
    const operation = (keys: TransactionKeys): Reply[] | undefined => {
      const same = names.map((name) => keys.hasVersion(name, watched.get(name.toString('latin1'))!))
      if (same.includes(false)) return undefined
      let left = session.gateway.node.settings.outputBytesMax - session.outputBytes
      const turn = new TurnLimit(session.gateway.node.transport)
      const runner = new CommandRunner(keys)
      const replies = operations.map((operation, i) => {
        turn.check()
        if (runner.refusal === undefined) stopped = this.queue[i]
        const words = early.get(i)
        if (words !== undefined) runner.run(() => keys.publish(words[0]!, words[1]!))
        const reply = typeof operation === 'function' ? runner.run(operation) : operation
        const bytes = bytesIn(reply)
        session.gateway.keyService.values.observe(bytes)
        left -= bytes
        if (left > 0) return reply
        const message = 'the answers would be too large; split the transaction'
        throw new CassioError('CASSIO_OVERLOADED', message)
      })
      if (runner.refusal instanceof ScanNeeded) throw runner.refusal
      if (runner.refusal !== undefined) throw abortedBy(runner.refusal)
      return replies
    }
    const replies = await session.gateway.keyService.transact(operation, known, {
      elsewhere: staysHere ? undefined : forwarder,
      publish: early.size > 0 ? publish : undefined,
      ...(this.flushes && wideOptions(session, byName(known).size)),
      line: session,
      client: session,
      supplyFor: (error) => {
        const supply = supplyScan(stopped?.caller ?? session, error)
        return supply && (() => supply().catch(abort))
      },
      level,
      keyspaceId: session.keyspace.id,
    })
    if (replies === undefined) return NO_ARRAY
    invariant(replies.length === this.queue.length, 'each queued command has a reply')
    if (!operations.includes(undefined)) return replies
    return this.runRemaining(session, operations, replies)
  }

  /** Returns the scans that precede a command on keys. Later scans can run after the commit. */
  private scansAmongKeys(): ScanCall[] {
    const scans: ScanCall[] = []
    for (let number = this.queue.findLastIndex(isOnKeys) - 1; number >= 0; number -= 1) {
      const { command, args, keyspace } = this.queue[number]!
      if (isScan(command.spec)) scans.push({ spec: command.spec, args, keyspace, number })
    }
    return scans
  }

  /** Runs the commands that have no entry in `operations` one by one, and adds their replies. */
  private async runRemaining(
    session: RespSession,
    operations: readonly unknown[],
    replies: Reply[],
  ): Promise<Reply[]> {
    const size = new ReplySizeLimit(session)
    const turn = new TurnLimit(session.gateway.node.transport)
    invariant(session.executing === undefined, 'a connection has one EXEC at a time')
    session.executing = this
    try {
      for (const [i, queued] of this.queue.entries()) {
        if (operations[i] === undefined) replies[i] = await replyOf(session, queued, size, turn)
      }
    } finally {
      session.executing = undefined
    }
    return replies
  }
}

/**
 * Forwards the transaction to another node.
 * @returns undefined if this node should run it. The promise resolves to undefined if a watched key
 *   has changed.
 */
function forwardAll(
  session: RespSession,
  queued: readonly Queued[],
  watched: Watched,
  level: ConsistencyCode,
  deadlineMs: number,
  keys: readonly Buffer[],
): Promise<readonly Reply[] | undefined> | undefined {
  const commands = queued.map(({ command, args }) => toForward(session, command.spec, args))
  const versions = [...watched].map(
    ([name, before]) => [Buffer.from(name, 'latin1'), before] as const,
  )
  const passed = { commands, watched: versions, isTransaction: true, level }
  return forward(session, passed, deadlineMs, keys)
}

/**
 * Returns the arguments of each PUBLISH that precedes a script, by its index. A script's
 * messages are sent with the commit, so these must be too.
 */
function earlyMessages(queue: readonly Queued[]): Map<number, Buffer[]> {
  const early = new Map<number, Buffer[]>()
  const isMessage = ({ command, args }: Queued) =>
    command.spec.name === 'publish' && args[0]!.length <= CHANNEL_BYTES_MAX
  if (!queue.some(isMessage)) return early
  const end = queue.findLastIndex(({ command }) => command.spec.name.startsWith('eval'))
  for (let i = 0; i < end; i += 1) if (isMessage(queue[i]!)) early.set(i, queue[i]!.args)
  return early
}

function isFlush({ command: { spec } }: Queued): boolean {
  return spec.admitFlush !== undefined
}

/** Whether a command has no keys, but later commands on keys must not overtake it. */
function isBarrier(queued: Queued): boolean {
  return isFlush(queued) || BARRIERS.has(queued.command.spec.name)
}

/** Returns the index after the last flush or command on keys. */
function dataEnd(queue: readonly Queued[]): number {
  return queue.findLastIndex((each) => isOnKeys(each) || isFlush(each)) + 1
}

/** Returns a stand-in for a command whose reply is known. Like PING, it needs no grant. */
function answered(queued: Queued, reply: Reply): Queued {
  const { group, since, summary } = queued.command.spec
  const spec = { name: 'ping', arity: 1, flags: [], group, since, summary, run: () => reply }
  return { ...queued, command: new Command(spec), args: [] }
}

/** Returns a command in the form that the transaction runs. @throws if the node refuses it. */
async function admitted(
  preview: SessionPreview,
  queued: Queued,
  flushes: TransactionFlushes,
): Promise<Queued> {
  const { caller, access } = preview
  const { command, args, keyspace } = queued
  try {
    recheckIfPermissionsChanged(caller.login, queued)
  } catch (error) {
    return answered(queued, partError(error))
  }
  try {
    await preview.add(command.spec, args)
    const flushed = command.spec.admitFlush?.(caller, args, keyspace, access.directory)
    if (flushed === undefined) return { ...queued, caller, followsFlush: flushes.has(keyspace) }
    return { ...queued, command: await flushes.add(command.spec, flushed) }
  } catch (error) {
    if (error instanceof ReplyError) return answered(queued, error)
    throw error
  }
}

function namedKeys({ command, args }: Queued): readonly Buffer[] {
  return namedKeysOf(command.spec, args)
}

/** Whether a command names keys, even if it cannot run within the transaction. */
function isAboutKeys({ spec }: Command): boolean {
  return spec.keys !== undefined || spec.multiKey !== undefined
}

/** Whether a command reads or changes keys within the transaction. */
function isOnKeys({ command: { spec } }: Queued): boolean {
  return spec.plan !== undefined || spec.multiKey !== undefined
}

/**
 * Runs the scans before the transaction starts, so that they do not use up its time limit. For each
 * scan, adds an operation to `operations` that returns the scan's reply.
 * @throws ReplyError EXECABORT if the node refuses a scan.
 */
async function addScans(
  session: RespSession,
  queue: readonly Queued[],
  calls: readonly ScanCall[],
  operations: (MultiKeyOperation | ReplyError | undefined)[],
): Promise<void> {
  const size = new ReplySizeLimit(session)
  // Users see different keys, so they share no replies.
  const byCaller = new Map<RespSession, TransactionScans>()
  try {
    for (const call of calls) {
      const { caller = session, followsFlush } = queue[call.number]!
      const scans = byCaller.get(caller) ?? new TransactionScans()
      byCaller.set(caller, scans)
      if (!followsFlush && !scans.has(call)) size.take(bytesIn(await scans.fetch(caller, call)))
      operations[call.number] = (keys) => scans.replyTo(caller, keys, call)
    }
  } catch (error) {
    abort(error)
  }
}

/**
 * Parses the arguments of a command. If they are wrong, the error becomes this command's reply, and
 * the other commands still run.
 * @throws ReplyError EXECABORT if the arguments exceed a limit of the node.
 */
function parseOperation(
  command: Command,
  session: RespSession,
  args: readonly Buffer[],
): MultiKeyOperation | ReplyError {
  try {
    return operationOf(command, session, args)!
  } catch (error) {
    return isCommandError(error) ? error : abort(error)
  }
}

/** Throws CASSIO_NO_KEYSPACE if the command's keyspace was dropped since it was queued. */
function checkKeyspace({ command, keyspace }: Queued): void {
  if (isAboutKeys(command)) keyspace.check()
}

function recheckIfPermissionsChanged(
  login: Login,
  { command, args, permissions, keyspace }: Queued,
): void {
  if (login.permissions !== permissions) checkCommand(login, command.spec, args, keyspace)
}

/** Runs one command on its own. A reply that does not fit into `size` is replaced by an error. */
async function replyOf(
  session: RespSession,
  queued: Queued,
  size: ReplySizeLimit,
  turn: TurnLimit,
): Promise<Reply> {
  try {
    if (turn.isDue) await turn.yield()
    // An earlier command of the transaction may have been AUTH or ACL SETUSER.
    recheckIfPermissionsChanged(session.login, queued)
    checkKeyspace(queued)
    return limited(await queued.command.run(session, queued.args), size)
  } catch (error) {
    return partError(error)
  }
}

function limited(reply: Reply, size: ReplySizeLimit): Reply {
  const bytes = bytesIn(reply)
  return bytes <= SMALL_REPLY_BYTES || size.fits(bytes) ? reply : REPLY_DROPPED
}

/** Returns one command's error in a form that clients do not retry: the other commands have run. */
function partError(error: unknown): ReplyError {
  return unrepeatable(replyErrorOf(error as Error))
}

export function aborted(why: string): ReplyError {
  return new ReplyError(`EXECABORT Transaction discarded because of${why}`)
}

function abortedBy({ message, code }: ReplyError): ReplyError {
  return new ReplyError(aborted(`: ${message}`).message, code)
}

function abort(error: unknown): never {
  throw abortedBy(replyErrorOf(error as Error))
}

export const notInMulti = (command: string) => refusal(`${command} inside MULTI is not allowed`)
