import { ownRefusal } from '@cassiopeia/protocol'

/**
 * The longest pattern, in bytes. At this length, matching takes at most 32 steps for each byte of a
 * key, so no pattern can block the event loop while a page of keys is matched.
 */
export const PATTERN_BYTES_MAX = 1023

/** The memory overhead of a compiled pattern, besides the contents of its arrays. */
const OBJECT_BYTES = 1024

const STAR = 42
const QUESTION = 63
const OPEN = 91
const CLOSE = 93
const CARET = 94
const BACKSLASH = 92
const DASH = 45

/**
 * A pattern for KEYS, SCAN and others: `*` matches any bytes, `?` one byte, `[ab]`, `[a-z]` and
 * `[^a]` one byte of a set. `\` takes the next byte literally. Pure.
 *
 * The Shift-And algorithm follows all possible matches together. Each position in the pattern is
 * one bit; the bit of a `*` stays set while bytes are skipped. The time is therefore the key's
 * length times the pattern's length over 32, and never exponential as with backtracking.
 *
 * @see Baeza-Yates and Gonnet, "A new approach to text searching", CACM 1992
 */
export class Glob {
  /** Every match begins with these bytes. */
  readonly prefix: Buffer
  /**
   * The cost of `matches` per byte of a key. It is 0 if the pattern has no `*`, or only at its end:
   * the cost is then bounded by the pattern's length, however long the key is.
   */
  readonly searchSteps: number
  /** The length of each bitmap of pattern positions, in 32-bit words. */
  private readonly words: number
  /** For each byte value, a bitmap of the pattern positions that match it. */
  private readonly positions: Int32Array
  /** The positions at which a `*` may skip bytes. */
  private readonly stars: Int32Array
  private readonly state: Int32Array
  /** The pattern's last position. A key matches if this bit of `state` is set at its end. */
  private readonly end: number

  /** @throws ReplyError if the pattern is too long. */
  constructor(pattern: Buffer) {
    if (pattern.length > PATTERN_BYTES_MAX) {
      throw ownRefusal(`the pattern has ${pattern.length} bytes; the limit is ${PATTERN_BYTES_MAX}`)
    }
    this.words = (pattern.length + 32) >>> 5
    this.positions = new Int32Array(256 * this.words)
    this.stars = new Int32Array(this.words)
    this.state = new Int32Array(this.words)
    const prefix: number[] = []
    let isLiteral = true
    let firstStar: number | undefined
    let position = 0
    let at = 0
    while (at < pattern.length) {
      const byte = pattern[at]!
      if (byte === STAR) {
        this.stars[position >>> 5]! |= 1 << position
        isLiteral = false
        firstStar ??= position
        at += 1
        continue
      }
      position += 1
      if (byte === QUESTION || byte === OPEN) {
        isLiteral = false
        at = byte === OPEN ? this.readSet(pattern, at + 1, position) : at + 1
        if (byte === QUESTION) for (let each = 0; each < 256; each += 1) this.allow(each, position)
        continue
      }
      if (byte === BACKSLASH && at + 1 < pattern.length) at += 1
      this.allow(pattern[at]!, position)
      if (isLiteral) prefix.push(pattern[at]!)
      at += 1
    }
    this.end = position
    // Not from Node's buffer pool: a slice would keep 8 KiB alive while a subscription lasts.
    this.prefix = Buffer.alloc(prefix.length)
    this.prefix.set(prefix)
    this.searchSteps = (firstStar ?? position) < position ? this.words : 0
  }

  get memoryBytes(): number {
    return OBJECT_BYTES + this.positions.byteLength + this.prefix.length
  }

  matches(key: Uint8Array): boolean {
    const { words, positions, stars, state, end } = this
    state.fill(0)
    state[0] = 1
    // If nothing follows a `*`, key bytes beyond `end + 1` cannot change the result.
    const length = this.searchSteps === 0 ? Math.min(key.length, end + 1) : key.length
    for (let i = 0; i < length; i += 1) {
      const row = key[i]! * words
      let carry = 0
      let alive = 0
      for (let word = 0; word < words; word += 1) {
        const before = state[word]!
        const after = (((before << 1) | carry) & positions[row + word]!) | (before & stars[word]!)
        carry = before >>> 31
        state[word] = after
        alive |= after
      }
      if (alive === 0) return false
    }
    return ((state[end >>> 5]! >>> end) & 1) === 1
  }

  /**
   * Parses a set such as `[a-z]`, starting after its `[`, and returns the offset after its `]`. A
   * set without a closing bracket ends with the pattern.
   */
  private readSet(pattern: Buffer, from: number, position: number): number {
    const isInverted = pattern[from] === CARET
    const members = new Uint8Array(256)
    let at = isInverted ? from + 1 : from
    while (at < pattern.length && pattern[at] !== CLOSE) {
      if (pattern[at] === BACKSLASH && at + 1 < pattern.length) {
        members[pattern[at + 1]!] = 1
        at += 2
      } else if (pattern[at + 1] === DASH && at + 2 < pattern.length) {
        const [a, b] = [pattern[at]!, pattern[at + 2]!]
        members.fill(1, Math.min(a, b), Math.max(a, b) + 1)
        at += 3
      } else {
        members[pattern[at]!] = 1
        at += 1
      }
    }
    members.forEach((isMember, byte) => {
      if ((isMember === 1) !== isInverted) this.allow(byte, position)
    })
    return at + 1
  }

  private allow(byte: number, position: number): void {
    this.positions[byte * this.words + (position >>> 5)]! |= 1 << position
  }
}
