import { ask, askJson } from './ask'
import { Problem, parseProblem } from './problem'

/** Bytes are a list of numbers. Integers that a `number` cannot hold are a `bigint`. */
export type SqlCell = null | number | bigint | string | readonly number[]

/** A line of the answer to a query or subscription. */
export interface SqlLine {
  readonly columns?: readonly string[]
  readonly row?: readonly [id: number, cells: readonly SqlCell[]]
  readonly eoq?: { readonly time: number }
  readonly change?: readonly [type: string, id: number, cells: readonly SqlCell[], number: number]
  readonly error?: string
}

/**
 * Runs a query, and passes on the lines of its answer as they arrive.
 * @param isLive Whether to subscribe. The call then ends only by `signal`, or with an error.
 * @throws Problem, or the reason of `signal`.
 */
export async function runQuery(
  text: string,
  isLive: boolean,
  signal: AbortSignal,
  onLines: (lines: readonly SqlLine[]) => void,
): Promise<void> {
  const lost = (cause: unknown): never => {
    throw signal.aborted ? cause : new Problem(0, 'the connection was lost', 'Run the query again.')
  }
  const request = { method: 'POST', body: JSON.stringify(text), signal } as const
  // `ask` has a time limit, which would end a subscription.
  const response = isLive
    ? await fetch('/v1/subscriptions', request).catch(lost)
    : await ask('/v1/queries', request)
  if (!response.ok) {
    const type = response.headers.get('content-type') ?? ''
    throw parseProblem(response.status, type, await response.text())
  }
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader()
  for (let rest = ''; ; ) {
    const { done, value = '' } = await reader.read().catch(lost)
    if (done) return isLive ? lost(undefined) : undefined
    const parts = (rest + value).split('\n')
    rest = parts.pop()!
    const lines = parts.map((line) => JSON.parse(line, exactInteger) as SqlLine)
    onLines(lines)
    const error = lines.at(-1)?.error
    if (error !== undefined) throw new Problem(0, error)
  }
}

/** Returns the CREATE statements of the tables. @throws Problem. */
export async function readSchema(signal: AbortSignal): Promise<string> {
  return (await askJson<{ readonly sql: string }>('/v1/schema', { signal })).sql
}

function exactInteger(_: string, value: unknown, context?: { readonly source?: string }): unknown {
  const isLarge = typeof value === 'number' && !Number.isSafeInteger(value)
  return isLarge && /^-?\d+$/.test(context?.source ?? '') ? BigInt(context!.source!) : value
}
