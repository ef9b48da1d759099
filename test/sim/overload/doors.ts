import { CassioClient, type CassioError, type ClientOptions } from '@cassiopeia/client'
import type { Connection, Ports } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'

/** 'refused': overloaded, and not applied. 'failed': any other error. */
export type Outcome = 'ok' | 'refused' | 'failed'

/** A client of one protocol, which takes any number of calls at a time. */
export interface Door {
  call(key: string): Promise<Outcome>
}

export const VALUE = 'x'.repeat(20)

export async function sdkDoor(
  cluster: SimulatedCluster,
  call: (client: CassioClient, key: string) => Promise<unknown>,
  options: Partial<ClientOptions> = {},
): Promise<Door> {
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts(), ...options })
  await cluster.run(client.connect())
  const judge = ({ code, applied }: CassioError): Outcome =>
    code === 'CASSIO_OVERLOADED' && applied === 'none' ? 'refused' : 'failed'
  return { call: (key) => call(client, key).then(() => 'ok', judge) }
}

/** The text of a protocol. */
interface Dialect {
  request(key: string): string
  /** Finds the first answer in a text. Undefined while it is incomplete. */
  answer(text: string): { readonly length: number; readonly outcome: Outcome } | undefined
}

export const REDIS: Dialect = {
  request: (key) => `SET ${key} ${VALUE}\r\n`,
  answer(text) {
    const length = text.indexOf('\n') + 1
    if (length === 0) return undefined
    if (text.startsWith('+OK')) return { length, outcome: 'ok' }
    const isRefusal = /^-\w+ CASSIO_OVERLOADED (?!.*may have been)/.test(text.slice(0, length))
    return { length, outcome: isRefusal ? 'refused' : 'failed' }
  },
}

export const HTTP: Dialect = {
  request: (key) =>
    `PUT /v1/keys/${key} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${VALUE.length}\r\n\r\n${VALUE}`,
  answer(text) {
    const headLength = text.indexOf('\r\n\r\n') + 4
    const head = text.slice(0, headLength)
    const length = headLength + Number(/content-length: (\d+)/i.exec(head)?.[1] ?? 0)
    if (headLength < 4 || text.length < length) return undefined
    if (head.startsWith('HTTP/1.1 204')) return { length, outcome: 'ok' }
    const isRefusal = head.startsWith('HTTP/1.1 503') && head.includes('Retry-After')
    return { length, outcome: isRefusal ? 'refused' : 'failed' }
  },
}

/**
 * A pool of connections, spread over the nodes, each with up to `depth` unanswered requests. A call
 * that finds all of them busy is refused here, as pools do.
 */
export class PoolDoor implements Door {
  /** The refusals that came from nodes. */
  refusedByNodes = 0
  /** Each connection once for each request that it can still take. */
  private readonly free: PooledConnection[] = []

  constructor(
    cluster: SimulatedCluster,
    dialect: Dialect,
    { connections, depth = 1 }: { connections: number; depth?: number },
  ) {
    const { contactPoints } = cluster
    const ports = cluster.clientPorts()
    const all = Array.from(
      { length: connections },
      (_, i) => new PooledConnection(ports, contactPoints[i % contactPoints.length]!, dialect),
    )
    for (let i = 0; i < depth; i += 1) this.free.push(...all)
  }

  async call(key: string): Promise<Outcome> {
    const connection = this.free.shift()
    if (connection === undefined) return 'refused'
    const outcome = await connection.call(key)
    if (outcome === 'refused') this.refusedByNodes += 1
    this.free.push(connection)
    return outcome
  }
}

/** It is dialled with its first request, and must never be closed. */
class PooledConnection {
  private connection: Connection | undefined
  private readonly waiting: ((outcome: Outcome) => void)[] = []
  private text = ''

  constructor(
    private readonly ports: Ports,
    private readonly address: string,
    private readonly dialect: Dialect,
  ) {}

  call(key: string): Promise<Outcome> {
    this.connection ??= this.ports.network.dial(parseAddress(this.address), {
      onData: (chunk) => this.receive(chunk),
      onClose: () => {
        for (const resolve of this.waiting.splice(0)) resolve('failed')
      },
    })
    this.connection.write(Buffer.from(this.dialect.request(key)))
    return new Promise((resolve) => this.waiting.push(resolve))
  }

  private receive(chunk: Buffer): void {
    this.text += chunk.toString('latin1')
    for (;;) {
      const found = this.dialect.answer(this.text)
      if (found === undefined) return
      this.text = this.text.slice(found.length)
      this.waiting.shift()!(found.outcome)
    }
  }
}
