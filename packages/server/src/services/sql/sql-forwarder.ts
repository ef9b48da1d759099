import { sleep } from '@cassiopeia/env'
import type { NodeContext, PeerCalls, PeerLink } from '@cassiopeia/kv'
import { CassioError, type ErrorCode, errorFromWire, machineOf } from '@cassiopeia/protocol'
import {
  CALL_GRACE_MS,
  type ForwardedRequest,
  type LaneCall,
  type PollAnswer,
  type Reply,
} from './lane-calls'
import {
  MAY_BE_APPLIED,
  type SqlListener,
  type SqlRequest,
  type SqlServer,
  type SqlStream,
} from './node-view'
import type { Resumable, ResumableIds } from './resumable'
import { type Encoded, isWrite, type RequestMethod, type SubscribeMethod } from './thread/messages'

/** Lane 0 answers a poll after this time even without events. */
const POLL_MS = 2_000
/** The timeout of the calls that run no statement. */
const CALL_MS = 10_000
/** A request by HTTP waits this long for the supervisor to start lane 0 again. */
const RESTART_MS = 5_000
const LOOK_EVERY_MS = 50

interface Feed {
  readonly id: string
  readonly opened: Promise<unknown>
  readonly listeners: Map<number, SqlListener>
}

/**
 * Passes the SQL of a lane to lane 0 of its machine: see `lane-calls.ts`.
 *
 * Without lane 0, the machine serves no SQL, and the SDK goes to another one. A view in this lane
 * would exceed the lane's memory, and the view of another machine may lack the caller's last write.
 */
export class SqlForwarder implements SqlServer {
  staleMs = 0
  readonly resumable: ResumableIds = {
    get: async (id) => (await this.call<Resumable | undefined>({ do: 'recall', id })).answer,
    setNewest: (id, known) => this.call({ do: 'remember', id, known }),
  }
  private feed: Feed | undefined
  private lastNumber = 0
  /** Tells this lane's requests from those of other lanes. */
  private readonly id: string

  constructor(
    private readonly node: NodeContext,
    private readonly calls: PeerCalls,
  ) {
    this.id = node.transport.random.bytes(16).toString('hex')
  }

  async ask(method: RequestMethod, request: SqlRequest): Promise<Encoded> {
    await this.untilRestarted(request)
    const { login, deadlineMs } = request
    const target = { feed: this.id, number: ++this.lastNumber }
    const call = { do: 'ask', method, ...target, ...forwarded(request) } as const
    // A write needs its permissions until it commits.
    const unfollow = login.follow(() => {
      this.call({ do: 'recheck', ...target, login: login.forwarded() }).catch(() => {})
    })
    return (await this.call(call, deadlineMs).finally(unfollow)).parts
  }

  async follow(
    method: SubscribeMethod,
    request: SqlRequest,
    listener: SqlListener,
  ): Promise<SqlStream | undefined> {
    await this.untilRestarted(request)
    this.feed ??= this.openFeed()
    const { id, opened, listeners } = this.feed
    const { login } = request
    const target = { feed: id, number: ++this.lastNumber }
    let name: string | null | undefined
    let failure: CassioError | undefined
    let checked = login.permissions
    const close = () => {
      if (!listeners.delete(target.number)) return
      unfollow()
      this.call({ do: 'unfollow', ...target }).catch(() => {})
    }
    const onEnd = (error: CassioError) => {
      if (name !== undefined && listeners.has(target.number)) listener.onEnd(error)
      failure ??= error
      close()
    }
    const recheck = () => {
      if (login.ended !== undefined) onEnd(login.ended)
      else if (login.permissions !== checked && name !== undefined) {
        checked = login.permissions
        this.call({ do: 'recheck', ...target, login: login.forwarded() }).catch(onEnd)
      }
    }
    const unfollow = login.follow(recheck)
    listeners.set(target.number, { onEvent: (event) => listener.onEvent(event), onEnd })
    try {
      await opened
      const call = { do: 'follow', method, ...target, ...forwarded(request) } as const
      name = (await this.call<string | null>(call, request.deadlineMs)).answer
      if (failure !== undefined) throw failure
      if (name === null) return void close()
      recheck()
      return { name, close }
    } catch (error) {
      close()
      throw error
    }
  }

  endStreams(error: CassioError): void {
    const { feed } = this
    if (feed === undefined) return
    this.feed = undefined
    this.staleMs = 0
    for (const listener of [...feed.listeners.values()]) listener.onEnd(error)
    this.call({ do: 'unfollow', feed: feed.id }).catch(() => {})
  }

  private openFeed(): Feed {
    const id = this.node.transport.random.bytes(16).toString('hex')
    const opened = this.call({ do: 'poll', feed: id, answered: 0, waitMs: 0 })
    const feed: Feed = { id, opened, listeners: new Map() }
    void this.poll(feed)
    return feed
  }

  /** Delivers the events of a feed, until the feed has no subscriptions or fails. */
  private async poll(feed: Feed): Promise<void> {
    let reason = 'the subscriptions have ended'
    try {
      await feed.opened
      for (let answered = 1; feed.listeners.size > 0; answered += 1) {
        const call = { do: 'poll', feed: feed.id, answered, waitMs: POLL_MS } as const
        const { answer, parts } = await this.call<PollAnswer>(call)
        this.staleMs = answer.staleMs
        for (const [number, count] of answer.events) {
          const event = typeof count === 'number' ? parts.splice(0, count) : undefined
          if (event === undefined) feed.listeners.get(number)?.onEnd(errorFromWire(count))
          else feed.listeners.get(number)?.onEvent(event)
        }
      }
    } catch (error) {
      reason = (error as Error).message
    }
    // After this code, clients subscribe again.
    if (this.feed === feed) this.endStreams(new CassioError('CASSIO_CLOSED', reason))
  }

  private async call<Answer>(
    call: LaneCall,
    deadlineMs?: number,
  ): Promise<{ answer: Answer; parts: Buffer[] }> {
    const peer = this.firstLane()
    if (peer === undefined) throw laneError('CASSIO_UNAVAILABLE', 'is down')
    const nowMs = this.node.transport.time.refresh()
    const timeoutMs = deadlineMs === undefined ? CALL_MS : deadlineMs - nowMs + CALL_GRACE_MS
    const mayApply = call.do === 'ask' && isWrite(call.method)
    const method = mayApply ? 'lane-sql-write' : 'lane-sql'
    const send = (each: LaneCall, ms: number) =>
      this.calls.call(peer, method, each, ms).catch(({ code, message }: CassioError) => {
        const shown = code === 'CASSIO_TIMEOUT' ? code : 'CASSIO_UNAVAILABLE'
        throw laneError(shown, `has not answered: ${message}`, mayApply)
      }) as Promise<Reply<Answer>>
    let reply = await send(call, Math.max(1, timeoutMs))
    if (reply.error !== undefined) throw errorFromWire(reply.error)
    const whole = { answer: reply.answer!, parts: [...(reply.parts ?? [])] }
    while (reply.rest !== undefined) {
      reply = await send({ do: 'continue', rest: reply.rest }, CALL_MS)
      whole.parts.push(...reply.parts!)
    }
    return whole
  }

  /** Only callers by HTTP wait, because they may know no other machine. */
  private async untilRestarted({ form, deadlineMs }: SqlRequest): Promise<void> {
    const { time, timers } = this.node.transport
    const untilMs = Math.min(deadlineMs, time.nowMs + RESTART_MS)
    while (!this.node.isStopping) {
      if (form !== 'json' || this.firstLane() !== undefined || time.refresh() >= untilMs) return
      await sleep(timers, LOOK_EVERY_MS)
    }
    throw new CassioError('CASSIO_CLOSED', 'the node is stopping')
  }

  private firstLane(): PeerLink | undefined {
    const { view } = this.node
    const own = view.memberAt(view.ownIndex)
    const seat = view.everyone.find((each) => {
      const member = view.memberAt(each)!
      return !member.lane && machineOf(member) === own?.machine && view.isLive(each)
    })
    return seat === undefined ? undefined : view.peers[seat]
  }
}

/** @throws CassioError CASSIO_UNAUTHORIZED if the login has ended. */
function forwarded({ params, form, what, login }: SqlRequest): ForwardedRequest {
  login.check('login', what)
  return { params, form, what, login: login.forwarded() }
}

function laneError(code: ErrorCode, state: string, mayApply = false): CassioError {
  const details = mayApply ? MAY_BE_APPLIED : { advice: 'Try again, or ask another machine.' }
  const message = `lane 0, which runs the SQL of this machine, ${state}`
  return new CassioError(code, message, details)
}
