import { Problem, parseProblem } from './problem'

/** Even a busy node answers within this time, unless the request allows it more. */
const TIMEOUT_MS = 15_000

export interface RequestOptions {
  readonly method?: 'GET' | 'POST' | 'PUT' | 'DELETE'
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: BodyInit
  /** Whether a POST changes data. PUT and DELETE always do. */
  readonly isWrite?: boolean
  /** Whether the caller sends the request again by itself if the node does not answer. */
  readonly isRepeated?: boolean
  /** Stops waiting for an answer that is no longer needed. */
  readonly signal?: AbortSignal
}

/** Sends a request to the node that served the page. @throws Problem, or the reason of `signal`. */
export async function ask(path: string, options: RequestOptions = {}): Promise<Response> {
  const {
    signal,
    isRepeated,
    isWrite = /PUT|DELETE/.test(options.method ?? ''),
    ...others
  } = options
  const deadline = AbortSignal.timeout(TIMEOUT_MS)
  const response = await fetch(path, {
    ...others,
    credentials: 'same-origin',
    signal: signal === undefined ? deadline : AbortSignal.any([signal, deadline]),
  }).catch((cause: unknown) => {
    if (signal?.aborted) throw cause
    const advice = isWrite ? undefined : isRepeated ? 'The page keeps trying.' : 'Try again.'
    throw new Problem(0, 'this node does not answer', advice, undefined, isWrite)
  })
  if (response.ok) return response
  const type = response.headers.get('content-type') ?? ''
  throw parseProblem(response.status, type, await response.text())
}

export async function askJson<Answer>(path: string, options?: RequestOptions): Promise<Answer> {
  return (await (await ask(path, options)).json()) as Answer
}
