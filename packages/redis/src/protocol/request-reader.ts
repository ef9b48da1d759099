import { INPUT_FREE_BYTES, type MemoryPage, type MemoryPages, PAGE_BYTES } from '@cassiopeia/kv'
import { copyBytes } from '@cassiopeia/protocol'
import { type InlineRequest, parseInline } from './inline-request'

/** Limits for one request. Unauthenticated clients get the small `ANONYMOUS_LIMITS`. */
export interface RequestLimits {
  /** How many arguments a request may have, including the command's name. */
  readonly argumentsMax: number
  readonly argumentBytesMax: number
  /** How many bytes a whole request may have, as it arrives. */
  readonly requestBytesMax: number
}

/**
 * While a request is *held* (it waits for earlier requests), up to this many bytes of later
 * requests are kept in memory. The rest waits in the socket.
 */
export const HELD_BYTES_MAX: number = 16 * 1024

const CR = 13
const LF = 10
const STAR = 42
const DOLLAR = 36
const MINUS = 45
const ZERO = 48
const UPPER_A = 65
const UPPER_Z = 90
const LOWER_CASE = 0x20

/** What `readLength` returns instead of an offset. */
const INCOMPLETE = -1
const MALFORMED = -2

/** A length has at most this many digits. */
const DIGITS_MAX = 10
const INLINE_BYTES_MAX = 64 * 1024
/** How many bytes are copied at a time to a request whose missing length is still unknown. */
const STEP_BYTES = 4 * 1024
/**
 * A request that arrives in several chunks is copied to a growing buffer. That buffer has at most
 * this many free bytes for each byte received.
 */
const GROWTH = 8
/**
 * A request can reach this size before the node's memory budget for input stops it. Any number of
 * connections may be stopped there, so their buffers must stay tight: up to this size a buffer only
 * doubles, instead of growing by `GROWTH`.
 */
const UNADMITTED_BYTES_MAX = 2 * INPUT_FREE_BYTES
/** An idle connection keeps space for the offsets of this many arguments. */
const KEPT_ARGUMENTS_MAX = 1024
/** `commandName` caches names up to this length. No command has a longer name. */
const KEPT_NAME_MAX = 32

/**
 * Splits a connection's bytes into requests. Pure.
 *
 * Arguments are ranges of the buffer in which they arrived. Only a request that arrives in several
 * chunks is copied, into memory that this reader has reserved. The owner asks for one request at a
 * time, so it can pause between requests.
 *
 * @see Redis serialization protocol specification, "Sending commands to a Redis server" and "Inline
 * commands"
 */
export class RequestReader {
  /** Argument i of the current request is `source[starts[i]..ends[i])`, until `next` is called. */
  source: Buffer = EMPTY
  count = 0
  readonly starts: number[] = []
  readonly ends: number[] = []
  /**
   * What is wrong with the stream, as Redis reports it. After a fault there are no more requests.
   */
  fault: string | undefined
  private lastName = ''
  /** Whether the client has sent an HTTP request instead of a Redis request. */
  isHttp = false
  /** Counts complete requests, so the owner can detect a client that never finishes one. */
  requests = 0

  private buffer: Buffer = EMPTY
  private end = 0
  /** Where the request that is being read begins, and how far it has been read. */
  private requestAt = 0
  private at = 0
  /** How many arguments the request being read has; 0 between requests. */
  private expected = 0
  private index = 0
  /** Whether this reader has reserved `buffer` itself. Then there may be free space after `end`. */
  private isOwn = false
  /** The latest chunk, if it is not read in place. Bytes before `restAt` are in `buffer` too. */
  private rest: Buffer = EMPTY
  private restAt = 0
  /** How many bytes the current argument still lacks; 0 if unknown. */
  private missingBytes = 0
  /** The number that `readLength` has read last. */
  private length = 0
  /** The pages that hold copied requests. The last one holds `buffer` if `isOwn`. */
  private readonly used: MemoryPage[] = []

  /** @param pages Shared by all readers of a node. */
  constructor(
    public limits: RequestLimits,
    private readonly pages: MemoryPages,
  ) {}

  /** Whether a part of a request has arrived. */
  get assembling(): boolean {
    return this.heldBytes > 0
  }

  /** How many bytes have arrived that belong to no finished request. */
  get heldBytes(): number {
    return this.end - this.requestAt + this.rest.length - this.restAt
  }

  /** How many bytes the current request's arguments have. */
  get bytes(): number {
    let bytes = 0
    for (let i = 0; i < this.count; i += 1) bytes += this.ends[i]! - this.starts[i]!
    return bytes
  }

  /** Adds the next bytes of the stream. They are read in place, until `keep` is called. */
  feed(chunk: Buffer): void {
    if (this.heldBytes === 0) {
      this.readInPlace(chunk, 0)
      return
    }
    this.keep(true)
    this.rest = chunk
    this.restAt = 0
  }

  /**
   * Copies what is still needed of the last chunk, because the caller is about to reuse its memory.
   * @param isHeld Whether the current request is still needed.
   */
  keep(isHeld: boolean): void {
    if (!this.isOwn && (isHeld || this.end > this.requestAt)) this.move(0, isHeld)
    const left = this.rest.length - this.restAt
    // Move later requests out of a large request's page, so that the page can be freed.
    const followsLarge = this.isOwn && this.requestAt > 2 * PAGE_BYTES
    if (followsLarge && this.heldBytes > 0) this.move(left, isHeld)
    if (left > 0) this.copyFromChunk(left, isHeld)
    this.rest = EMPTY
    this.restAt = 0
  }

  /**
   * Reads the next request.
   * @returns whether it is complete. If not, more bytes are needed, or `fault` says what is wrong.
   */
  next(): boolean {
    while (this.fault === undefined) {
      if (this.readNext()) return true
      const left = this.rest.length - this.restAt
      if (left === 0) return false
      this.copyFromChunk(Math.min(left, this.missingBytes || STEP_BYTES), false)
    }
    return false
  }

  private readNext(): boolean {
    this.missingBytes = 0
    if (this.expected === 0 && !this.begin()) return false
    if (this.expected === 0) return true
    const { buffer, end, starts, ends, expected } = this
    let { at, index } = this
    while (index < expected) {
      const from = this.readLength(buffer, at, end, DOLLAR)
      if (from < 0) return this.pause(at, index, from, 'invalid bulk length')
      const { length } = this
      const to = from + length
      if (length < 0 || length > this.limits.argumentBytesMax) {
        return this.fail('invalid bulk length')
      }
      if (to + 2 - this.requestAt > this.limits.requestBytesMax) return this.fail('too big request')
      if (to + 2 > end) {
        this.missingBytes = to + 2 - end
        return this.pause(at, index, INCOMPLETE, '')
      }
      if (buffer[to] !== CR || buffer[to + 1] !== LF) return this.fail('expected CRLF after bulk')
      starts[index] = from
      ends[index] = to
      at = to + 2
      index += 1
    }
    this.source = buffer
    this.count = expected
    this.finish(at)
    return true
  }

  /** Copies the current request's arguments, beginning with the one at `index`. */
  argumentsAfter(index: number): Buffer[] {
    const copies: Buffer[] = []
    for (let i = index; i < this.count; i += 1) {
      const copy = Buffer.allocUnsafe(this.ends[i]! - this.starts[i]!)
      copyBytes(this.source, this.starts[i]!, this.ends[i]!, copy, 0)
      copies.push(copy)
    }
    return copies
  }

  /** Returns the request's first word in lower case. Reuses the string if the name repeats. */
  commandName(): string {
    const { source, lastName } = this
    const from = this.starts[0]!
    let isSame = this.ends[0]! - from === lastName.length
    for (let i = 0; isSame && i < lastName.length; i += 1) {
      const byte = source[from + i]!
      const isUpper = byte >= UPPER_A && byte <= UPPER_Z
      isSame = (isUpper ? byte | LOWER_CASE : byte) === lastName.charCodeAt(i)
    }
    if (isSame) return lastName
    const name = this.text(0).toLowerCase()
    if (name.length <= KEPT_NAME_MAX) this.lastName = name
    return name
  }

  /** An argument of the current request as text, with one character for each byte. */
  text(index: number): string {
    return this.source.toString('latin1', this.starts[index], this.ends[index])
  }

  /**
   * Frees the memory of earlier requests, which must no longer be in use.
   * @param isHeld Whether the current request is still needed. If so, its page and later pages
   * stay.
   */
  settle(isHeld: boolean): void {
    const { used } = this
    if (!isHeld) this.source = EMPTY
    const needed = this.isOwn ? 1 : 0
    while (used.length > needed) {
      if (isHeld && used[0]!.buffer.buffer === this.source.buffer) return
      used.shift()!.release()
    }
  }

  /** Drops all bytes that have arrived, and reads nothing more. */
  stop(): void {
    this.fault ??= 'stopped'
    this.count = 0
    this.release()
    // Requests may still be in use, so their memory is left to the garbage collector.
    this.used.length = 0
  }

  /** Lets go of all memory, so that an idle connection holds none. */
  private release(): void {
    this.readInPlace(EMPTY, 0)
    this.source = EMPTY
    if (this.starts.length > KEPT_ARGUMENTS_MAX) {
      this.starts.length = 0
      this.ends.length = 0
      this.count = 0
    }
  }

  private readInPlace(chunk: Buffer, at: number): void {
    this.buffer = chunk
    this.isOwn = false
    this.requestAt = at
    this.at = at
    this.end = chunk.length
    this.rest = EMPTY
    this.restAt = 0
  }

  /**
   * Reads the head of a request.
   * @returns false if it has not arrived completely.
   */
  private begin(): boolean {
    for (;;) {
      // Once the copied request has been read, go back to reading in place in the chunk.
      const surplus = this.end - this.requestAt
      if (this.rest.length > 0 && surplus <= this.restAt) {
        this.readInPlace(this.rest, this.restAt - surplus)
      }
      const { buffer, end, requestAt } = this
      if (requestAt >= end) {
        this.release()
        return false
      }
      if (buffer[requestAt] !== STAR) {
        const inline = this.beginInline()
        if (inline !== undefined) return inline
        continue
      }
      const at = this.readLength(buffer, requestAt, end, STAR)
      if (at < 0) return this.pause(requestAt, 0, at, 'invalid multibulk length')
      const { length } = this
      if (length > this.limits.argumentsMax) return this.fail('invalid multibulk length')
      this.requestAt = length > 0 ? requestAt : at
      this.at = at
      this.index = 0
      this.expected = Math.max(length, 0)
      // A request without arguments gets no answer.
      if (length > 0) return true
    }
  }

  /**
   * Reads a request that a person typed.
   * @returns undefined if the line was empty. It is skipped.
   */
  private beginInline(): boolean | undefined {
    const { buffer, end, requestAt, limits } = this
    if (!TYPED_CHARACTERS.includes(buffer[requestAt]!)) return this.fail("expected '*'")
    const lineEnd = buffer.subarray(0, end).indexOf(LF, requestAt)
    const bytesMax = Math.min(INLINE_BYTES_MAX, limits.requestBytesMax)
    if ((lineEnd < 0 ? end : lineEnd) - requestAt > bytesMax)
      return this.fail('too big inline request')
    if (lineEnd < 0) return false
    const line: InlineRequest = parseInline(buffer.subarray(requestAt, lineEnd))
    if (line.isHttp) {
      this.isHttp = true
      return this.fail('HTTP')
    }
    if (line.fault !== undefined) return this.fail(line.fault)
    this.requestAt = lineEnd + 1
    this.at = this.requestAt
    if (line.ends.length === 0) return undefined
    if (line.ends.length > limits.argumentsMax) return this.fail('too many arguments')
    this.source = line.bytes
    this.count = line.ends.length
    line.ends.forEach((to, i) => {
      this.starts[i] = i === 0 ? 0 : line.ends[i - 1]!
      this.ends[i] = to
    })
    this.requests += 1
    return true
  }

  private finish(at: number): void {
    this.requests += 1
    this.at = at
    this.requestAt = at
    this.expected = 0
    this.index = 0
  }

  /**
   * Reads `type`, a decimal number and CRLF. Leaves the number in `this.length`.
   * @returns the offset after the line, INCOMPLETE or MALFORMED.
   */
  private readLength(buffer: Buffer, from: number, end: number, type: number): number {
    if (from >= end) return INCOMPLETE
    if (buffer[from] !== type) return MALFORMED
    let at = from + 1
    const isNegative = buffer[at] === MINUS && at < end
    if (isNegative) at += 1
    const digitsFrom = at
    let value = 0
    while (at < end) {
      const digit = buffer[at]! - ZERO
      if (digit < 0 || digit > 9) break
      value = value * 10 + digit
      at += 1
    }
    const digits = at - digitsFrom
    if (digits > DIGITS_MAX) return MALFORMED
    if (at + 1 >= end) return at < end && buffer[at] !== CR ? MALFORMED : INCOMPLETE
    if (digits === 0 || buffer[at] !== CR || buffer[at + 1] !== LF) return MALFORMED
    this.length = isNegative ? -value : value
    return at + 2
  }

  private pause(at: number, index: number, why: number, fault: string): false {
    this.at = at
    this.index = index
    if (why === INCOMPLETE) return false
    const found = this.buffer[at]!
    if (fault === 'invalid bulk length' && found !== DOLLAR) {
      return this.fail(`expected '$', got '${String.fromCharCode(found)}'`)
    }
    return this.fail(fault)
  }

  private fail(fault: string): false {
    this.fault = fault
    return false
  }

  /** Copies the next bytes of the chunk to the end of `buffer`. */
  private copyFromChunk(bytes: number, isHeld: boolean): void {
    if (this.end + bytes > this.buffer.length) this.move(bytes, isHeld)
    const { rest, restAt } = this
    rest.copy(this.buffer, this.end, restAt, restAt + bytes)
    this.end += bytes
    this.restAt = restAt + bytes
  }

  /** Reserves at least this much memory, which does not change until `settle`. */
  private reserve(bytes: number): Buffer {
    const { pages, used } = this
    // A large page is not shared, or a slow client's small request could pin the whole page.
    if (bytes > PAGE_BYTES) {
      const page = pages.take(bytes)
      used.push(page)
      return page.buffer
    }
    const at = pages.reserve(bytes)
    pages.page.retain()
    used.push(pages.page)
    return pages.page.buffer.subarray(at, at + bytes)
  }

  /**
   * Moves the bytes that have arrived to a buffer that this reader reserves, with free space for
   * `bytes` more. The buffer's size is bounded by how much has arrived, so a client cannot claim
   * memory just by announcing a length.
   */
  private move(bytes: number, isHeld: boolean): void {
    const { buffer, end, starts, ends } = this
    const isHeldHere = isHeld && this.expected === 0 && this.count > 0 && this.source === buffer
    // A held request that was copied before stays in its page.
    const movesHeld = isHeldHere && !this.isOwn
    const from = movesHeld ? starts[0]! : this.requestAt
    const needed = end - from + bytes
    const unknown = isHeld && needed >= HELD_BYTES_MAX ? 0 : needed
    const ahead = this.missingBytes === 0 ? unknown : Math.max(0, this.missingBytes - bytes)
    const growth = needed > UNADMITTED_BYTES_MAX ? GROWTH : 1
    const own = this.reserve(Math.max(512, needed + Math.min(ahead, needed * growth)))
    buffer.copy(own, 0, from, end)
    const count = movesHeld ? this.count : this.index
    for (let i = 0; i < count; i += 1) {
      starts[i]! -= from
      ends[i]! -= from
    }
    if (movesHeld) this.source = own
    this.buffer = own
    this.isOwn = true
    this.end = end - from
    this.at -= from
    this.requestAt -= from
  }
}

const EMPTY = Buffer.alloc(0)
/** The characters with which a typed line may begin. Anything else is another protocol. */
const TYPED_CHARACTERS = Buffer.from(
  ['\t\n\r', ...Array.from({ length: 95 }, (_, i) => String.fromCharCode(32 + i))].join(''),
)
