import { presentStream } from '@cassiopeia/mirror'
import { type CassioError, omittedError } from '@cassiopeia/protocol'
import { type Answer, HttpError, type Request, type Routes } from '../http/exchange'
import type { Copies } from './copies'
import type { Copy } from './copy'

const JSON_LINES = 'application/jsonl'
/** The approximate size of each chunk in which a listing is streamed. */
const PIECE_CHARACTERS = 64 * 1024

/**
 * The routes that read keys. They are those of a node's HTTP API, but are answered from the agent's
 * mirrors. Other agents that follow this agent can use only these routes.
 * @param further A mirror that is served although it is not among the agent's prefixes.
 */
export function keyRoutes(copies: Copies, further?: Copy): Routes {
  const completeCopy = (prefix: string) => {
    const copy = further && prefix.startsWith(further.prefix) ? further : copies.covering(prefix)
    copy.requireComplete()
    return copy
  }
  return {
    'GET /v1/keys/*': (request, key) => {
      allowOnly(request, [])
      const copy = completeCopy(key)
      const stored = copy.stored(key)
      if (stored === undefined) return { status: 404, headers: copy.headers() }
      if (stored.collection !== undefined) {
        const { message } = omittedError(stored.collection, 'GET /v1/items/{key} of a node')
        throw new HttpError(413, message)
      }
      const headers = { 'Content-Type': stored.type, ETag: `"${stored.stamp}"`, ...copy.headers() }
      return { headers, body: stored.bytes }
    },
    'GET /v1/keys': (request) => {
      allowOnly(request, ['prefix'])
      const prefix = request.query.get('prefix') ?? ''
      const copy = completeCopy(prefix)
      return {
        headers: { 'Content-Type': JSON_LINES, ...copy.headers() },
        body: listOf(copy, prefix),
      }
    },
    'GET /v1/watch': (request) => {
      allowOnly(request, ['prefix', 'values'])
      if (request.query.get('values') !== 'present') {
        throw new HttpError(400, 'an agent serves watches only with values=present')
      }
      return watch(completeCopy(request.query.get('prefix') ?? ''), request)
    },
  }
}

function allowOnly({ query }: Request, names: readonly string[]): void {
  const other = [...query.keys()].find((name) => name !== 'token' && !names.includes(name))
  if (other === undefined) return
  throw new HttpError(400, `an agent does not take the parameter ${other} here; ask a node`)
}

async function* listOf(copy: Copy, prefix: string): AsyncGenerator<string> {
  let text = ''
  for (const key of copy.keys(prefix)) {
    const stored = copy.stored(key)
    if (stored === undefined) continue
    const { collection, stamp } = stored
    const value = collection === undefined ? { value: stored.notation() } : { collection }
    text += `${JSON.stringify({ key, ...value, stamp })}\n`
    if (text.length < PIECE_CHARACTERS) continue
    yield text
    text = ''
  }
  yield text
}

function watch(copy: Copy, { search, signal }: Request): Answer {
  // Decode the bytes by hand: a prefix may end mid-character, which `query` would mangle.
  const escaped = /(?:^|&)prefix=([^&]*)/.exec(search)?.[1] ?? ''
  const bytes = escaped
    .replaceAll('+', ' ')
    .replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)))
  async function* body() {
    try {
      yield* presentStream(copy.cells, { prefix: Buffer.from(bytes, 'latin1'), signal })
    } catch (error) {
      // Always 503: the client must try another source, and not think that it was refused.
      const detail = (error as CassioError).message
      yield `${JSON.stringify({ event: 'error', status: 503, detail })}\n`
    }
  }
  return { headers: { 'Content-Type': JSON_LINES, ...copy.headers() }, body: body() }
}
