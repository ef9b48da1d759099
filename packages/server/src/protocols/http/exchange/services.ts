import { type NodeContext, PAGE_BYTES_MAX, RequestBudget, TimeSlices } from '@cassiopeia/kv'
import {
  CassioError,
  type ConsistencyCode,
  ConsistencyLevel,
  checkSizes,
} from '@cassiopeia/protocol'
import { type Body, BodyBudget, FREE_BYTES } from './body-budget'
import type { Exchange } from './exchange'
import { CallerGone } from './http-session'
import { decodePercent, type Parameter } from './parameters'

const TIMEOUT_MAX_MS = 600_000

export const LEVEL = {
  type: 'choice',
  choices: Object.keys(ConsistencyLevel) as (keyof typeof ConsistencyLevel)[],
  doc: 'How many replicas must answer. Default: the level of the keyspace, else that of the node, usually QUORUM.',
} as const satisfies Parameter

/** `Api` reads this parameter into `Exchange.keyspace`. */
export const KEYSPACE = {
  type: 'text',
  doc: 'The name of the keyspace. Default: the keyspace named default.',
} as const satisfies Parameter

export const TIMEOUT = {
  type: 'duration',
  doc: 'The time limit for the request, such as 500ms. Default 5s, at most 10m.',
} as const satisfies Parameter

/** The body of a request, and the deadline for executing the request. */
export interface Received {
  readonly body: Buffer
  readonly deadlineMs: number
}

/** What the routes share: deadlines, memory for request bodies, and paced reading of lists. */
export class HttpServices {
  private readonly bodies: BodyBudget
  private readonly values: RequestBudget
  private readonly slices: TimeSlices

  constructor(readonly node: NodeContext) {
    const { timers, time, turnClock } = node.transport
    // Bodies have their own memory budget, separate from the key service's budget for writes. A
    // body holds its memory for as long as its client takes to send it. With a shared budget, a few
    // slow uploads would stop all writes of the node, including those of Redis clients.
    const { httpBodies, operations } = node.settings.memory.limits
    this.bodies = new BodyBudget(httpBodies)
    this.values = new RequestBudget(operations / 2, timers, () => time.refresh())
    node.budgets.meters.add({ httpBodies: () => this.bodies.bytes })
    this.slices = new TimeSlices(timers, time, turnClock, node.transport)
  }

  deadlineMs(timeoutMs: number | undefined): number {
    return this.node.transport.time.refresh() + this.timeoutOf(timeoutMs)
  }

  private timeoutOf(timeoutMs: number | undefined): number {
    return Math.min(timeoutMs ?? this.node.settings.respTimeoutMs, TIMEOUT_MAX_MS)
  }

  /**
   * Reads a page of a list, once the node has memory and time for it.
   * @throws CallerGone; what `read` throws.
   */
  async readPage<Page>(exchange: Exchange, read: () => Promise<Page>): Promise<Page> {
    const { session } = exchange
    const job = this.slices.newJob()
    for (;;) {
      // Wait for a share of the event loop's time. Release reserved memory first, or waiting pages
      // would use it all.
      session.trim()
      await this.slices.wait(job)
      if (exchange.isOver) throw new CallerGone()
      // A page's size is unknown until it is read, so the maximum is reserved.
      if (session.hasBudgetFor(PAGE_BYTES_MAX)) return session.holding(PAGE_BYTES_MAX, read)
      await session.untilBudgetFrees()
    }
  }

  /**
   * Reads the whole body, as fast as the budget for bodies allows.
   * @param bytesMax At most `BODY_BYTES_MAX`.
   * @param timeoutMs The time limit for the request, which begins when the body has arrived. Waits
   * for memory count towards it. They have no limit if the request names none.
   * @throws CassioError CASSIO_OVERLOADED; as `Exchange.body`.
   */
  async receive(
    exchange: Exchange,
    bytesMax: number,
    timeoutMs: number | undefined,
  ): Promise<Received> {
    const { time, timers } = this.node.transport
    const charged: Body = { bytesMax: exchange.bodyBytes ?? bytesMax, heldBytes: 0 }
    let leftMs = this.timeoutOf(timeoutMs)
    let bytes = 0
    let endWait = (_error?: Error) => {}
    exchange.whenOver(() => {
      this.bodies.release(charged)
      endWait(new CallerGone())
    })
    const body = await exchange.body(bytesMax, async (partBytes) => {
      if (exchange.isOver) throw new CallerGone()
      bytes += partBytes
      if (this.bodies.grow(charged, bytes, () => endWait())) return
      const sinceMs = time.refresh()
      const timer =
        timeoutMs === undefined
          ? undefined
          : timers.after(Math.max(0, leftMs), () => endWait(noMemory()))
      const error = await new Promise<Error | undefined>((resolve) => {
        endWait = resolve
      })
      timer?.cancel()
      if (error !== undefined) throw error
      if (timeoutMs !== undefined) leftMs -= time.refresh() - sinceMs
    })
    return { body, deadlineMs: time.refresh() + leftMs }
  }

  /**
   * Like `receive`, for a value that is written next. A small node has memory for far more bodies
   * than writes, so large values also wait here for their turn, and not until they time out.
   */
  async receiveValue(exchange: Exchange, timeoutMs: number | undefined): Promise<Received> {
    const received = await this.receive(exchange, this.node.settings.valueBytesMax, timeoutMs)
    const { body, deadlineMs } = received
    if (body.length <= FREE_BYTES) return received
    await this.values.enter(body.length, timeoutMs === undefined ? undefined : deadlineMs)
    exchange.whenOver(() => this.values.give(body.length))
    if (exchange.isOver) throw new CallerGone()
    return timeoutMs === undefined ? { body, deadlineMs: this.deadlineMs(undefined) } : received
  }
}

function noMemory(): CassioError {
  const message = 'too many bytes of requests are in progress here already'
  return new CassioError('CASSIO_OVERLOADED', message, { applied: 'none' })
}

/** Returns the consistency level that a request names, or else its keyspace's default. */
export function levelOf(
  { keyspace }: Exchange,
  given: ConsistencyLevel | undefined,
): ConsistencyCode {
  return given === undefined ? keyspace.level : ConsistencyLevel[given]
}

/**
 * Returns the key at the end of the path, with its keyspace's internal prefix of 18 bytes.
 * @throws HttpProblem, CassioError
 */
export function keyIn(exchange: Exchange): Buffer {
  const { pathVariables, keyspace } = exchange
  const key = keyspace.wholeKey(decodePercent(pathVariables.rest ?? pathVariables.key ?? ''))
  checkSizes(key)
  exchange.span?.carry(key)
  return key
}
