/** What a server of Redis' protocol may answer, as tests like to compare it: text, numbers, null, … */
export type Answer = string | number | null | Error | Answer[] | Map<string, Answer>

/** A slow and obvious reader of replies, RESP2 and RESP3. */
export class ReplyParser {
  private chunks: Buffer[] = []
  private length = 0
  /** The next reply has at least this many bytes. Parsing it at each chunk takes quadratic time. */
  private lengthNeeded = 1

  feed(chunk: Buffer): void {
    this.chunks.push(Buffer.from(chunk))
    this.length += chunk.length
  }

  /** @returns the next whole reply, wrapped, since it may be null; and its bytes, which tell the types. */
  next(): { readonly answer: Answer; readonly raw: string } | undefined {
    if (this.length < this.lengthNeeded) return undefined
    if (this.chunks.length > 1) this.chunks = [Buffer.concat(this.chunks)]
    const bytes = this.chunks[0]!
    const found = parse(bytes, 0)
    if (typeof found === 'number') {
      this.lengthNeeded = found
      return undefined
    }
    const raw = bytes.toString('latin1', 0, found.next)
    this.chunks = [bytes.subarray(found.next)]
    this.length -= found.next
    this.lengthNeeded = 1
    return { answer: found.answer, raw }
  }

  get rest(): string {
    return Buffer.concat(this.chunks).toString()
  }
}

interface Parsed {
  readonly answer: Answer
  readonly next: number
}

/** @returns the reply, or the least length of `bytes` at which it may be whole. */
function parse(bytes: Buffer, from: number): Parsed | number {
  const lineEnd = bytes.indexOf('\r\n', from)
  if (lineEnd < 0) return bytes.length + 1
  const type = String.fromCharCode(bytes[from]!)
  const line = bytes.toString('utf8', from + 1, lineEnd)
  const next = lineEnd + 2
  if (type === '+') return { answer: line, next }
  if (type === '-') return { answer: new Error(line), next }
  if (type === ':' || type === ',') return { answer: Number(line), next }
  if (type === '_') return { answer: null, next }
  const length = Number(line)
  if (!Number.isInteger(length)) throw new Error(`not a reply: ${JSON.stringify(type + line)}`)
  if (length < 0) return { answer: null, next }
  if (type === '$' || type === '=') {
    if (bytes.length < next + length + 2) return next + length + 2
    const text = bytes.toString('utf8', next, next + length)
    return { answer: type === '=' ? text.slice(4) : text, next: next + length + 2 }
  }
  if (!'*~%>'.includes(type)) throw new Error(`not a reply: ${JSON.stringify(type + line)}`)
  const items: Answer[] = []
  let at = next
  for (let i = 0; i < (type === '%' ? 2 * length : length); i += 1) {
    const item = parse(bytes, at)
    if (typeof item === 'number') return item
    items.push(item.answer)
    at = item.next
  }
  if (type !== '%') return { answer: items, next: at }
  const entries = Array.from(
    { length },
    (_, i) => [String(items[2 * i]), items[2 * i + 1]!] as const,
  )
  return { answer: new Map(entries), next: at }
}
