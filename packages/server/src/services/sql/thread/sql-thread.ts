import { KeyedRandom, type WorkerContext } from '@cassiopeia/env'
import type { SqlEvent, SqlResumeParams, SqlTableEvent } from '@cassiopeia/protocol'
import { SqlEngine, type SqlSubscription } from '@cassiopeia/sql'
import { ENCODINGS } from './encodings'
import {
  type Answered,
  type Delivery,
  type FromView,
  Outbox,
  type RequestMethod,
  type SubscribeMethod,
  type ToView,
  type ViewJob,
  type ViewRequest,
  wireErrorOf,
  withBuffers,
  withOwnBytes,
} from './messages'
import { RemoteStore } from './remote-store'

/** The thread's only job: it holds the SQL view and serves the node's requests until 'close'. */
export function runSqlView(job: unknown, context: WorkerContext): Promise<void> {
  return new Promise((resolve, reject) => {
    const thread = new ViewThread(job as ViewJob, context, resolve)
    context.onMessage = (delivery) => {
      try {
        thread.receive(withBuffers(delivery as Delivery))
      } catch (error) {
        reject(error)
      }
    }
  })
}

/** On cancellation the thread's clock jumps this far ahead, so that every deadline has passed. */
const BEYOND_DEADLINES_MS = 3_600_000

class ViewThread {
  private readonly outbox: Outbox<FromView>
  private readonly store: RemoteStore
  private engine: SqlEngine | undefined
  /** By request id. The value is undefined until the engine has returned the subscription. */
  private readonly subscriptions = new Map<number, SqlSubscription | undefined>()
  /** A lower bound for (node's clock − thread's clock). Each message from the node may raise it. */
  private offsetMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly job: ViewJob,
    private readonly context: WorkerContext,
    private readonly end: () => void,
  ) {
    this.store = new RemoteStore((message) => this.send(message), job.isLocal)
    this.outbox = new Outbox(context.timers, (messages) => context.progress(messages))
    this.send({ type: 'started' })
  }

  receive({ sentMs, messages }: Delivery): void {
    this.offsetMs = Math.max(this.offsetMs, sentMs - this.context.clock.monotonicMs())
    this.engine ??= this.openEngine()
    // Throwing fails the job, so that the node replaces the thread.
    if (this.engine.error !== undefined) throw this.engine.error
    for (const message of messages) this.take(message, this.engine)
  }

  private openEngine(): SqlEngine {
    const { clock, timers } = this.context
    const { sqlite, bytesMax, seed } = this.job
    const ports = {
      clock: { monotonicMs: () => this.nowMs(), wallMs: () => clock.wallMs() },
      timers,
      random: new KeyedRandom(seed, 'sql'),
    }
    const onProblem = ({ message }: Error) => this.send({ type: 'problem', reason: message })
    return new SqlEngine(this.store, sqlite, ports, { bytesMax, onProblem })
  }

  /**
   * The node's time. It jumps ahead when the node cancels the job, which ends a running statement.
   */
  private nowMs(): number {
    const { clock, cancelled } = this.context
    return clock.monotonicMs() + this.offsetMs + (cancelled ? BEYOND_DEADLINES_MS : 0)
  }

  private take(message: ToView, engine: SqlEngine): void {
    if (message.type === 'close') {
      engine.close()
      this.end()
    } else if (message.type === 'ping') {
      this.send({ type: 'pong', tableBytes: engine.tableBytes })
      this.outbox.flush()
    } else if (message.type === 'request') void this.serve(message, engine)
    else if (message.type === 'recheck') this.subscriptions.get(message.id)?.recheck(message.access)
    else if (message.type === 'unsubscribe') this.unsubscribe(message.id)
    else this.store.settle(message)
  }

  private async serve(request: ViewRequest, engine: SqlEngine): Promise<void> {
    const { id, method, access, deadlineMs } = request
    const timeoutMs = Math.floor(deadlineMs - this.nowMs())
    // The request has timed out in the queue. The node's own timer sends the client the error.
    if (timeoutMs < 1 || this.context.cancelled) return
    const params = { ...(request.params as object), timeoutMs }
    this.store.requests.set(access, id)
    try {
      if (method === 'subscribe' || method === 'resume' || method === 'followTable') {
        await this.follow(method, { ...request, params }, engine)
      } else {
        const answered = await this.answer(method, { ...request, params }, engine)
        this.send({ type: 'answer', id, ...answered })
      }
    } catch (error) {
      this.unsubscribe(id)
      this.send({ type: 'failed', id, error: wireErrorOf(error) })
    }
    // Send now, because the next request may block this thread for a long time.
    this.outbox.flush()
  }

  private async answer(
    method: RequestMethod,
    request: ViewRequest,
    engine: SqlEngine,
  ): Promise<Answered> {
    const { access, form } = request
    // The engine validates the parameters.
    const params = request.params as never
    const encoding = ENCODINGS[form]
    const sinceMs = this.nowMs()
    if (method === 'query') return { answer: encoding.query(await engine.query(params, access)) }
    if (method === 'state') return { answer: encoding.other(engine.state(access)) }
    if (method === 'schema') return { answer: encoding.other(await engine.schema(access, params)) }
    if (method === 'unproven') {
      return { answer: [], unproven: await engine.unproven(params, access) }
    }
    if (method === 'lacking') return { answer: [], lacking: await engine.lacking(params) }
    if (method === 'reread') return engine.reread(params).then(() => ({ answer: [] }))
    if (method !== 'write') {
      const plan = await engine[method](params, access)
      return { answer: encoding.other(plan), seen: plan.seen }
    }
    const written = await engine.write(params, access)
    return { answer: encoding.write(written, this.nowMs() - sinceMs), seen: written.seen }
  }

  private async follow(
    method: SubscribeMethod,
    request: ViewRequest,
    engine: SqlEngine,
  ): Promise<void> {
    const { id, access, form } = request
    const params = request.params as SqlResumeParams & { sql: string; table: string }
    const sinceMs = this.nowMs()
    const listener = (event: SqlEvent | SqlTableEvent) => {
      if (!this.subscriptions.has(id)) return
      try {
        if (event.type === 'error') return this.fail(id, event.error)
        const tookMs = this.nowMs() - sinceMs
        const encoded = ENCODINGS[form].event(event, tookMs, params.skipsRows === true)
        this.send({ type: 'event', id, event: encoded })
      } catch (error) {
        this.fail(id, wireErrorOf(error))
      }
    }
    this.subscriptions.set(id, undefined)
    const subscription = await (method === 'followTable'
      ? engine.followTable(params.table, listener, access)
      : engine[method](params, listener, access))
    if (!this.subscriptions.has(id)) return subscription?.close()
    if (subscription === undefined) this.subscriptions.delete(id)
    else this.subscriptions.set(id, subscription)
    this.send({ type: 'following', id, name: subscription?.id ?? null })
  }

  private fail(id: number, error: ReturnType<typeof wireErrorOf>): void {
    this.unsubscribe(id)
    this.send({ type: 'failed', id, error })
  }

  private unsubscribe(id: number): void {
    const subscription = this.subscriptions.get(id)
    this.subscriptions.delete(id)
    subscription?.close()
  }

  private send(message: FromView): void {
    this.outbox.add(withOwnBytes(message))
  }
}
