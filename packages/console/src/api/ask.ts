import { Problem, parseProblem } from './problem'

/** Three times a node's usual time limit for a request. Only an overloaded node takes longer. */
const TIMEOUT_MS = 15_000

/** Converts a time in a node's answer to the browser's clock, which may be wrong. */
export function byBrowserClock(nodeMs: number, { headers }: Response): number {
  // The header has whole seconds, so it cannot tell a small difference.
  const aheadMs = Date.parse(headers.get('date') ?? '') + 500 - Date.now()
  return Math.abs(aheadMs) > 1_000 ? nodeMs - aheadMs : nodeMs
}

export interface RequestOptions {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE'
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: NonNullable<RequestInit['body']>
  /** Whether a POST changes data. PUT and DELETE always do. */
  readonly isWrite?: boolean
  /** Whether the caller sends the request again by itself if the node does not answer. */
  readonly isRepeated?: boolean
  /** Stops waiting for an answer that is no longer needed. */
  readonly signal?: AbortSignal
}

/** Sends a request to the node that served the page. @throws Problem, or the reason of `signal`. */
export function ask(path: string, options: RequestOptions = {}): Promise<Response> {
  return askAndRead(path, options, async (response) => response)
}

export function askJson<Answer>(path: string, options: RequestOptions = {}): Promise<Answer> {
  return askAndRead(path, options, (response) => response.json() as Promise<Answer>)
}

/** Sends a request, and passes the response to `read`. The time limit covers both steps. */
export async function askAndRead<Answer>(
  path: string,
  options: RequestOptions,
  read: (response: Response) => Promise<Answer>,
): Promise<Answer> {
  const {
    signal,
    isRepeated,
    isWrite = /PUT|DELETE/.test(options.method ?? ''),
    ...others
  } = options
  const deadline = AbortSignal.timeout(TIMEOUT_MS)
  try {
    const response = await fetch(path, {
      ...others,
      credentials: 'same-origin',
      signal: signal === undefined ? deadline : AbortSignal.any([signal, deadline]),
    })
    if (response.ok) return await read(response)
    const type = response.headers.get('content-type') ?? ''
    throw parseProblem(response.status, type, await response.text())
  } catch (cause) {
    if (signal?.aborted || cause instanceof Problem || cause instanceof SyntaxError) throw cause
    // A node can overrun its own time limit, because that limit does not count the time that a
    // request waits in the queue or for memory.
    const detail = deadline.aborted
      ? `this node has not answered within ${TIMEOUT_MS / 1_000} s, and may be overloaded`
      : 'this node does not answer'
    const advice = isWrite ? undefined : isRepeated ? 'The page keeps trying.' : 'Try again.'
    throw new Problem(0, detail, advice, undefined, isWrite)
  }
}
