import { WireClient } from '../../../../kv/test/node/wire-client'
import type { SimulatedCluster } from '../../../src'

export interface Answer {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

export interface Question {
  readonly node?: number
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: string | Buffer
}

/** All answers in what a connection has sent. */
export function parseAnswers(text: string): Answer[] {
  const answers: Answer[] = []
  let rest = text
  while (rest !== '') {
    const headEnd = rest.indexOf('\r\n\r\n')
    const [first, ...lines] = rest.slice(0, headEnd).split('\r\n')
    const headers = Object.fromEntries(
      lines.map((line) => [line.split(':')[0]!.toLowerCase(), line.replace(/^.*?: /, '')]),
    )
    const status = Number(first!.split(' ')[1])
    rest = rest.slice(headEnd + 4)
    if (status === 100) continue
    let body = ''
    if (headers['transfer-encoding'] === 'chunked') {
      for (;;) {
        const lineEnd = rest.indexOf('\r\n')
        if (lineEnd < 0) throw new Error('the answer is cut off')
        const bytes = Number.parseInt(rest.slice(0, lineEnd), 16)
        body += rest.slice(lineEnd + 2, lineEnd + 2 + bytes)
        rest = rest.slice(lineEnd + 4 + bytes)
        if (bytes === 0) break
      }
    } else {
      const bytes = status === 204 || status === 304 ? 0 : Number(headers['content-length'] ?? 0)
      body = rest.slice(0, bytes)
      rest = rest.slice(bytes)
    }
    answers.push({ status, headers, body })
  }
  return answers
}

/** Asks once on a connection of its own. Texts are latin1: a character is a byte. */
export async function ask(
  cluster: SimulatedCluster,
  method: string,
  path: string,
  { node = 0, headers = {}, body = '' }: Question = {},
): Promise<Answer> {
  const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[node]!)
  const bytes = Buffer.from(body)
  const all = {
    Host: cluster.contactPoints[node]!,
    Connection: 'close',
    ...(bytes.length > 0 && { 'Content-Length': String(bytes.length) }),
    ...headers,
  }
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`)
  wire.write(Buffer.from(`${method} ${path} HTTP/1.1\r\n${lines.join('')}\r\n`, 'latin1'))
  if (bytes.length > 0) wire.write(bytes)
  await wire.untilClosed(30_000)
  return parseAnswers(wire.text)[0]!
}

export function linesOf({ body }: Answer): unknown[] {
  return Buffer.from(body, 'latin1')
    .toString('utf8')
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as unknown)
}
