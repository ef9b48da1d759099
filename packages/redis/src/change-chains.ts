import { checkWaiting, type KeyOperation } from '@cassiopeia/kv'
import type { CommandSpec } from './command'
import { changeKey, forward, toForward } from './forwarding'
import { bytesIn, type Reply } from './protocol/reply'
import { replyErrorOf } from './protocol/reply-errors'
import type { RequestReader } from './protocol/request-reader'
import type { RespSession } from './resp-session'

/**
 * Batches the commands of a Redis pipeline that change the same key into a chain. A chain is one
 * atomic operation (`KeyService.updateInOrder`), so its commands share a Paxos round and a sync:
 *
 * 1. A chain is open while its connection starts the requests that have arrived. A command joins
 *    the open chain of its key, unless that would hide a change from a watch or a blocked client.
 *    All other requests for that key wait, as `ReplyOrder` says.
 * 2. Then the chain runs, on this node, or on the node to which a contended key is forwarded.
 * 3. The operation may end early, if it takes too long or its replies get too large. The rest of
 *    the chain runs when all earlier answers are written and the client reads them.
 * 4. If the operation fails, all commands that have no answer yet fail with it.
 *
 * A connection never has two operations on one key in progress. So its commands keep their order
 * whatever happens to a round. Rejected: queueing a separate operation for each command. The key's
 * queue would reorder them: it lets an operation overtake another that waits for a lock, a later
 * ballot or memory.
 */

/** Commands that remove elements but lack `mayBeIdle`, by which `mayJoin` recognises pops. */
const STREAM_REMOVALS: ReadonlySet<string> = new Set(['xdel', 'xtrim'])

/** One command of a chain. */
interface Link {
  /** The request's number in the `ReplyOrder`. */
  readonly number: number
  readonly spec: CommandSpec
  readonly args: readonly Buffer[]
  readonly operation: KeyOperation<Reply>
}

export interface Chain {
  readonly key: Buffer
  readonly hash: number
  /** The commands that have no answer yet. */
  readonly links: Link[]
  bytes: number
}

export class ChangeChains {
  private readonly open: Chain[] = []
  /** Chains whose operation has ended early. */
  private readonly cut: Chain[] = []

  constructor(private readonly session: RespSession) {}

  /** Whether `start` must be called again when answers have been sent. */
  get isWaiting(): boolean {
    return this.cut.length > 0
  }

  /** Returns the chain that a request may join; undefined if the request needs a new chain. */
  find(
    spec: CommandSpec,
    hash: number,
    { source, starts, ends }: RequestReader,
  ): Chain | undefined {
    for (const chain of this.open) {
      if (chain.hash !== hash) continue
      const { length } = this.session.keyspace.prefix
      if (chain.key.compare(source, starts[1], ends[1], length) !== 0) continue
      return this.mayJoin(chain, spec) ? chain : undefined
    }
    return undefined
  }

  /**
   * Adds a command to a chain. Its spec must have `update`. The session's writer answers it.
   * @param found The result of `find`.
   * @throws ReplyError for wrong arguments.
   */
  add(found: Chain | undefined, hash: number, number: number, spec: CommandSpec, args: Buffer[]) {
    const key = args[0]!
    const operation = spec.plan!(args.slice(1), this.session.gateway.planContext, key)
    const chain = found ?? { key, hash, links: [], bytes: 0 }
    if (found === undefined) this.open.push(chain)
    chain.links.push({ number, spec, args, operation })
    for (const { length } of args) chain.bytes += length
  }

  /** Starts the open chains, and resumes one that ended early. Call it before yielding. */
  start(): void {
    const { open, cut } = this
    if (open.length > 0) for (const chain of open.splice(0)) this.run(chain)
    const { order, answers } = this.session.writer
    if (cut.length === 0 || answers.mustDrain) return
    const next = cut.findIndex(({ links }) => links[0]!.number === order.head)
    if (next >= 0) this.resume(cut.splice(next, 1)[0]!)
  }

  /** Runs the rest of a chain. Checks that its keyspace was not dropped during the wait. */
  private resume(chain: Chain): void {
    try {
      this.session.keyspace.check()
      checkWaiting(this.session)
    } catch (error) {
      this.answer(chain, new Array(chain.links.length).fill(error))
      return
    }
    this.run(chain)
  }

  private mayJoin({ key, bytes }: Chain, { name, update }: CommandSpec): boolean {
    const { chainBytesMax, keyService, waiters } = this.session.gateway
    // A chain stores only its last value, so a watch would get one event for all its commands.
    if (bytes >= chainBytesMax || keyService.isFollowed(key)) return false
    // A blocked client must get its chance at a new element before the chain removes it again.
    const mayRemove = update!.mayBeIdle === true || STREAM_REMOVALS.has(name)
    return !(mayRemove && waiters.has(key))
  }

  private run(chain: Chain): void {
    const { session } = this
    const { key, links } = chain
    const { keyService, waiters } = session.gateway
    if (links.length === 1 && !keyService.isPassedOn(key)) {
      this.runSingle(key, links[0]!)
      return
    }
    const runLocally = () => {
      const operations = links.map(({ operation }) => operation)
      const mayBeIdle = links.every(({ spec }) => spec.update!.mayBeIdle === true)
      return keyService.updateInOrder(key, operations, bytesIn, mayBeIdle, session.level, session)
    }
    const forwarder = (deadlineMs: number) => {
      const commands = links.map(({ spec, args }) => toForward(session, spec, args))
      return forward(session, { commands }, deadlineMs, [key]) as
        | Promise<readonly Reply[]>
        | undefined
    }
    changeKey<readonly (Reply | Error)[]>(session, key, forwarder, runLocally).then(
      (replies) => {
        waiters.wake(key)
        this.answer(chain, replies)
      },
      (error: Error) => this.answer(chain, new Array(links.length).fill(error)),
    )
  }

  private runSingle(key: Buffer, { number, spec, operation }: Link): void {
    const { gateway, writer, level } = this.session
    const { mayBeIdle = false } = spec.update!
    gateway.keyService.update(key, operation, { level, mayBeIdle, client: this.session }).then(
      (reply) => {
        gateway.waiters.wake(key)
        writer.answerInTurns(number, reply)
      },
      (error: Error) => writer.answer(number, replyErrorOf(error)),
    )
  }

  private answer(chain: Chain, replies: readonly (Reply | Error)[]): void {
    const { links } = chain
    const { writer } = this.session
    for (let i = 0; i < replies.length; i += 1) {
      const reply = replies[i]
      writer.answerInTurns(links[i]!.number, reply instanceof Error ? replyErrorOf(reply) : reply)
    }
    if (replies.length === links.length) return
    links.splice(0, replies.length)
    this.cut.push(chain)
    this.session.goOn()
  }
}
