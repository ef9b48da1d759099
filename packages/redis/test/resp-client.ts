import type { Connection, Simulation } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { type Answer, ReplyParser } from './reply-parser'

/** A client of Redis' protocol in the simulated world. Its promises need virtual time: `cluster.run`. */
export class RespClient {
  closed = false
  /** Bytes that have come, read or not. */
  received = 0
  private opened = false
  private readonly parser = new ReplyParser()
  private readonly connection: Connection
  private readonly waiting: ((answer: Answer) => void)[] = []

  private constructor(simulation: Simulation, address: string, name: string) {
    const known = simulation.processes.find((process) => process.name === name)
    const { network } = (known ?? simulation.process(name)).ports
    this.connection = network.dial(parseAddress(address), {
      onOpen: () => {
        this.opened = true
      },
      onData: (chunk) => {
        this.received += chunk.length
        this.parser.feed(Buffer.from(chunk))
        this.deliver()
      },
      onClose: () => {
        this.closed = true
        for (const settle of this.waiting.splice(0)) settle(new Error('closed'))
      },
    })
  }

  static async dial(cluster: SimulatedCluster, node = 0, name = 'redis'): Promise<RespClient> {
    const { simulation, contactPoints } = cluster
    const client = new RespClient(simulation, contactPoints[node]!, name)
    await simulation.runUntil(() => client.opened || client.closed, 30_000)
    return client
  }

  /** @returns the answer; an error is a value, too. 'closed' when the connection ends before it. */
  ask(...args: readonly (string | number | Buffer)[]): Promise<Answer> {
    this.write(encodeRequest(args))
    return this.next()
  }

  /** The next answer, to whatever was written. */
  next(): Promise<Answer> {
    if (this.closed) return Promise.resolve(new Error('closed'))
    return new Promise((resolve) => {
      this.waiting.push(resolve)
      this.deliver()
    })
  }

  write(bytes: Buffer | string): void {
    this.connection.write(Buffer.from(bytes as string))
  }

  /** Bytes written that the other side has no room for. */
  get unsentBytes(): number {
    return this.connection.bufferedBytes
  }

  pause(): void {
    this.connection.pause()
  }

  resume(): void {
    this.connection.resume()
  }

  /** Sends no more, and reads on. */
  end(): void {
    this.connection.end()
  }

  destroy(): void {
    this.connection.destroy()
  }

  /** What has come and is no whole reply, or was not asked for. */
  get rest(): string {
    return this.parser.rest
  }

  private deliver(): void {
    while (this.waiting.length > 0) {
      const found = this.parser.next()
      if (found === undefined) return
      this.waiting.shift()!(found.answer)
    }
  }
}

export function encodeRequest(args: readonly (string | number | Buffer)[]): Buffer {
  const parts = [Buffer.from(`*${args.length}\r\n`)]
  for (const arg of args) {
    const bytes = Buffer.from(typeof arg === 'number' ? String(arg) : (arg as string))
    parts.push(Buffer.from(`$${bytes.length}\r\n`), bytes, Buffer.from('\r\n'))
  }
  return Buffer.concat(parts)
}

/** The text of an error, or what came instead of one. */
export function errorText(answer: Answer): string {
  return answer instanceof Error ? answer.message : `no error: ${JSON.stringify(answer)}`
}

/** Asks one request after the other, each a line, and compares the answers; errors by their text. */
export async function expectAnswers(
  cluster: SimulatedCluster,
  client: RespClient,
  script: readonly (readonly [request: string, answer: unknown])[],
): Promise<void> {
  for (const [request, expected] of script) {
    const answer = await cluster.run(client.ask(...request.split(' ')))
    const found = answer instanceof Error ? answer.message : answer
    expect([request, found]).toEqual([request, expected])
  }
}
