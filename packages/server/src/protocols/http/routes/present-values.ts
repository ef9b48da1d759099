import type { NodeContext, WatchLevel } from '@cassiopeia/kv'
import { presentStream } from '@cassiopeia/mirror'
import { NodeMirrors } from '../../../services/mirrors/node-mirrors'
import type { PrefixFilter } from '../../../services/mirrors/node-source'
import type { Exchange } from '../exchange/exchange'
import { CallerGone } from '../exchange/http-session'
import type { JsonForm } from '../exchange/json-forms'
import { type Headers, HttpProblem, problemDocument, problemOf } from '../exchange/problem'

export interface PresentValuesOptions {
  /** The keys that the caller has asked for and may read. */
  readonly filter: PrefixFilter
  readonly level: WatchLevel
  readonly headers: Headers
  readonly timeoutMs: number | undefined
  readonly json: JsonForm
  line(event: string, data: object): string
}

/**
 * `GET /v1/watch?values=present`: sends all values, then their changes. The node keeps a mirror (a
 * local copy of the keys) while a client follows it. If the watch misses changes, the mirror scans
 * again by itself, so clients get only the differences and see no gaps.
 */
export class PresentValues {
  private readonly mirrors: NodeMirrors

  constructor(private readonly node: NodeContext) {
    this.mirrors = new NodeMirrors(node)
  }

  async answer(exchange: Exchange, terms: PresentValuesOptions): Promise<void> {
    const { filter, level, timeoutMs, json, line } = terms
    const askedMs = this.node.transport.time.refresh()
    const aborter = new AbortController()
    const { signal } = aborter
    const end = () => aborter.abort()
    const ended = new Promise((resolve) => signal.addEventListener('abort', resolve))
    const mirror = this.mirrors.use(filter, signal, level)
    exchange.whenOver(end)
    exchange.whenStopped(end)
    if (timeoutMs !== undefined) {
      const timer = this.node.transport.timers.after(timeoutMs, end)
      exchange.whenOver(() => timer.cancel())
    }
    // The answer begins only when all values are known, so a failure can set the HTTP status.
    await Promise.race([ended, mirror.ready.catch(() => {})])
    if (signal.aborted) {
      const message = 'the request has ended before all values were read'
      throw exchange.stopProblem ?? new HttpProblem(504, message, {}, { code: 'CASSIO_TIMEOUT' })
    }
    await mirror.ready
    exchange.begin(200, terms.headers)
    let problem: HttpProblem | undefined
    try {
      const pieces = presentStream(mirror, { line, value: json.ofField, askedMs, signal })
      for await (const text of pieces) {
        await exchange.untilMemoryFor(text.length)
        await exchange.write(text)
      }
    } catch (error) {
      if (error instanceof CallerGone) throw error
      if (!signal.aborted) problem = problemOf(error)
    }
    problem ??= exchange.stopProblem
    exchange.end(problem && line('error', problemDocument(problem)))
  }
}
