import type { HttpClient, HttpClientRequest, HttpClientResponse } from '../ports/http-client'
import type { Timers } from '../ports/timers'
import { systemError } from '../system-error'
import type { Scheduler } from './scheduler'

/** How long a request or a response is on its way. */
const LATENCY_MS = 1

/** What a simulated server's handler gets in addition to the request. */
export interface SimHttpContext {
  /** The name of the process that sent the request. */
  readonly from: string
  /** The wall clock of the simulation. */
  wallMs(): number
  /**
   * Waits in virtual time, even if the sender is paused or killed. The end of each wait counts as
   * progress for the request's `stallMs`. So one long wait simulates a stall, and many short ones a
   * slow link.
   */
  sleep(ms: number): Promise<void>
}

/** Answers a request. A rejection reaches the client as a failure of the connection. */
export type SimHttpHandler = (
  request: HttpClientRequest,
  context: SimHttpContext,
) => HttpClientResponse | Promise<HttpClientResponse>

/**
 * The simulated HTTP servers outside the cluster. They belong to no process, and cut links do not
 * affect them: a handler must inject its own faults. A request that was sent takes effect even if
 * its sender dies or gives up.
 */
export class SimHttp {
  private readonly handlers = new Map<string, SimHttpHandler>()

  constructor(
    private readonly scheduler: Scheduler,
    private readonly epochMs: number,
  ) {}

  /**
   * Serves an origin such as 'http://s3:9000'. Other origins refuse connections.
   * @returns a function that stops the server.
   */
  serve(origin: string, handler: SimHttpHandler): () => void {
    const key = new URL(origin).origin
    this.handlers.set(key, handler)
    return () => void this.handlers.delete(key)
  }

  /** Returns a process's HTTP client. It uses `timers`, so a dead process gets no response. */
  clientOf(from: string, timers: Timers, isAlive: () => boolean): HttpClient {
    return {
      request: (request) =>
        new Promise((resolve, reject) => {
          const { signal, url, bytesMax } = request
          signal?.throwIfAborted()
          if (!isAlive()) return
          const end = (settle: () => void): void => {
            isOver = true
            timer?.cancel()
            stall?.cancel()
            signal?.removeEventListener('abort', abort)
            settle()
          }
          const fail = (error: unknown): void => end(() => reject(error))
          const abort = (): void => fail(signal!.reason)
          const failAfter = (ms = Infinity) =>
            ms === Infinity
              ? undefined
              : timers.after(ms, () => fail(systemError('ETIMEDOUT', 'request', url)))
          const timer = failAfter(request.timeoutMs)
          let stall = failAfter(request.stallMs)
          let isOver = false
          const onProgress = (): void => {
            if (isOver || !isAlive()) return
            stall?.cancel()
            stall = failAfter(request.stallMs)
          }
          signal?.addEventListener('abort', abort)
          const receive = (response: HttpClientResponse): void =>
            response.body.length > bytesMax
              ? fail(systemError('EMSGSIZE', 'request', url))
              : end(() => resolve(response))
          const body = request.body && Buffer.from(request.body)
          this.deliver({ ...request, body }, from, onProgress).then(
            (response) => timers.after(LATENCY_MS, () => receive(response)),
            (error) => timers.after(LATENCY_MS, () => fail(error)),
          )
        }),
    }
  }

  private async deliver(
    request: HttpClientRequest,
    from: string,
    onProgress: () => void,
  ): Promise<HttpClientResponse> {
    const { scheduler } = this
    const sleep = (ms: number): Promise<void> =>
      new Promise((resolve) => {
        scheduler.after(ms, 'http', () => {
          onProgress()
          resolve()
        })
      })
    await sleep(LATENCY_MS)
    const { origin } = new URL(request.url)
    const handler = this.handlers.get(origin)
    if (handler === undefined) throw systemError('ECONNREFUSED', 'connect', origin)
    const wallMs = (): number => Math.floor(this.epochMs + scheduler.nowMs + scheduler.skippedMs)
    return handler(request, { from, sleep, wallMs })
  }
}
