import type { Agent, ClientRequest, IncomingMessage, RequestOptions } from 'node:http'
import type { Socket } from 'node:net'
import type { HttpClientRequest } from '../../ports/http-client'

/** How long an idle connection is kept. Many servers close theirs after 5 s. */
const IDLE_MS = 4_000

type Module = Pick<typeof import('node:http'), 'Agent' | 'request'>

/** An agent passes the options of a request on to its `createConnection`. */
interface TunnelOptions extends RequestOptions {
  readonly ca?: string
  readonly cert?: string
  readonly key?: string | undefined
  readonly servername?: string
  readonly abandoned: AbortSignal
}

/**
 * Opens requests on pooled connections, directly or through a proxy. A plain request goes to the
 * proxy with its absolute URL; an HTTPS request goes through a CONNECT tunnel. Node's HTTP modules
 * are loaded by the first request.
 */
export class HttpRoutes {
  private readonly agents = new Map<string, Agent>()

  /** @param abandoned Aborts if the caller gives up. A pending CONNECT is then cancelled. */
  open(request: HttpClientRequest, abandoned: AbortSignal): ClientRequest {
    const { method, headers, ca, cert, key } = request
    const url = new URL(request.url)
    const target = request.url.replace(/^[^/]*\/\/[^/?]*/, '')
    const path = target.startsWith('/') ? target : `/${target}`
    const options = { method, path, headers, ...(ca ? { ca } : {}), ...(cert ? { cert, key } : {}) }
    if (request.proxy === undefined) {
      return moduleOf(url).request(url, { ...options, agent: this.agentOf(url) })
    }
    const proxy = new URL(request.proxy)
    if (url.protocol === 'https:') {
      const tunnelled: TunnelOptions = { ...options, agent: this.agentOf(url, proxy), abandoned }
      return moduleOf(url).request(url, tunnelled)
    }
    const whole = { ...options, path: url.origin + path, agent: this.agentOf(proxy) }
    return askProxy(proxy, url.host, whole)
  }

  private agentOf(url: URL, proxy?: URL): Agent {
    const name = `${url.protocol} ${proxy?.href}`
    const known = this.agents.get(name)
    if (known !== undefined) return known
    const agent = new (moduleOf(url).Agent)({ keepAlive: true, timeout: IDLE_MS })
    if (proxy !== undefined) Object.assign(agent, { createConnection: tunnel.bind(null, proxy) })
    this.agents.set(name, agent)
    return agent
  }
}

function moduleOf({ protocol }: URL): Module {
  return protocol === 'https:' ? require('node:https') : require('node:http')
}

function askProxy(proxy: URL, host: string, options: RequestOptions): ClientRequest {
  const { isIP } = require('node:net') as typeof import('node:net')
  const { unescape: decode } = require('node:querystring') as typeof import('node:querystring')
  const login = Buffer.from(decode(`${proxy.username}:${proxy.password}`)).toString('base64')
  const headers = {
    Host: host,
    ...options.headers,
    ...(proxy.username !== '' && { 'Proxy-Authorization': `Basic ${login}` }),
  }
  // Without `servername`, Node would check the proxy's certificate against the Host header.
  const name = proxy.hostname.replace(/^\[|\]$/g, '')
  const whole = { ...options, headers, servername: isIP(name) === 0 ? name : '' }
  return moduleOf(proxy).request(proxy.origin, whole)
}

function tunnel(
  proxy: URL,
  { host, port, servername, ca, cert, key, abandoned }: TunnelOptions,
  done: (error: Error | null, socket?: Socket) => void,
): void {
  const path = `${host!.includes(':') ? `[${host}]` : host}:${port}`
  const trust = ca === undefined ? {} : { ca }
  const asking = askProxy(proxy, path, { method: 'CONNECT', path, agent: false, ...trust })
  const abandon = (): void => void asking.destroy()
  abandoned.addEventListener('abort', abandon)
  asking.on('error', done)
  asking.on('connect', ({ statusCode = 0 }: IncomingMessage, socket: Socket) => {
    abandoned.removeEventListener('abort', abandon)
    if (statusCode >= 200 && statusCode < 300) {
      const { connect } = require('node:tls') as typeof import('node:tls')
      return done(null, connect({ socket, host: host!, servername, cert, key, ...trust }))
    }
    socket.destroy()
    const code = statusCode >= 500 || statusCode === 429 ? 'EPROXYFAILED' : 'EPROXYREFUSED'
    done(Object.assign(new Error(`the proxy answered ${statusCode}`), { code }))
  })
  asking.end()
}
