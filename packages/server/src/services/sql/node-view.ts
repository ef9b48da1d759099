import { type Ports, readSqliteBinary, type Timer, type WorkerHandle } from '@cassiopeia/env'
import type { Login, NodeContext, WatchLevel } from '@cassiopeia/kv'
import {
  CassioError,
  errorFromWire,
  errorToWire,
  isLocalLevel,
  type TransactionParams,
} from '@cassiopeia/protocol'
import type { ResumableIds } from './resumable'
import { accessOf, checkCommit } from './sql-access'
import { StoreCalls } from './store-calls'
import { sqlEntry } from './thread/entry'
import {
  type Answered,
  type Encoded,
  type EncodingName,
  type FromView,
  Outbox,
  type RequestMethod,
  type StoreCall,
  type SubscribeMethod,
  type ToView,
  type ViewJob,
  wireErrorOf,
  withBuffers,
  withOwnBytes,
} from './thread/messages'

export interface SqlRequest {
  readonly params: unknown
  readonly form: EncodingName
  readonly login: Login
  /** The call or route, for errors and the audit log. */
  readonly what: string
  readonly deadlineMs: number
}

/** Gets a subscription's events. The first may come before `NodeView.follow` has returned. */
export interface SqlListener {
  onEvent(event: Encoded): void
  /** The subscription has ended for this reason. */
  onEnd(error: CassioError): void
}

export interface SqlStream {
  /** The subscription's id in the SQL view (see `NodeView`). */
  readonly name: string
  /** May be called twice. */
  close(): void
}

/** Runs SQL in this member, or has lane 0 of its machine run it. */
export interface SqlServer extends Pick<NodeView, 'follow' | 'staleMs'> {
  readonly resumable: ResumableIds
  ask(method: RequestMethod, request: SqlRequest): Promise<Encoded>
}

interface Pending extends SqlRequest {
  readonly method: RequestMethod | SubscribeMethod
  readonly timer: Timer
  readonly bytes: number
  /** Whether a commit of this request has begun, and is not known to have failed. */
  mayBeApplied: boolean
  resolve(answer: unknown): void
  reject(error: CassioError): void
}

interface Followed {
  readonly request: SqlRequest
  readonly listener: SqlListener
  readonly unfollow: () => void
}

/** The most requests that may wait for the view's worker thread. */
const REQUESTS_MAX = 4_096
const STREAMS_MAX = 50_000
/** The node waits this long past a deadline, for the thread to report the timeout's cause. */
const GRACE_MS = 200
/** A thread busy this long past all deadlines is stuck. Building an index may take a while. */
const STUCK_MS = 30_000
/** A thread that has not ended this long after `close` is ended by force. */
const CLOSE_MS = 1_000

/**
 * The node's side of a view, the SQLite copy of all SQL tables that runs on a worker thread. The
 * node answers each request by its deadline, even if the thread is busy. Once the node has answered
 * a write, that write can no longer begin a commit, so `applied: 'none'` in an error is certain.
 */
export class NodeView {
  /** Resolves when the thread has ended. */
  readonly ended: Promise<void>
  /** Why the view takes no more requests. */
  error: CassioError | undefined
  usedAtMs = 0
  pendingBytes = 0
  /** The memory of the tables, as the thread reported it after the last ping. */
  tableBytes = 0
  private readonly worker: WorkerHandle
  private readonly store: StoreCalls
  private readonly outbox: Outbox<ToView>
  private readonly pending = new Map<number, Pending>()
  private readonly followed = new Map<number, Followed>()
  private lastId = 0
  /** The deadline for the thread's answer to the last ping. Undefined once it has answered. */
  private pongByMs: number | undefined
  private post: (message: unknown) => void = () => {}

  constructor(
    private readonly node: NodeContext,
    ports: Pick<Ports, 'workers' | 'random'>,
    level: WatchLevel,
  ) {
    const { workers, random } = ports
    const { timers } = node.transport
    this.store = new StoreCalls(node, level)
    this.outbox = new Outbox(timers, (messages) => this.deliver(messages))
    const job: ViewJob = {
      sqlite: readSqliteBinary(),
      bytesMax: node.settings.sqlBytesMax,
      seed: random.bytes(16).toString('hex'),
      isLocal: isLocalLevel(level),
    }
    this.worker = workers.start(sqlEntry)
    const running = this.worker.run(job, {
      onStart: (send) => {
        this.post = send
      },
      onProgress: (messages) => {
        for (const message of withBuffers(messages as FromView[])) this.take(message)
      },
    })
    const onDeath = ({ message }: Error) => this.fail(this.error ?? this.failure(message))
    this.ended = running.catch(onDeath).then(() => this.worker.close())
  }

  get isUsed(): boolean {
    return this.pending.size + this.followed.size > 0
  }

  get hasStreams(): boolean {
    return this.followed.size > 0
  }

  get staleMs(): number {
    return Math.max(0, Math.ceil(this.node.nowMs() - this.store.currentMs))
  }

  /** @throws CassioError. */
  ask(method: RequestMethod, request: SqlRequest): Promise<Answered> {
    return this.request(++this.lastId, method, request) as Promise<Answered>
  }

  /**
   * Subscribes. The subscription ends if the caller loses the permissions that it needs.
   * @returns undefined if `method` is 'resume' and there is nothing to resume.
   * @throws CassioError.
   */
  async follow(
    method: SubscribeMethod,
    request: SqlRequest,
    listener: SqlListener,
  ): Promise<SqlStream | undefined> {
    if (this.followed.size >= STREAMS_MAX) throw overloaded(`${STREAMS_MAX} subscribers`)
    const id = ++this.lastId
    const { login } = request
    let checked = login.permissions
    const recheck = () => {
      if (login.ended !== undefined) this.end(id, login.ended)
      else if (login.permissions !== checked && !this.pending.has(id)) {
        checked = login.permissions
        this.send({ type: 'recheck', id, access: accessOf(login) })
      }
    }
    const unfollow = login.permissions.isRoot ? () => {} : login.follow(recheck)
    // Do not keep the parameters: they may be large, and only the thread needs them.
    this.followed.set(id, { request: { ...request, params: undefined }, listener, unfollow })
    const close = () => void this.forget(id)
    try {
      const name = (await this.request(id, method, request)) as string | null
      if (name === null) return void close()
      recheck()
      return { name, close }
    } catch (error) {
      close()
      throw error
    }
  }

  /**
   * Closes the view if its thread is stuck. Call this every few seconds. The view can interrupt
   * users' statements itself, but not the CHECKs and index updates for the rows that it loads.
   */
  checkThread(): void {
    const nowMs = this.node.nowMs()
    if (this.pongByMs === undefined) {
      const deadlines = [...this.pending.values()].map(({ deadlineMs }) => deadlineMs)
      this.pongByMs = Math.max(nowMs, ...deadlines) + STUCK_MS
      this.send({ type: 'ping' })
    } else if (nowMs >= this.pongByMs && this.error === undefined) {
      void this.close(this.failure('a statement could not be stopped'))
    }
  }

  endStreams(error: CassioError): void {
    for (const id of [...this.followed.keys()]) this.end(id, error)
  }

  /** Ends the thread, and fails all requests and subscriptions. May be called twice. */
  close(error: CassioError): Promise<void> {
    if (this.error === undefined) {
      this.deliver([{ type: 'close' }])
      this.worker.cancel(CLOSE_MS)
      this.fail(error)
    }
    return this.ended
  }

  private request(
    id: number,
    method: RequestMethod | SubscribeMethod,
    request: SqlRequest,
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const { params, form, login, deadlineMs } = request
      const { timers, time } = this.node.transport
      const bytes = sizeOf(params)
      if (this.error !== undefined) throw this.error
      const { sqlRequests } = this.node.settings.memory.limits
      if (this.pending.size >= REQUESTS_MAX || this.pendingBytes > sqlRequests) {
        throw overloaded(`${this.pending.size} requests that wait`)
      }
      const access = accessOf(login, method === 'write')
      this.send({ type: 'request', id, method, params, form, access, deadlineMs })
      const timer = timers.after(deadlineMs + GRACE_MS - time.refresh(), () => this.onLate(id))
      this.pending.set(id, {
        ...request,
        method,
        timer,
        bytes,
        mayBeApplied: false,
        resolve,
        reject,
      })
      this.pendingBytes += bytes
    })
  }

  /** Handles a message from the thread. */
  private take(message: FromView): void {
    if (this.error !== undefined) return
    // The view opens with the first delivery, which also sets the thread's clock.
    if (message.type === 'started') this.deliver([])
    else if (message.type === 'pong') {
      this.pongByMs = undefined
      this.tableBytes = message.tableBytes
    } else if (message.type === 'call') void this.serve(message.id, message.call)
    else if (message.type === 'answer') this.settle(message.id)?.resolve(message)
    else if (message.type === 'following') this.settle(message.id)?.resolve(message.name)
    else if (message.type === 'event')
      this.followed.get(message.id)?.listener.onEvent(message.event)
    else if (message.type === 'failed') this.onFailed(message.id, errorFromWire(message.error))
    else {
      const { reason } = message
      this.node.transport.repeatedLines.warn('the SQL view cannot follow the cluster', { reason })
    }
  }

  private onFailed(id: number, error: CassioError): void {
    const request = this.pending.get(id) ?? this.followed.get(id)?.request
    if (error.code === 'CASSIO_FORBIDDEN')
      request?.login.note('refusal', request.what, {}, error.code)
    this.end(id, error)
  }

  private async serve(id: number, call: StoreCall): Promise<void> {
    try {
      const result = await (call.do === 'commit' ? this.commit(call) : this.store.serve(call))
      if (call.do !== 'end' && call.do !== 'hurry') this.send({ type: 'result', id, result })
    } catch (error) {
      this.send({ type: 'fault', id, error: wireErrorOf(error) })
    }
  }

  private async commit(call: Extract<StoreCall, { readonly do: 'commit' }>): Promise<boolean> {
    const id = call.request ?? 0
    const request = this.pending.get(id)
    if (request === undefined) throw late()
    const params = call.params as TransactionParams
    try {
      checkCommit(request.login, request.what, params)
    } catch (error) {
      this.end(id, error as CassioError)
      throw error
    }
    const before = request.mayBeApplied
    request.mayBeApplied = true
    try {
      const untilMs = this.node.transport.time.refresh() + call.timeoutMs
      const isApplied = await this.store.commit(params, untilMs)
      request.mayBeApplied = before || isApplied
      return isApplied
    } catch (error) {
      request.mayBeApplied = before || (error as CassioError).applied !== 'none'
      throw error
    }
  }

  private onLate(id: number): void {
    const request = this.pending.get(id)
    if (request?.method !== 'applySchema' || !request.mayBeApplied) {
      this.end(id, late())
      return
    }
    // Keep the request pending, so that the view can still delete the rows of dropped tables.
    const message = 'the change of the schema has not ended in time; the node continues with it'
    const advice = 'Wait, then look at the schema: cassio sql'
    request.reject(new CassioError('CASSIO_TIMEOUT', message, { applied: 'unknown', advice }))
  }

  /** Fails a request, or ends a subscription that has begun. */
  private end(id: number, error: CassioError): void {
    const request = this.settle(id)
    const followed = this.forget(id)
    if (request === undefined) followed?.listener.onEnd(error)
    else if (!request.mayBeApplied) request.reject(error)
    else request.reject(errorFromWire({ ...errorToWire(error), ...MAY_BE_APPLIED }))
  }

  /** Logs a failure of the thread, and returns the error for callers. */
  private failure(reason: string): CassioError {
    this.node.transport.repeatedLines.warn('the SQL view has failed', { reason })
    const message = `this node's SQL view has failed: ${reason}`
    const advice = 'Try again: the node opens a new view.'
    return new CassioError('CASSIO_UNAVAILABLE', message, { advice })
  }

  private fail(error: CassioError): void {
    this.error ??= error
    this.store.close()
    for (const id of [...this.pending.keys(), ...this.followed.keys()]) this.end(id, error)
  }

  /** Removes a request from `pending` and returns it. The caller resolves or rejects it. */
  private settle(id: number): Pending | undefined {
    const request = this.pending.get(id)
    this.pending.delete(id)
    request?.timer.cancel()
    this.pendingBytes -= request?.bytes ?? 0
    return request
  }

  private forget(id: number): Followed | undefined {
    const followed = this.followed.get(id)
    if (!this.followed.delete(id)) return undefined
    followed!.unfollow()
    this.send({ type: 'unsubscribe', id })
    return followed
  }

  private send(message: ToView): void {
    if (this.error === undefined) this.outbox.add(withOwnBytes(message))
  }

  private deliver(messages: readonly ToView[]): void {
    if (this.error === undefined)
      this.post({ sentMs: this.node.transport.time.refresh(), messages })
  }
}

export const MAY_BE_APPLIED = {
  applied: 'unknown',
  advice: 'The write may have taken effect: query its rows before you repeat it.',
} as const

/** Estimates the bytes of memory that a request takes. */
function sizeOf(data: unknown): number {
  if (typeof data === 'string' || data instanceof Uint8Array) return 16 + data.length
  if (typeof data !== 'object' || data === null) return 16
  return Object.entries(data).reduce((sum, [name, each]) => sum + name.length + sizeOf(each), 16)
}

function overloaded(what: string): CassioError {
  return new CassioError('CASSIO_OVERLOADED', `this node's SQL view has ${what}`)
}

function late(): CassioError {
  const message = "this node's SQL view has not answered in time: it is opening, or busy"
  const advice = 'Give the request more time. A node runs one statement at a time.'
  return new CassioError('CASSIO_TIMEOUT', message, { advice })
}
