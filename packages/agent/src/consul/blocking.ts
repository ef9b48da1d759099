import type { Ports } from '@cassiopeia/env'
import { formatDuration, parseDuration } from '@cassiopeia/protocol'
import type { Copies } from '../copies/copies'
import type { Copy } from '../copies/copy'
import { type Answer, HttpError, isSet, type Request } from '../http/exchange'
import type { Locks } from '../locks/locks'

/**
 * Consul's blocking queries. Each answer carries an index, which changes with the data. A client
 * sends the `index` of its last answer, and the query waits until the current index is different. A
 * topic names the data that a query depends on, such as one key or one service. Answers come from
 * the agent's copies (mirrors) or from the cluster.
 */

export interface ReadContext {
  readonly copies: Copies
  readonly locks: Locks
  readonly ports: Pick<Ports, 'clock' | 'timers' | 'random'>
  readonly datacenter: string
  readonly host: string
}

export interface IndexedAnswer extends Answer {
  readonly index: number
}

/** The default and the limit of the parameter `wait`, as in Consul. */
const WAIT_MS_DEFAULT = 300_000
const WAIT_MS_MAX = 600_000
/**
 * A query that is answered from the cluster starts a read every `POLL_MS`, even if the mirrors show
 * no change. The query fails if a read takes `READ_MS`. A lock's holder learns from such a query
 * that it has lost the lock, and must learn it within Consul's default lock delay of 15 s. The
 * limits leave time for two reads, because the first read may just miss the change.
 */
const POLL_MS = 3_000
const READ_MS = 7_000

/**
 * Answers a query from a mirror. If the query's `index` is the topic's current index, first waits
 * for a change. With the parameter `consistent`, the mirrors first catch up with the cluster.
 * @param answer Builds the answer. Its headers override the Consul headers that are added here.
 * @throws HttpError 500 if the mirror has not finished its first load.
 */
export async function blocking(
  reading: ReadContext,
  request: Request,
  { copy, topic }: { readonly copy: Copy; readonly topic: string },
  answer: () => Answer | Promise<Answer>,
): Promise<Answer> {
  const { copies } = reading
  const { query } = request
  const waitMs = waitMsOf(reading, request)
  copy.requireComplete()
  if (Number(query.get('index')) === copies.indexes.of(topic)) {
    await changeOf(reading, topic, waitMs, request.signal)
  }
  if (isSet(request, 'consistent')) await copies.catchUp(copy)
  copy.requireComplete()
  const lastContact = query.has('stale') ? Math.min(copy.mirror.staleMs, 2 ** 40) : 0
  const consul = { ...headersOf(copies.indexes.of(topic), lastContact), ...copy.headers() }
  const made = answer()
  const { headers, ...rest } = made instanceof Promise ? await made : made
  return { ...rest, headers: { ...consul, ...headers } }
}

/**
 * Answers a query from the cluster. As long as the result of `read` has the index that the client
 * sent, `read` is called again at each change of the topic, and at least every `POLL_MS`.
 * @param read Receives its deadline, on the monotonic clock.
 * @throws HttpError 500 as soon as the agent's sessions may be lost, or if a read takes too long.
 */
export async function blockingOnCluster(
  reading: ReadContext,
  request: Request,
  topic: string,
  read: (untilMs: number) => Promise<IndexedAnswer>,
): Promise<Answer> {
  const { copies, locks, ports } = reading
  const endMs = ports.clock.monotonicMs() + waitMsOf(reading, request)
  const stop = new AbortController()
  const fail = (message: string) => stop.abort(new HttpError(500, message))
  const onGone = () => fail('the client has gone')
  const stopped = new Promise<never>((_, reject) => {
    stop.signal.addEventListener('abort', () => reject(stop.signal.reason))
  })
  const loop = async (): Promise<Answer> => {
    for (;;) {
      const before = copies.indexes.of(topic)
      const late = `the cluster has not answered for ${formatDuration(READ_MS)}`
      const timer = ports.timers.after(READ_MS, () => fail(late))
      const startMs = ports.clock.monotonicMs()
      const reply = read(startMs + READ_MS).finally(() => timer.cancel())
      const { index, headers, ...rest } = await reply
      const leftMs = endMs - ports.clock.monotonicMs()
      if (index !== Number(request.query.get('index')) || leftMs <= 0) {
        return { ...rest, headers: { ...headers, ...headersOf(index, 0) } }
      }
      const pauseMs = Math.min(leftMs, startMs + POLL_MS - ports.clock.monotonicMs())
      if (pauseMs > 0 && copies.indexes.of(topic) === before) {
        await changeOf(reading, topic, pauseMs, stop.signal)
      }
      stop.signal.throwIfAborted()
    }
  }
  const unlisten = locks.sessions.onLoss(() => fail('this agent has lost its sessions'))
  request.signal.addEventListener('abort', onGone)
  try {
    return await Promise.race([loop(), stopped])
  } finally {
    unlisten()
    request.signal.removeEventListener('abort', onGone)
  }
}

/** Resolves at the next change of the topic, after `ms`, or when the signal fires. */
export function changeOf(
  { copies, ports }: ReadContext,
  topic: string,
  ms: number,
  signal: AbortSignal,
): Promise<void> {
  if (signal.aborted) return Promise.resolve()
  return new Promise((resolve) => {
    const end = () => {
      timer.cancel()
      unfollow()
      signal.removeEventListener('abort', end)
      resolve()
    }
    // Changes that arrive together are answered together.
    const unfollow = copies.indexes.follow(topic, () => {
      unfollow()
      ports.timers.soon(end)
    })
    const timer = ports.timers.after(ms, end)
    signal.addEventListener('abort', end)
  })
}

/** The same request, without the parameter that makes it wait. */
export function withoutIndex(request: Request): Request {
  const query = new URLSearchParams(request.query)
  query.delete('index')
  return { ...request, query }
}

function headersOf(index: number, lastContactMs: number) {
  return {
    'X-Consul-Index': index,
    'X-Consul-KnownLeader': 'true',
    'X-Consul-LastContact': lastContactMs,
  }
}

/** The query's `wait`, plus Consul's jitter of up to 1/16, so that queries do not end together. */
function waitMsOf({ ports }: ReadContext, { query }: Request): number {
  const text = query.get('wait')
  try {
    const ms = (text && Math.min(parseDuration(text, 0), WAIT_MS_MAX)) || WAIT_MS_DEFAULT
    return query.has('index') ? ms * (1 + ports.random.unit() / 16) : ms
  } catch (error) {
    throw new HttpError(400, `wait: ${(error as Error).message}`)
  }
}
