import { setMaxListeners } from 'node:events'
import type { ClientRequest } from 'node:http'
import type { HttpClient, HttpClientRequest, HttpClientResponse } from '../../ports/http-client'
import { HttpRoutes } from './http-routes'

/** A body is written in parts of this size, and each part that is accepted counts as progress. */
const PART_BYTES = 64 * 1024
/** How long to wait for `100 Continue` before the body is sent anyway. curl waits as long. */
const CONTINUE_MS = 1_000

export function nodeHttpClient(): HttpClient {
  const routes = new HttpRoutes()
  return {
    request: (request) =>
      new Promise((resolve, reject) => {
        request.signal?.throwIfAborted()
        exchange(routes, request, resolve, reject)
      }),
  }
}

function exchange(
  routes: HttpRoutes,
  request: HttpClientRequest,
  resolve: (response: HttpClientResponse) => void,
  reject: (error: unknown) => void,
): void {
  const { timeoutMs, stallMs = Infinity, bytesMax, signal } = request
  const abandoned = new AbortController()
  const outgoing = routes.open(request, abandoned.signal)
  const end = (): void => {
    clearTimeout(timer)
    clearTimeout(stall)
    stall = undefined
    signal?.removeEventListener('abort', abort)
  }
  const fail = (error: unknown): void => {
    end()
    reject(error)
    outgoing.destroy()
    abandoned.abort()
  }
  const failWith = (code: string, text: string): void =>
    fail(Object.assign(new Error(text), { code }))
  const abort = (): void => fail(signal!.reason)
  const failAfter = (ms: number, text: string) =>
    ms === Infinity
      ? undefined
      : setTimeout(() => failWith('ETIMEDOUT', `${text} in ${Math.round(ms)} ms`), ms)
  const timer = failAfter(timeoutMs, 'no complete answer')
  let stall = failAfter(stallMs, 'no progress')
  const onProgress = (): void => void stall?.refresh()
  // All requests of a backup share one signal, and Node warns of a leak above ten listeners.
  if (signal !== undefined) setMaxListeners(Number.POSITIVE_INFINITY, signal)
  signal?.addEventListener('abort', abort)
  outgoing.on('error', fail)
  outgoing.on('response', (incoming) => {
    const parts: Buffer[] = []
    let bytes = 0
    onProgress()
    incoming.on('error', fail)
    incoming.on('data', (part: Buffer) => {
      onProgress()
      bytes += part.length
      if (bytes > bytesMax) failWith('EMSGSIZE', `the answer has more than ${bytesMax} bytes`)
      else parts.push(part)
    })
    incoming.on('end', () => {
      end()
      const fields = Object.entries(incoming.headers).map(([name, value]) => [name, `${value}`])
      const status = incoming.statusCode!
      resolve({ status, headers: Object.fromEntries(fields), body: Buffer.concat(parts) })
      // A server may refuse a request before it has read the body.
      if (!outgoing.writableFinished) outgoing.destroy()
    })
  })
  send(outgoing, request, onProgress)
}

function send(
  outgoing: ClientRequest,
  { body, expectsContinue }: HttpClientRequest,
  onProgress: () => void,
): void {
  if (body === undefined) return void outgoing.end()
  // Otherwise Node sends a DELETE's body without a length, and it is read as the next request.
  outgoing.setHeader('content-length', body.length)
  const writeFrom = (start: number): void => {
    const end = start + PART_BYTES
    if (end >= body.length) return void outgoing.end(body.subarray(start), onProgress)
    outgoing.write(body.subarray(start, end), (error) => {
      if (error || outgoing.destroyed) return
      onProgress()
      writeFrom(end)
    })
  }
  if (!expectsContinue) return void writeFrom(0)
  const stopWaiting = (): void => {
    clearTimeout(timer)
    outgoing.off('continue', begin)
  }
  const begin = (): void => {
    stopWaiting()
    writeFrom(0)
  }
  const timer = setTimeout(begin, CONTINUE_MS)
  outgoing.on('continue', begin).on('response', stopWaiting).on('error', stopWaiting)
  outgoing.setHeader('expect', '100-continue').flushHeaders()
}
