import type { Timer } from '@cassiopeia/env'
import { Login, type NodeContext } from '@cassiopeia/kv'
import { CassioError, invalid, sumOf } from '@cassiopeia/protocol'
import { SqlFeeds } from './feeds'
import {
  CALL_GRACE_MS,
  type ForwardedRequest,
  type LaneCall,
  type PollAnswer,
  type Reply,
} from './lane-calls'
import type { SqlListener, SqlRequest, SqlServer } from './node-view'
import { type Encoded, type EncodingName, wireErrorOf } from './thread/messages'
import { type UnsentTotal, unreadError } from './unsent-output'

/** A larger reply would delay the other requests between the two lanes. */
const PIECE_BYTES = 1024 * 1024
/** The rest of a reply is dropped if its lane does not ask for it within this time. */
const REST_MS = 10_000

/** Serves the SQL of a machine's other lanes: see `lane-calls.ts`. */
export class SqlRelay {
  readonly feeds: SqlFeeds
  private readonly rests = new Map<string, { readonly parts: Encoded; readonly timer: Timer }>()
  /** The logins of subscribers and of requests in progress, by feed and number. */
  private readonly followed = new Map<string, { readonly login: Login; onChange(): void }>()

  constructor(
    private readonly node: NodeContext,
    private readonly sql: SqlServer,
    private readonly total: UnsentTotal,
  ) {
    this.feeds = new SqlFeeds(node.transport.timers, total, true)
  }

  async answer(params: unknown, deadlineMs: number): Promise<Reply> {
    const call = Object(params) as LaneCall
    if (call.do === 'continue') return this.firstPieceOf(this.takeRest(call.rest))
    const onError = (error: unknown) => ({ error: wireErrorOf(error) })
    return this.serve(call, deadlineMs - CALL_GRACE_MS).catch(onError)
  }

  close(): void {
    for (const rest of [...this.rests.keys()]) this.takeRest(rest)
  }

  private async serve(call: LaneCall, deadlineMs: number): Promise<Reply> {
    const { feeds, sql, node, total } = this
    if (node.isStopping) throw new CassioError('CASSIO_CLOSED', 'the node is stopping')
    switch (call.do) {
      case 'ask': {
        const answer = await this.ask(call, deadlineMs)
        if (call.method === 'query' && total.bytes > total.bytesMax) throw unreadError()
        return this.firstPieceOf(sliced(answer, call.form))
      }
      case 'follow':
        return { answer: await this.follow(call, deadlineMs) }
      case 'recheck': {
        const followed = this.followed.get(`${call.feed} ${call.number}`)
        followed?.login.update(node.access.forwardedLogin(call.login).permissions)
        followed?.onChange()
        return {}
      }
      case 'unfollow':
        feeds.unsubscribe(call, node.access.own)
        return {}
      case 'poll': {
        const events = await feeds.changes(call, node.access.own)
        const answer: PollAnswer = {
          events: events.map(([number, event]) => [number, 'code' in event ? event : event.length]),
          staleMs: sql.staleMs,
        }
        const parts = events.flatMap(([, event]) => ('code' in event ? [] : event))
        return { answer, ...this.firstPieceOf(parts) }
      }
      case 'remember':
        sql.resumable.setNewest(call.id, call.known)
        return {}
      case 'recall':
        return { answer: await sql.resumable.get(call.id) }
      default:
        throw invalid("the call about a lane's SQL is malformed")
    }
  }

  private async ask(
    call: Extract<LaneCall, { readonly do: 'ask' }>,
    deadlineMs: number,
  ): Promise<Encoded> {
    const request = this.requestOf(call, deadlineMs)
    const key = `${call.feed} ${call.number}`
    this.followed.set(key, { login: request.login, onChange() {} })
    try {
      return await this.sql.ask(call.method, request)
    } finally {
      this.followed.delete(key)
    }
  }

  /** @returns the name of the subscription; null if there is none to resume. */
  private async follow(
    call: Extract<LaneCall, { readonly do: 'follow' }>,
    deadlineMs: number,
  ): Promise<string | null> {
    const { access } = this.node
    const request = this.requestOf(call, deadlineMs)
    const login = this.followable(request.login, `${call.feed} ${call.number}`)
    const stream = await this.feeds.subscribe(call, access.own, (listener) =>
      this.sql.follow(call.method, { ...request, login }, slicing(listener, call.form)),
    )
    return stream?.name ?? null
  }

  /** Returns a login that follows the calls 'recheck', and not the cluster map. */
  private followable({ principal, origin, permissions }: Login, key: string): Login {
    const { access } = this.node
    return new Login(principal, origin, permissions, {
      audit: access.audit,
      keyspaceName: (id) => access.keyspaceName(id),
      follow: (login, onChange) => {
        this.followed.set(key, { login, onChange })
        return () => this.followed.delete(key)
      },
    })
  }

  private requestOf(
    { params, form, what, login }: ForwardedRequest,
    deadlineMs: number,
  ): SqlRequest {
    return { params, form, what, login: this.node.access.forwardedLogin(login), deadlineMs }
  }

  private firstPieceOf(all: Encoded): Reply {
    let bytes = 0
    const end = all.findIndex(({ length }, at) => {
      bytes += length
      return at > 0 && bytes > PIECE_BYTES
    })
    if (end < 0) return { parts: all }
    const { random, timers } = this.node.transport
    const [rest, parts] = [random.bytes(16).toString('hex'), all.slice(end)]
    this.rests.set(rest, { parts, timer: timers.after(REST_MS, () => this.takeRest(rest)) })
    this.total.bytes += bytesIn(parts)
    return { parts: all.slice(0, end), rest }
  }

  private takeRest(rest: string): Encoded {
    const found = this.rests.get(rest)
    if (found === undefined) throw new CassioError('CASSIO_UNAVAILABLE', 'the answer was dropped')
    this.rests.delete(rest)
    found.timer.cancel()
    this.total.bytes -= bytesIn(found.parts)
    return found.parts
  }
}

function slicing(listener: SqlListener, form: EncodingName): SqlListener {
  return { ...listener, onEvent: (event) => listener.onEvent(sliced(event, form)) }
}

function bytesIn(parts: Encoded): number {
  return sumOf(parts, ({ length }) => length)
}

/** A row of JSON may be larger than a frame. The SDK's parts always fit, and must stay whole. */
function sliced(parts: Encoded, form: EncodingName): Encoded {
  if (form !== 'json') return parts
  return parts.flatMap((part) =>
    Array.from({ length: Math.ceil(part.length / PIECE_BYTES) }, (_, at) =>
      part.subarray(at * PIECE_BYTES, (at + 1) * PIECE_BYTES),
    ),
  )
}
