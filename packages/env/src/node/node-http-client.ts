import { setMaxListeners } from 'node:events'
import type { Agent } from 'node:http'
import type { HttpClient, HttpClientRequest, HttpClientResponse } from '../http-client'

/** Shorter than the 5 s after which many servers close an idle connection. */
const IDLE_MS = 4_000

/** Sends requests with Node's own modules, which are loaded by the first request. */
export function nodeHttpClient(): HttpClient {
  const agents = new Map<string, Agent>()
  return {
    request: (request) =>
      new Promise((resolve, reject) => {
        request.signal?.throwIfAborted()
        const { protocol } = new URL(request.url)
        const module: Module = protocol === 'https:' ? require('node:https') : require('node:http')
        if (!agents.has(protocol)) {
          agents.set(protocol, new module.Agent({ keepAlive: true, timeout: IDLE_MS }))
        }
        exchange(module, agents.get(protocol)!, request, resolve, reject)
      }),
  }
}

type Module = Pick<typeof import('node:http'), 'Agent' | 'request'>

function exchange(
  module: Module,
  agent: Agent,
  { method, url, headers, body, timeoutMs, bytesMax, ca, cert, key, signal }: HttpClientRequest,
  resolve: (response: HttpClientResponse) => void,
  reject: (error: unknown) => void,
): void {
  const target = url.replace(/^[^/]*\/\/[^/?]*/, '')
  const path = target.startsWith('/') ? target : `/${target}`
  const outgoing = module.request(url, {
    method,
    path,
    headers,
    agent,
    ...(ca ? { ca } : {}),
    ...(cert ? { cert, key } : {}),
  })
  const end = (): void => {
    clearTimeout(timer)
    signal?.removeEventListener('abort', abort)
  }
  const fail = (error: unknown): void => {
    end()
    reject(error)
    outgoing.destroy()
  }
  const failWith = (code: string, text: string): void =>
    fail(Object.assign(new Error(text), { code }))
  const abort = (): void => fail(signal!.reason)
  const timer = setTimeout(
    () => failWith('ETIMEDOUT', `no complete answer in ${Math.round(timeoutMs)} ms`),
    timeoutMs,
  )
  // All requests of a backup share one signal, and Node warns of a leak above ten listeners.
  if (signal !== undefined) setMaxListeners(Number.POSITIVE_INFINITY, signal)
  signal?.addEventListener('abort', abort)
  outgoing.on('error', fail)
  outgoing.on('response', (incoming) => {
    const parts: Buffer[] = []
    let bytes = 0
    incoming.on('error', fail)
    incoming.on('data', (part: Buffer) => {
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
  // Node would send the body of a DELETE without a length, and so as the next request.
  if (body !== undefined) outgoing.setHeader('content-length', body.length)
  outgoing.end(body)
}
