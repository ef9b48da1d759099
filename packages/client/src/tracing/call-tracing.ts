import { MessageType, REQUEST_TRACES_MAX, type SerialParams } from '@cassiopeia/protocol'
import type { Body } from '../connection/request'
import type { Dispatcher, Submission } from '../dispatch/dispatcher'
import { CallTrace } from './call-trace'
import type { ClientTracer } from './tracer'

/** The methods that have one span, however many requests they need. */
const TRACED_METHODS = [
  ...(['get', 'getEntry', 'has', 'ttl', 'set', 'del', 'touch'] as const),
  ...(['getMany', 'setMany', 'delMany', 'deletePrefix', 'deleteAll'] as const),
  ...(['increment', 'update', 'transaction', 'outcome'] as const),
]

/** Requests that go on in the background. They would make a trace grow for ever. */
const UNTRACED_REQUESTS: ReadonlySet<string> = new Set([
  'watch',
  'watch-hurry',
  'sql-changes',
  'lease-beat',
])

/**
 * Gives the calls of a client with a `tracer` their spans. Other clients do not load this.
 *
 * The application's context is asked only when a call begins. Later it would be wrong: updates of
 * one key and conflicting transactions share their requests, which run in the context of the call
 * that came first. So a request finds its calls in one of three ways:
 *
 * 1. It is submitted while its call is `current`: before the method returns, or through `bind`.
 * 2. Its parameters or its key `carry` the calls that share it.
 * 3. Otherwise it is a call of its own, such as a page of a scan or an SQL query.
 */
export class CallTracing {
  private current: CallTrace | undefined
  private readonly carried = new WeakMap<object, readonly CallTrace[]>()

  constructor(private readonly tracer: ClientTracer) {}

  /** Wraps the methods of this one client, so that those of others stay as they are. */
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

  /** Returns the current call. Calls that the application's function makes are not part of it. */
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

  /** The request with these parameters, or this key, serves the calls of `sharers`. */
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

/** The holders of locks and semaphores renew their places in a line for as long as they live. */
function isInBackground(body: Body): boolean {
  if (body.type !== MessageType.CALL) return false
  if (body.method === 'serial') return (body.params as SerialParams).command.do === 'line'
  return UNTRACED_REQUESTS.has(body.method)
}
