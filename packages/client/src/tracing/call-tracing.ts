import {
  hideFields,
  MessageType,
  REQUEST_TRACES_MAX,
  type SerialParams,
} from '@cassiopeia/protocol'
import type { Body } from '../connection/request'
import type { Dispatcher } from '../dispatch/dispatcher'
import type { Submission } from '../dispatch/submission'
import { CallTrace } from './call-trace'
import type { ClientTracer } from './tracer'

/** The client's methods that get one span per call, however many requests the call needs. */
const TRACED_METHODS = [
  ...(['get', 'getEntry', 'has', 'ttl', 'set', 'del', 'touch'] as const),
  ...(['getMany', 'setMany', 'delMany', 'deletePrefix', 'deleteAll'] as const),
  ...(['increment', 'update', 'transaction', 'outcome'] as const),
]

/** Requests that go on in the background. They would make a trace grow for ever. */
const UNTRACED_REQUESTS: ReadonlySet<string> = new Set([
  'watch',
  'watch-hurry',
  'watch-end',
  'cql-watch',
  'sql-changes',
  'lease-beat',
])

/**
 * Creates the spans for a client's calls. Loaded only by clients with a `tracer`.
 *
 * The application's trace context is read only when a call begins. Later the context could be
 * another call's. Updates of one key share their requests, and so do conflicting transactions. A
 * shared request runs in the context of the call that came first. So a request is attributed to
 * calls in one of three ways:
 *
 * 1. The request is submitted while its call is `current`: before the method returns, or through
 *    `bind`.
 * 2. `carry` has linked the request's parameters or key to the calls that share the request.
 * 3. Otherwise the request gets a span of its own. Examples are a scan's page and an SQL query.
 */
export class CallTracing {
  private current: CallTrace | undefined
  private readonly carried = new WeakMap<object, readonly CallTrace[]>()

  constructor(private readonly tracer: ClientTracer) {
    hideFields(this)
  }

  /** Wraps the methods on this client object, not on its prototype, which other clients share. */
  instrument(client: Record<(typeof TRACED_METHODS)[number], unknown>): void {
    for (const name of TRACED_METHODS) {
      const value = (...args: unknown[]) => {
        // Looked up for each call, because programs and their tests may replace methods.
        const call = () => Reflect.apply(Object.getPrototypeOf(client)[name], client, args)
        if (this.current !== undefined) return call()
        const trace = new CallTrace(this.tracer, name)
        return trace.run(() => Promise.resolve(this.within(trace, call)))
      }
      Object.defineProperty(client, name, { value, writable: true, configurable: true })
    }
  }

  /** Returns and clears `current`, so that calls made by a callback get spans of their own. */
  take(): CallTrace | undefined {
    const { current } = this
    this.current = undefined
    return current
  }

  /** Returns a function whose requests belong to the current call, whenever it runs. */
  bind<Item, Result>(call: (item: Item) => Result, batchSize = 0): (item: Item) => Result {
    const trace = this.current
    if (trace === undefined) return call
    trace.batchSize = batchSize
    return (item) => this.within(trace, () => call(item))
  }

  /** Links `carrier`, a request's parameters or key, to the calls that share it (`sharers`). */
  carry(carrier: object, sharers: readonly { readonly trace: CallTrace | undefined }[]): void {
    const traces = sharers.flatMap(({ trace }) => (trace?.isSampled === true ? trace : []))
    this.carried.set(carrier, traces.slice(0, REQUEST_TRACES_MAX))
  }

  submit<Result>(dispatcher: Dispatcher, submission: Submission): Promise<Result> {
    const { body } = submission
    const traces = this.current === undefined ? this.carriedBy(body) : [this.current]
    if (traces !== undefined || isInBackground(body)) return dispatcher.submit(submission, traces)
    const plainName = body.type === MessageType.GET ? 'get' : 'set'
    const trace = new CallTrace(this.tracer, 'method' in body ? body.method : plainName)
    return trace.run(() => dispatcher.submit<Result>(submission, [trace]))
  }

  private carriedBy(body: Body): readonly CallTrace[] | undefined {
    if (body.type !== MessageType.CALL) return undefined
    const params = body.params as { readonly key?: Buffer }
    return this.carried.get(params) ?? (params?.key && this.carried.get(params.key))
  }

  private within<Result>(trace: CallTrace, run: () => Result): Result {
    const before = this.current
    this.current = trace
    try {
      return run()
    } finally {
      this.current = before
    }
  }
}

/** Whether a request is background traffic. Locks ('line') count, because they send heartbeats. */
function isInBackground(body: Body): boolean {
  if (body.type !== MessageType.CALL) return false
  if (body.method === 'serial') return (body.params as SerialParams).command.do === 'line'
  return UNTRACED_REQUESTS.has(body.method)
}
