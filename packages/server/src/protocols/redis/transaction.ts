import {
  CassioError,
  type ConsistencyCode,
  invariant,
  KeySet,
  ownRefusal,
  type Permissions,
  refusal,
} from '@cassiopeia/protocol'
import type { ClientAccount } from '../../base/transport/client-budget'
import type { Login } from '../../cluster/access/login'
import type { ClientKeyspace } from '../../services/keys/client-keyspace'
import { READ_ONLY_ERROR } from '../../services/keys/request-guards'
import type { TransactionKeys } from '../../services/keys/transaction-keys'
import { checkCommand, checkKey } from './check-command'
import { Command, type MultiKeyOperation } from './command'
import { forward, wordsOf } from './forwarding'
import { forEach, ReplySizeLimit } from './key-batch'
import { CommandRunner, keysOf, operationOf } from './multi-key-command'
import { bytesIn, NO_ARRAY, type Reply, ReplyError } from './protocol/reply'
import { isCommandError, replyErrorOf, unrepeatable } from './protocol/reply-errors'
import type { RespSession } from './resp-session'
import {
  isScan,
  type ScanCall,
  ScanNeeded,
  supplyScan,
  TransactionScans,
} from './transaction-scans'
import { TurnLimit } from './turn-limit'

interface Queued {
  readonly command: Command
  readonly args: Buffer[]
  /** The permissions with which the command was checked when it was queued. */
  readonly permissions: Permissions
  readonly keyspace: ClientKeyspace
  /** The value of `Transaction.level` when the command was queued. */
  readonly level: ConsistencyCode | undefined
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
/**
 * Commands that run before the commit. Most change what later commands may do or answer.
 * CASSIO.EXPLAIN must not show the changes of later commands.
 */
const EARLY: ReadonlySet<string> = new Set(['auth', 'hello', 'acl', 'cassio.explain'])
/** Commands without keys that do the same for every user who may run them. */
const SAME_FOR_ALL: ReadonlySet<string> = new Set([
  'select',
  'publish',
  'ping',
  'echo',
  'cassio.consistency',
])
/** Limits the flushes within one transaction, since each keeps a list of keys. */
const FLUSHES_MAX = 16
const NOTHING_WATCHED: Watched = new Map()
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
  private queue: Queued[] = []
  /** Set by `part`. Another node could not run a part, so it is never forwarded. */
  private isPart = false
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
   * Runs the commands in order, as one atomic transaction. Commands without keys, such as PUBLISH,
   * run after the commit. For the exceptions, see `runPrepared`.
   *
   * @returns the replies, or NO_ARRAY if a watched key has changed.
   * @throws ReplyError EXECABORT if the node refuses a command of an atomic transaction. Nothing
   *   has changed then.
   */
  run(session: RespSession, watched: Watched): Promise<Reply> {
    const { keyService, node } = session.gateway
    const { queue } = this
    invariant(!this.isAborted, 'a transaction with a refused command is not run')
    this.checkAgain(session, watched)
    if (node.settings.respAtomicOnly && queue.length > 1) checkIsolated(queue, keyService.isAtomic)
    const keysEnd = queue.findLastIndex(isOnKeys) + 1
    if (!keyService.isAtomic || keysEnd + watched.size === 0) return this.runEach(session, watched)
    const needsPreparing = queue.some(
      (each, i) => i < keysEnd && (isFlush(each) || runsEarly(each)),
    )
    if (!needsPreparing) return this.runWhole(session, watched)
    return this.runParts(session, watched, splitAtBarriers(queue, keysEnd))
  }

  private part(queue: Queued[]): Transaction {
    const part = new Transaction(this.account, this.keyspace)
    part.queue = queue
    part.bytes = this.bytes
    part.commandCount = this.commandCount
    part.isPart = true
    return part
  }

  /** Runs each part as a transaction. The first part that uses data checks the watched keys. */
  private async runParts(
    session: RespSession,
    watched: Watched,
    parts: Queued[][],
  ): Promise<Reply> {
    // AUTH and the like cannot be undone, so check before they run too.
    if (await hasChanged(session, watched)) return NO_ARRAY
    const onData = parts.filter((part) => part.some((each) => isOnKeys(each) || isFlush(each)))
    if (onData.length > 1) warnNotAtomic(session)
    const replies: Reply[] = []
    try {
      for (const part of parts) {
        const guards = part === onData[0] ? watched : NOTHING_WATCHED
        const more = await this.part(part).runPrepared(session, guards)
        if (more === NO_ARRAY) return more
        for (const reply of more as Reply[]) replies.push(reply)
      }
    } catch (error) {
      throw partError(error)
    }
    return replies
  }

  /**
   * Runs a queue in which a command on keys may follow a flush or a command that `runsEarly`:
   *
   * 1. The early commands run.
   * 2. Each flush becomes a delete of the present keys, and the queue runs as one transaction.
   * 3. If that is too large, the flushes run on their own, with transactions between them.
   * 4. If the node refuses such a transaction, its commands run one by one. An error would break
   *    programs that were written for earlier releases.
   */
  private async runPrepared(session: RespSession, watched: Watched): Promise<Reply> {
    if (!this.queue.some(isOnKeys)) return this.runEach(session, watched)
    await this.runEarly(session)
    try {
      const queue = await withAtomicFlushes(session, this.queue).catch(() => undefined)
      if (queue !== undefined) return await this.part(queue).runWhole(session, watched)
    } catch (error) {
      const { applied, code, message } = error as CassioError
      if (code === 'CASSIO_TIMEOUT' || code === 'CASSIO_UNAVAILABLE') throw error
      if (applied !== 'none' && !message.startsWith('EXECABORT')) throw error
    }
    if (this.queue.some(isFlush)) return this.runParts(session, watched, splitAtFlushes(this.queue))
    warnNotAtomic(session)
    return this.runEach(session, watched)
  }

  /**
   * Runs the early commands, and checks the others for the user at their place in the queue. A
   * command that has run or is forbidden is replaced by its reply.
   */
  private async runEarly(session: RespSession): Promise<void> {
    const { queue } = this
    const end = queue.findLastIndex(isOnKeys) + 1
    const size = new ReplySizeLimit(session)
    const turn = new TurnLimit(session.gateway.node.transport)
    for (const [i, queued] of queue.slice(0, end).entries()) {
      try {
        if (runsEarly(queued)) {
          queue[i] = answered(queued, await replyOf(session, queued, size, turn))
        } else recheckIfPermissionsChanged(session.login, queued)
      } catch (error) {
        queue[i] = answered(queued, partError(error))
      }
    }
    const { permissions } = session.login
    this.queue = queue.map((each, i) => (i < end ? { ...each, permissions } : each))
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
    // EXEC has just released the commands' memory. Charge it again while they wait.
    this.account.take(this.bytes, 'split the transaction')
    try {
      await largeTransactions.enter(this.bytes, deadlineMs)
    } finally {
      this.account.give(this.bytes)
    }
    try {
      return await this.runAtomically(session, watched)
    } finally {
      largeTransactions.give(this.bytes)
    }
  }

  private async runAtomically(session: RespSession, watched: Watched): Promise<Reply> {
    for (const queued of this.queue) checkKeyspace(queued)
    const operations = this.queue.map((queued) => {
      return isOnKeys(queued) ? parseOperation(queued.command, session, queued.args) : undefined
    })
    const scans = this.scansAmongKeys()
    if (scans.length > 0) await addScans(session, scans, operations)
    const names = [...watched.keys()].map((name) => Buffer.from(name, 'latin1'))
    const parsed = this.queue.filter((_, i) => typeof operations[i] === 'function')
    const known = [...names, ...parsed.flatMap(({ command, args }) => keysOf(command.spec, args))]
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
    const operation = (keys: TransactionKeys): Reply[] | undefined => {
      const same = names.map((name) => keys.hasVersion(name, watched.get(name.toString('latin1'))!))
      if (same.includes(false)) return undefined
      let left = session.gateway.node.settings.outputBytesMax - session.outputBytes
      const turn = new TurnLimit(session.gateway.node.transport)
      const runner = new CommandRunner(keys)
      const replies = operations.map((operation) => {
        turn.check()
        const reply = typeof operation === 'function' ? runner.run(operation) : operation
        left -= bytesIn(reply)
        if (left > 0) return reply
        const message = 'the answers would be too large; split the transaction'
        throw new CassioError('CASSIO_OVERLOADED', message)
      })
      if (runner.refusal instanceof ScanNeeded) throw runner.refusal
      if (runner.refusal !== undefined) throw abortedBy(runner.refusal)
      return replies
    }
    const replies = await session.gateway.keyService.transact(operation, known, {
      elsewhere: scans.length === 0 && !this.isPart ? forwarder : undefined,
      line: session,
      client: session,
      supplyFor: (error) => {
        const supply = supplyScan(session, error)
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

  private async runEach(session: RespSession, watched: Watched): Promise<Reply> {
    if (await hasChanged(session, watched)) return NO_ARRAY
    return this.runRemaining(session, [], [])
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
  const commands = queued.map(({ command, args }) => wordsOf(session, command.spec, args))
  const versions = [...watched].map(
    ([name, before]) => [Buffer.from(name, 'latin1'), before] as const,
  )
  const passed = { commands, watched: versions, isTransaction: true, level }
  return forward(session, passed, deadlineMs, keys)
}

/** The gateways that have logged the warning below. Each logs it once. */
const warned = new WeakSet<object>()

function warnNotAtomic({ gateway, remote }: RespSession): void {
  if (warned.has(gateway)) return
  warned.add(gateway)
  const advice = 'Send FLUSHDB, FLUSHALL, AUTH, HELLO, ACL and CASSIO.EXPLAIN outside MULTI.'
  gateway.repeatedLines.warn('a MULTI is not atomic: it runs in several steps', { remote, advice })
}

function isFlush({ command: { spec } }: Queued): boolean {
  return spec.atomicFlush !== undefined
}

function runsEarly({ command }: Queued): boolean {
  return EARLY.has(command.spec.name)
}

/** Returns a stand-in for a command whose reply is known. Like PING, it needs no grant. */
function answered(queued: Queued, reply: Reply): Queued {
  const { group, since, summary } = queued.command.spec
  const spec = { name: 'ping', arity: 1, flags: [], group, since, summary, run: () => reply }
  return { ...queued, command: new Command(spec), args: [] }
}

/** Applies `atomicFlush` to the flushes that keys follow. Undefined if one is too large. */
async function withAtomicFlushes(
  session: RespSession,
  queue: readonly Queued[],
): Promise<Queued[] | undefined> {
  if (queue.filter(isFlush).length > FLUSHES_MAX) return undefined
  const result = [...queue]
  let used: Buffer[] | undefined
  for (const [i, queued] of queue.slice(0, queue.findLastIndex(isOnKeys) + 1).entries()) {
    if (!isFlush(queued)) continue
    used ??= queue.flatMap(({ command, args }) => keysOf(command.spec, args))
    const command = await queued.command.spec.atomicFlush!(
      session,
      queued.command,
      queued.args,
      queued.keyspace,
      used,
    )
    if (command === undefined) return undefined
    result[i] = { ...queued, command }
  }
  return result
}

function splitAtFlushes(queue: readonly Queued[]): Queued[][] {
  const parts: Queued[][] = [[]]
  for (const queued of queue) {
    if (isFlush(queued)) parts.push([queued], [])
    else parts.at(-1)!.push(queued)
  }
  return parts
}

/**
 * Begins a new part where an early command must not overtake the commands before it. Most queues
 * stay in one part.
 *
 * - A change of the user waits for scripts, scans and others that check permissions as they run.
 * - CASSIO.EXPLAIN shows what replicas have stored, so it waits for possible writes of its key.
 */
function splitAtBarriers(queue: readonly Queued[], keysEnd: number): Queued[][] {
  const parts: Queued[][] = [[]]
  let written = new KeySet()
  let mayUseAnyKey = false
  for (const [i, queued] of queue.entries()) {
    const { name, group, flags, prefixesIn } = queued.command.spec
    const mustWait: boolean =
      name === 'cassio.explain'
        ? mayUseAnyKey || written.has(queued.args[0]!.toString('latin1'))
        : mayUseAnyKey && mayChangeLogin(queued)
    if (mustWait && i < keysEnd) {
      parts.push([])
      written = new KeySet()
      mayUseAnyKey = false
    }
    parts.at(-1)!.push(queued)
    if (flags.includes('write')) for (const arg of queued.args) written.add(arg.toString('latin1'))
    mayUseAnyKey ||= isOnKeys(queued)
      ? group === 'scripting' || prefixesIn !== undefined
      : !EARLY.has(name) && !SAME_FOR_ALL.has(name)
  }
  return parts
}

function mayChangeLogin({ command: { spec }, args }: Queued): boolean {
  if (spec.name === 'acl') return /^(set|del)user$/i.test(String(args[0]))
  return (
    spec.name === 'auth' ||
    (spec.name === 'hello' && args.some((arg) => /^auth$/i.test(String(arg))))
  )
}

/** Whether a command names keys, even if it cannot run within the transaction. */
function isAboutKeys({ spec }: Command): boolean {
  return spec.keys !== undefined || spec.multiKey !== undefined
}

/** Whether a command reads or changes keys within the transaction. */
function isOnKeys({ command: { spec } }: Queued): boolean {
  return spec.plan !== undefined || spec.multiKey !== undefined
}

/** Enforces `respAtomicOnly`. @throws ReplyError EXECABORT if the queue cannot be atomic. */
function checkIsolated(queue: readonly Queued[], isAtomic: boolean): void {
  const outside = queue.find(
    (each) => !isOnKeys(each) && (isAboutKeys(each.command) || each.command.spec.alone === true),
  )
  if (outside === undefined && isAtomic) return
  const why =
    outside === undefined
      ? 'a node has an earlier version'
      : `${outside.command.spec.name.toUpperCase()} cannot be atomic with other commands`
  throw aborted(`: ${why}, and this node accepts only atomic transactions`)
}

/**
 * Runs the scans before the transaction starts, so that they do not use up its time limit. For each
 * scan, adds an operation to `operations` that returns the scan's reply.
 * @throws ReplyError EXECABORT if the node refuses a scan.
 */
async function addScans(
  session: RespSession,
  calls: readonly ScanCall[],
  operations: (MultiKeyOperation | ReplyError | undefined)[],
): Promise<void> {
  const [scans, size] = [new TransactionScans(), new ReplySizeLimit(session)]
  try {
    for (const call of calls) {
      if (!scans.has(call)) size.take(bytesIn(await scans.fetch(session, call)))
      operations[call.number] = (keys) => scans.replyTo(session, keys, call)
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
    // As on a Redis replica, a read-only node fails only the script that writes.
    if (error === READ_ONLY_ERROR) return replyErrorOf(READ_ONLY_ERROR)
    return isCommandError(error) ? error : abort(error)
  }
}

async function hasChanged(session: RespSession, watched: Watched): Promise<boolean> {
  const names = [...watched.keys()]
  if (names.length === 0) return false
  const stamps = await forEach(session, names, (name) =>
    session.gateway.keyService.versionOf(Buffer.from(name, 'latin1'), session.level),
  )
  return names.some((name, i) => watched.get(name) !== stamps[i])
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
    const reply = await queued.command.run(session, queued.args)
    const bytes = bytesIn(reply)
    return bytes <= SMALL_REPLY_BYTES || size.fits(bytes) ? reply : REPLY_DROPPED
  } catch (error) {
    return partError(error)
  }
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
