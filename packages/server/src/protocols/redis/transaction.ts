import {
  CassioError,
  type ConsistencyCode,
  invariant,
  ownRefusal,
  type Permissions,
  refusal,
} from '@cassiopeia/protocol'
import type { ClientAccount } from '../../base/transport/client-budget'
import type { Login } from '../../cluster/access/login'
import { byName } from '../../replication/transactions/transaction-job'
import type { ClientKeyspace } from '../../services/keys/client-keyspace'
import { READ_ONLY_ERROR } from '../../services/keys/request-guards'
import type { TransactionKeys } from '../../services/keys/transaction-keys'
import { checkCommand, checkKey } from './check-command'
import { Command, type Flushes, type MultiKeyOperation } from './command'
import { EarlyCommands, MAY_RUN_EARLY } from './early-commands'
import { forward, wordsOf } from './forwarding'
import { forEach, ReplySizeLimit } from './key-batch'
import { CommandRunner, keysOf, operationOf } from './multi-key-command'
import { maySplitAfter, warnNotAtomic } from './not-atomic'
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
import { wideOptions } from './wide-transaction'

interface Queued {
  readonly command: Command
  readonly args: Buffer[]
  /** The permissions with which the command was checked when it was queued. */
  readonly permissions: Permissions
  readonly keyspace: ClientKeyspace
  /** The value of `Transaction.level` when the command was queued. */
  readonly level: ConsistencyCode | undefined
  /** The login at the command's place. Only `prepare` sets it. */
  readonly login?: Login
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
  private readonly queue: Queued[] = []
  /** Set by `prepare`. Another node could not run its result, so that is never forwarded. */
  private isPrepared = false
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
   * run after the commit. For the exceptions, see `early-commands.ts` and `runInSteps`.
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
    const usesKeys = watched.size > 0 || queue.some(isOnKeys)
    if (!keyService.isAtomic || !usesKeys) return this.runEach(session, watched)
    if (!queue.slice(0, dataEnd(queue)).some(isBarrier)) return this.runWhole(session, watched)
    return this.part(queue)
      .runPrepared(session, watched)
      .catch((error: unknown) => {
        if (!maySplitAfter(error, queue.some(isFlush))) throw error
        return this.runInSteps(session, watched)
      })
  }

  /** Returns a transaction of these commands. Preparing it leaves this transaction unchanged. */
  private part(queue: readonly Queued[]): Transaction {
    const part = new Transaction(this.account, this.keyspace)
    part.commandCount = this.commandCount
    for (const queued of queue) {
      part.queue.push(queued)
      for (const { length } of queued.args) part.bytes += length
    }
    return part
  }

  /**
   * Runs a queue that cannot be one transaction. An error would break programs that were written
   * for earlier releases.
   *
   * Each barrier runs alone, and the commands between two barriers are one transaction. If the node
   * refuses that too, they run one by one, unless no command on keys follows any barrier.
   */
  private async runInSteps(session: RespSession, watched: Watched): Promise<Reply> {
    // A barrier cannot be undone. The first step on data checks the watched keys again.
    if (await hasChanged(session, watched)) return NO_ARRAY
    warnNotAtomic(session, 'MULTI')
    const mayRunEach = this.queue.findIndex(isBarrier) < this.queue.findLastIndex(isOnKeys)
    const steps = splitAtBarriers(this.queue)
    const first = steps.find((step) => dataEnd(step) > 0)
    const replies: Reply[] = []
    const turn = new TurnLimit(session.gateway.node.transport)
    const size = new ReplySizeLimit(session)
    for (const step of steps) {
      if (turn.isDue) await turn.yield()
      const guards = step === first ? watched : NOTHING_WATCHED
      const runEach = (queue: readonly Queued[]) => this.part(queue).runEach(session, guards)
      const recover = (error: unknown) => {
        if (mayRunEach && maySplitAfter(error, false)) return runEach(step)
        const reply = partError(error)
        if (step === first) throw reply
        // Later steps depend on this step's commands without keys, such as SELECT.
        return runEach(step.map((each) => (isOnKeys(each) ? answered(each, reply) : each)))
      }
      const more = await (step.some(isOnKeys)
        ? this.part(step).runPrepared(session, guards).catch(recover)
        : runEach(step))
      if (more === NO_ARRAY) return more
      for (const reply of more as Reply[]) replies.push(limited(reply, size))
    }
    return replies
  }

  /** Prepares and runs the transaction. Unless it commits, AUTH and HELLO are undone. */
  private async runPrepared(session: RespSession, watched: Watched): Promise<Reply> {
    const { login, version, name } = session
    let reply: Reply = NO_ARRAY
    try {
      await this.prepare(session, dataEnd(this.queue)).catch(abort)
      reply = await this.runWhole(session, watched)
      return reply
    } finally {
      if (reply === NO_ARRAY) {
        session.auth.restore(login)
        session.version = version
        session.name = name
      }
    }
  }

  /**
   * Checks the commands before `end` for the user at their place, and runs the early ones. A
   * command that has run or is forbidden is replaced by its reply, and a flush by its atomic form.
   */
  private async prepare(session: RespSession, end: number): Promise<void> {
    const { queue } = this
    const early = new EarlyCommands()
    const size = new ReplySizeLimit(session)
    const turn = new TurnLimit(session.gateway.node.transport)
    const named = queue.flatMap(namedKeys)
    const flushes: Flushes = { named, listedIds: new Set(), listedCount: 0 }
    this.isPrepared = true
    for (const [i, queued] of queue.slice(0, end).entries()) {
      queue[i] = early.add(queued.command.spec, queued.args, session.login.user)
        ? answered(queued, await replyOf(session, queued, size, turn))
        : await admitted(session, { ...queued, login: session.login }, flushes)
    }
    const { permissions } = session.login
    for (let i = 0; i < end; i += 1) queue[i] = { ...queue[i]!, permissions }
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
      if (!isOnKeys(queued)) return undefined
      return parseOperation(queued.command, sessionAt(session, queued), queued.args)
    })
    const scans = this.scansAmongKeys()
    if (scans.length > 0) await addScans(session, scans, operations)
    const names = [...watched.keys()].map((name) => Buffer.from(name, 'latin1'))
    const parsed = this.queue.filter((_, i) => typeof operations[i] === 'function')
    const known = [...names, ...parsed.flatMap(({ command, args }) => keysOf(command.spec, args))]
    const { node, deadlineMs } = session.gateway
    const lease = node.ttlLease.waitForKeys(
      parsed.map(({ keyspace }) => keyspace.prefix),
      deadlineMs,
    )
    if (lease !== undefined) await lease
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
      elsewhere: scans.length === 0 && !this.isPrepared ? forwarder : undefined,
      ...(this.isPrepared && wideOptions(session, byName(known).size)),
      line: session,
      client: session,
      supplyFor: (error) => {
        const supply = supplyScan(sessionAt(session, stopped), error)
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

function isFlush({ command: { spec } }: Queued): boolean {
  return spec.atomicFlush !== undefined
}

/** Whether a command has no keys, but later commands on keys must not overtake it. */
function isBarrier(queued: Queued): boolean {
  return isFlush(queued) || MAY_RUN_EARLY.has(queued.command.spec.name)
}

/** Returns the index after the last flush or command on keys. */
function dataEnd(queue: readonly Queued[]): number {
  return queue.findLastIndex((each) => isOnKeys(each) || isFlush(each)) + 1
}

function splitAtBarriers(queue: readonly Queued[]): Queued[][] {
  const steps: Queued[][] = [[]]
  for (const queued of queue) {
    if (isBarrier(queued)) steps.push([queued], [])
    else steps.at(-1)!.push(queued)
  }
  return steps
}

/** Returns a stand-in for a command whose reply is known. Like PING, it needs no grant. */
function answered(queued: Queued, reply: Reply): Queued {
  const { group, since, summary } = queued.command.spec
  const spec = { name: 'ping', arity: 1, flags: [], group, since, summary, run: () => reply }
  return { ...queued, command: new Command(spec), args: [] }
}

/** Returns a command in the form that the transaction runs. @throws if the node refuses it. */
async function admitted(session: RespSession, queued: Queued, flushes: Flushes): Promise<Queued> {
  const { command, args, keyspace } = queued
  try {
    recheckIfPermissionsChanged(session.login, queued)
  } catch (error) {
    return answered(queued, partError(error))
  }
  try {
    const flush = await command.spec.atomicFlush?.(session, command, args, keyspace, flushes)
    return flush === undefined ? queued : { ...queued, command: flush }
  } catch (error) {
    if (error instanceof ReplyError) return answered(queued, error)
    throw error
  }
}

/** Returns a read-only view of the session, with the login that it had at a command's place. */
function sessionAt(session: RespSession, queued: Queued | undefined): RespSession {
  const { login = session.login } = queued ?? {}
  return login === session.login ? session : Object.create(session, { login: { value: login } })
}

function namedKeys({ command, args }: Queued): readonly Buffer[] {
  try {
    return keysOf(command.spec, args)
  } catch {
    // The command reports its wrong arguments when it runs.
    return []
  }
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
