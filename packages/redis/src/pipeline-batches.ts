/**
 * Runs the pipelined commands of a connection as batches, which share their round trips and syncs.
 *
 * 1. A batch is open while its connection starts the requests that have arrived. If the connection
 *    keeps its full order, the batch takes commands on any keys, and all other requests wait for it.
 *    Otherwise each key has its own batch, which takes only atomic changes.
 * 2. The batch then runs in *steps*, one at a time. A step takes the first commands: as many as its
 *    limits allow, but none that would hide a change from a watch or from a blocked client.
 * 3. A step is one atomic operation if it has one key, and else one transaction. It may be forwarded
 *    as a whole. GETs go to `OrderedReads`, and commands that are quicker one by one run that way.
 * 4. A step may end early, if it takes too long or its replies get too large. The next step begins
 *    when all earlier answers are written, and the client reads them.
 * 5. If the node refuses a step or one of its commands, as at a limit or a quota, the commands that
 *    have not taken effect run one by one. So each gets the answer that it would get alone. An
 *    unknown outcome is the answer to all of them. So is a timeout, if the first times out alone too.
 *
 * Rejected: a transaction for each command, which `TransactionBatches` would commit together. A
 * contended key would then have all of them forwarded, and one at a time.
 */
import { type AtomicKeys, checkWaiting, type KeyOperation, nameOf } from '@cassiopeia/kv'
import { CassioError, KeyMap, KeySet, sizeFault } from '@cassiopeia/protocol'
import { type CommandSpec, type MultiKeyOperation, planOn } from './command'
import { changeKey, forward, toForward } from './forwarding'
import { CommandRunner, keysOf } from './multi-key-command'
import type { OrderedReads } from './ordered-reads'
import { bytesIn, type Reply } from './protocol/reply'
import { replyErrorOf } from './protocol/reply-errors'
import type { RespSession } from './resp-session'

/** A step has at most this many keys, which bounds its locks and its memory. */
const KEYS_MAX = 256
/** A step holds the values of its keys. So it has only as many keys as usually fill this size. */
const VALUE_BYTES_MAX = 1024 * 1024
/** A transaction ends once its replies have this size, so that the client reads them first. */
const REPLY_BYTES_MAX = 128 * 1024
/** A transaction also ends after this time, because the node serves nothing else meanwhile. */
const WORK_MS = 10
/** Round trips between nodes. A transaction that reads as well as writes takes one more. */
const Trips = Object.freeze({ plain: 1, atomic: 2, readingTransaction: 2, transaction: 4 })
/** A transaction on contended keys takes about this many attempts, unless it can be forwarded. */
const CONTENDED_ATTEMPTS = 4
const PLAIN_WRITES: ReadonlySet<string> = new Set(['set', 'setex', 'psetex'])
/** Commands that remove elements but lack `mayBeIdle`, by which `hidesChange` recognises pops. */
const STREAM_REMOVALS: ReadonlySet<string> = new Set(['xdel', 'xtrim'])

interface BatchedCommand {
  /** The request's number in the `ReplyOrder`. */
  readonly number: number
  readonly spec: CommandSpec
  readonly args: Buffer[]
  readonly keys: readonly Buffer[]
  readonly isWrite: boolean
  /** Whether it is a GET that `OrderedReads` can run. */
  readonly isGet: boolean
  /** Set if the command has one key. */
  readonly change: KeyOperation<Reply> | undefined
  readonly operation: MultiKeyOperation
}

export interface Batch {
  /** The hash of the batch's requests in the `ReplyOrder`. */
  readonly hash: number
  /** The commands that have no answer yet. */
  readonly commands: BatchedCommand[]
  /** How many of the first commands run one by one. */
  aloneCount: number
  /** Whether the last step has timed out without an effect. */
  hasTimedOut: boolean
}

interface Step {
  readonly commands: readonly BatchedCommand[]
  readonly keys: readonly Buffer[]
}

export class PipelineBatches {
  private readonly open: Batch[] = []
  /** The batches that are between two steps. */
  private readonly paused: Batch[] = []

  constructor(
    private readonly session: RespSession,
    private readonly reads: OrderedReads,
  ) {}

  get hasOpen(): boolean {
    return this.open.length > 0
  }

  /** Whether `start` must be called again when answers have been sent. */
  get isWaiting(): boolean {
    return this.paused.length > 0
  }

  /** Returns the open batch whose requests have this hash. */
  find(hash: number): Batch | undefined {
    for (const batch of this.open) if (batch.hash === hash) return batch
    return undefined
  }

  /**
   * Adds a command that has a `plan` or a `multiKey`. The session's writer answers it.
   * @param found The result of `find`.
   * @throws ReplyError for wrong arguments.
   */
  add(found: Batch | undefined, hash: number, number: number, spec: CommandSpec, args: Buffer[]) {
    const { session } = this
    const key = args[0]!
    const change = planOn(spec, args)?.(args.slice(1), session.gateway.planContext, key)
    const operation: MultiKeyOperation =
      change === undefined ? spec.multiKey!(session, args) : (at) => at.update(key, change)
    const keys = change === undefined ? keysOf(spec, args) : [key]
    const isWrite = spec.flags.includes('write')
    const isFormed = session.gateway.node.formedView !== undefined
    const isGet = spec.name === 'get' && isFormed && sizeFault(key.length) === undefined
    const batch = found ?? { hash, commands: [], aloneCount: 0, hasTimedOut: false }
    if (found === undefined) this.open.push(batch)
    batch.commands.push({ number, spec, args, keys, isWrite, isGet, change, operation })
  }

  /** Starts the open batches, and continues a paused one. Call it before yielding. */
  start(): void {
    const { open, paused } = this
    if (open.length > 0) for (const batch of open.splice(0)) this.run(batch)
    const { order, answers } = this.session.writer
    if (paused.length === 0 || answers.mustDrain) return
    const next = paused.findIndex(({ commands }) => commands[0]!.number === order.head)
    if (next >= 0) this.resume(paused.splice(next, 1)[0]!)
  }

  private resume(batch: Batch): void {
    const { session } = this
    const failAll = (error: Error) => this.fail(batch, batch.commands.length, error)
    try {
      session.keyspace.check()
      checkWaiting(session)
    } catch (error) {
      failAll(error as Error)
      return
    }
    if (!session.doubts.hasAny) this.run(batch)
    else session.doubts.settle(batch.commands[0]!.keys[0]).then(() => this.pause(batch), failAll)
  }

  private pause(batch: Batch): void {
    if (batch.commands.length === 0) return
    // A client may send a few commands and close without reading. They run as if they were together.
    if (this.session.closed && batch.aloneCount > 0) {
      this.resume(batch)
      return
    }
    this.paused.push(batch)
    this.session.goOn()
  }

  private run(batch: Batch): void {
    const step = batch.aloneCount > 0 ? undefined : this.nextStep(batch.commands)
    if (step !== undefined && this.isQuickerTogether(step)) {
      void this.runTogether(batch, step)
      return
    }
    if (step !== undefined) batch.aloneCount = step.commands.length
    if (batch.commands[0]!.isGet && !batch.hasTimedOut) this.runGets(batch)
    else void this.runAlone(batch)
  }

  private nextStep(all: readonly BatchedCommand[]): Step {
    const { batchBytesMax, batchWindow, keyService } = this.session.gateway
    const fitting = VALUE_BYTES_MAX / (keyService.values.usualBytes + 1)
    const keysMax = Math.min(KEYS_MAX, fitting, batchWindow.keysMax)
    const keys = new KeyMap<Buffer>()
    const written = new KeySet()
    let count = 0
    let bytes = 0
    for (const command of all) {
      const names = command.keys.map(nameOf)
      const added = names.reduce((sum, name) => sum + Number(!keys.has(name)), 0)
      const isFull = bytes >= batchBytesMax || (added > 0 && keys.size + added > keysMax)
      const hides = (key: Buffer, i: number) =>
        written.has(names[i]!) && this.hidesChange(command.spec, key)
      if (count > 0 && (isFull || (command.isWrite && command.keys.some(hides)))) break
      for (const [i, name] of names.entries()) {
        keys.set(name, command.keys[i]!)
        if (command.isWrite) written.add(name)
      }
      for (const { length } of command.args) bytes += length
      count += 1
    }
    return { commands: all.slice(0, count), keys: [...keys.values()] }
  }

  /** Whether some client must see a key's last change before this command changes it again. */
  private hidesChange({ name, update }: CommandSpec, key: Buffer): boolean {
    const { keyService, waiters } = this.session.gateway
    // A step stores only the key's last value, so a watch would get one event for both commands.
    if (keyService.isFollowed(key)) return true
    // A blocked client must get its chance at a new element before the step removes it again.
    const mayRemove = update === undefined || update.mayBeIdle || STREAM_REMOVALS.has(name)
    return mayRemove && waiters.has(key)
  }

  private isQuickerTogether({ commands, keys }: Step): boolean {
    if (commands.length === 1 || commands.every(({ isGet }) => isGet)) return false
    if (keys.length === 1 || this.session.gateway.isSoleReplica) return true
    let alone = 0
    for (const [i, command] of commands.entries()) {
      if (!command.isGet || !commands[i - 1]?.isGet) alone += tripsOf(command)
    }
    const writes = commands.filter(({ isWrite }) => isWrite).length
    if (writes === commands.length) return alone > Trips.transaction
    // Reads are not forwarded for contention: see `forwarding.ts`.
    const { keyService } = this.session.gateway
    const isContended =
      keys.some((key) => keyService.isPassedOn(key)) && !keyService.isFar({ keys })
    const together = writes === 0 ? Trips.readingTransaction : Trips.transaction + 1
    return alone > together * (isContended ? CONTENDED_ATTEMPTS : 1)
  }

  private runGets(batch: Batch): void {
    const { commands } = batch
    // A request with wrong arguments may lie between two commands.
    const first = commands[0]!.number
    const end = commands.findIndex(({ isGet, number }, i) => !isGet || number !== first + i)
    const gets = commands.splice(0, end < 0 ? commands.length : end)
    batch.aloneCount = Math.max(0, batch.aloneCount - gets.length)
    for (const { number, keys } of gets) this.reads.get(number, keys[0]!, 0, keys[0]!.length)
    this.pause(batch)
  }

  private async runAlone(batch: Batch): Promise<void> {
    const { spec, args } = batch.commands[0]!
    batch.aloneCount -= 1
    let reply: Reply | Error
    try {
      reply = await spec.run(this.session, args)
    } catch (error) {
      reply = error as Error
    }
    const replies: (Reply | Error)[] = [reply]
    // The cluster is stuck, and each further command would wait as long again.
    if (batch.hasTimedOut && (reply as CassioError | undefined)?.code === 'CASSIO_TIMEOUT') {
      const message = 'the command was not run, because those before it have timed out'
      const late = new CassioError('CASSIO_TIMEOUT', message, { applied: 'none' })
      for (; batch.aloneCount > 0; batch.aloneCount -= 1) replies.push(late)
    }
    batch.hasTimedOut = false
    this.answer(batch, replies)
  }

  private async runTogether(batch: Batch, step: Step): Promise<void> {
    const { commands, keys } = step
    const isOneKey = keys.length === 1 && commands.every(({ change }) => change !== undefined)
    let replies: readonly (Reply | Error)[] = []
    try {
      replies = await (isOneKey ? this.update(step) : this.transact(step))
    } catch (error) {
      const { code, applied } = error as CassioError
      if (applied === 'unknown') {
        this.fail(batch, commands.length, error as Error)
        return
      }
      batch.hasTimedOut = code === 'CASSIO_TIMEOUT'
    }
    if (replies.length === 0) batch.aloneCount = commands.length
    // The node has counted the step as one request, which would hide a pipeline's hot keys.
    const { hotKeys } = this.session.gateway.node
    for (const { keys: own, isWrite } of commands.slice(0, replies.length)) {
      if (own.length === 1 && hotKeys.isDue()) hotKeys.add(own[0]!, 0, own[0]!.length, isWrite)
    }
    this.answer(batch, replies)
  }

  private async update({ commands, keys }: Step): Promise<readonly (Reply | Error)[]> {
    const { session } = this
    const { keyService, waiters } = session.gateway
    const key = keys[0]!
    const changes = commands.map(({ change }) => change!)
    const mayBeIdle = commands.every(({ isWrite, spec }) => !isWrite || spec.update?.mayBeIdle)
    const replies = await changeKey<readonly (Reply | Error)[]>(
      session,
      key,
      this.forwarderFor(commands),
      () => keyService.updateInOrder(key, changes, bytesIn, mayBeIdle, session.level, session),
    )
    waiters.wake(key)
    return replies
  }

  /** Returns the replies of the commands that have run. None if the node refuses the first. */
  private async transact({ commands, keys }: Step): Promise<readonly Reply[]> {
    const { session } = this
    const { keyService, batchWindow, time } = session.gateway
    const program = (at: AtomicKeys): readonly Reply[] => {
      const runner = new CommandRunner(at)
      const endMs = time.refresh() + WORK_MS
      const replies: Reply[] = []
      let replyBytes = 0
      for (const { operation } of commands) {
        const reply = runner.run(operation)
        if (runner.refusal !== undefined) break
        const bytes = bytesIn(reply)
        keyService.values.observe(bytes)
        replies.push(reply)
        replyBytes += bytes
        if (replyBytes >= REPLY_BYTES_MAX || time.refresh() >= endMs) break
      }
      return replies
    }
    const options = { elsewhere: this.forwarderFor(commands), level: session.level }
    return batchWindow.run(keys.length, keyService.isFar({ keys }), () =>
      keyService.transact(program, keys, { ...options, client: session }),
    )
  }

  private forwarderFor(commands: readonly BatchedCommand[]) {
    const { session } = this
    return (deadlineMs: number, keys: readonly Buffer[]) => {
      const given = commands.map(({ spec, args }) => toForward(session, spec, args))
      return forward(session, { commands: given }, deadlineMs, keys) as
        | Promise<readonly Reply[]>
        | undefined
    }
  }

  private fail(batch: Batch, count: number, error: Error): void {
    this.answer(batch, new Array(count).fill(error))
  }

  /** Answers the first commands. */
  private answer(batch: Batch, replies: readonly (Reply | Error)[]): void {
    const { writer, doubts } = this.session
    for (const [i, { number, keys, isWrite }] of batch.commands
      .splice(0, replies.length)
      .entries()) {
      const reply = replies[i]
      if (isWrite && (reply as CassioError | undefined)?.applied === 'unknown') doubts.add(keys)
      writer.answerInTurns(number, reply instanceof Error ? replyErrorOf(reply) : reply)
    }
    this.pause(batch)
  }
}

/** Returns how many round trips a command takes alone. */
function tripsOf({ spec, change, isWrite }: BatchedCommand): number {
  if (change === undefined) return isWrite ? Trips.transaction : Trips.readingTransaction
  return isWrite && !PLAIN_WRITES.has(spec.name) ? Trips.atomic : Trips.plain
}
