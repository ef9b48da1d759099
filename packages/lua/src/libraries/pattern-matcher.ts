import type { LuaHeap } from '../interpreter/lua-heap'
import { LuaError } from '../interpreter/lua-machine'

const CAPTURES_MAX = 32
/** Limits the recursion, which uses stack memory. Each repetition, `?` or capture adds a level. */
const DEPTH_MAX = 2_000
/** The steps of a match are charged to the script in batches of this size. */
const STEPS_PER_BATCH = 10_000

/** Special lengths of a capture: it is still open, or it captures only a position. */
const UNFINISHED = -1
const POSITION = -2
const NONE = -1

const code = (character: string): number => character.charCodeAt(0)
const ESCAPE = code('%')
const [OPEN, CLOSE, SET, SET_END] = [code('('), code(')'), code('['), code(']')]
const [CARET, DOLLAR, DOT] = [code('^'), code('$'), code('.')]
const [STAR, PLUS, MINUS, OPTIONAL] = [code('*'), code('+'), code('-'), code('?')]
const [BALANCE, FRONTIER] = [code('b'), code('f')]

/** The bytes of the classes `%a`, `%c` and so on, as pairs of first and last character. */
const CLASSES: readonly (readonly [letter: string, ranges: string])[] = [
  ['a', 'AZaz'],
  ['c', '\0\x1f\x7f\x7f'],
  ['d', '09'],
  ['l', 'az'],
  ['p', '!/:@[`{~'],
  ['s', '\t\r  '],
  ['u', 'AZ'],
  ['w', '09AZaz'],
  ['x', '09AFaf'],
  ['z', '\0\0'],
]
const CLASS_BITS = new Uint16Array(256)
const CLASS_OF = new Uint16Array(256)
CLASSES.forEach(([letter, ranges], i) => {
  for (let at = 0; at < ranges.length; at += 2) {
    for (let byte = ranges.charCodeAt(at); byte <= ranges.charCodeAt(at + 1); byte += 1) {
      CLASS_BITS[byte]! |= 1 << i
    }
  }
  CLASS_OF[code(letter)] = 1 << i
  CLASS_OF[code(letter.toUpperCase())] = 1 << i
})

/**
 * Matches Lua patterns, with the results and errors that Lua's manual describes in section 5.4.1.
 * Some patterns take practically forever, so this matcher, unlike Lua's own, can be interrupted.
 * Strings and patterns stay in Lua's memory, and positions are addresses there.
 */
export class PatternMatcher {
  /** The number of captures in the current match. */
  level = 0
  private readonly starts = new Float64Array(CAPTURES_MAX)
  private readonly lengths = new Float64Array(CAPTURES_MAX)
  private bytes: Buffer = Buffer.alloc(0)
  private begin = 0
  private end = 0
  private steps = 0
  private depth = 0

  /** @param spend Charges steps to the script. It throws if the script has exceeded a limit. */
  constructor(
    private readonly heap: LuaHeap,
    private readonly spend: (steps: number) => void,
  ) {}

  /** Sets the address range of the string that `match` searches. */
  setText(begin: number, end: number): void {
    this.begin = begin
    this.end = end
  }

  /**
   * Matches the pattern at the position `at`.
   * @returns the end of the match; -1 if there is none.
   * @throws LuaError if the pattern is invalid.
   */
  match(at: number, pattern: number): number {
    this.bytes = this.heap.bytes
    this.level = 0
    this.depth = 0
    return this.run(at, pattern)
  }

  start(capture: number): number {
    return this.starts[capture]!
  }

  /**
   * Returns the length of a capture; undefined if it captures only its position.
   * @throws LuaError if the capture was not closed.
   */
  length(capture: number): number | undefined {
    const length = this.lengths[capture]!
    if (length === UNFINISHED) throw new LuaError('unfinished capture')
    return length === POSITION ? undefined : length
  }

  private run(from: number, pattern: number): number {
    const { bytes } = this
    let [at, item] = [from, pattern]
    for (;;) {
      const first = bytes[item]!
      if (first === 0) return at
      if (first === OPEN) {
        const isPosition = bytes[item + 1] === CLOSE
        return this.open(at, item + (isPosition ? 2 : 1), isPosition ? POSITION : UNFINISHED)
      }
      if (first === CLOSE) return this.close(at, item + 1)
      if (first === DOLLAR && bytes[item + 1] === 0) return at === this.end ? at : NONE
      if (first === ESCAPE) {
        const second = bytes[item + 1]!
        const isDigit = second >= 48 && second <= 57
        if (second === FRONTIER) {
          item = this.frontier(at, item + 2)
          if (item === NONE) return NONE
          continue
        }
        if (second === BALANCE || isDigit) {
          at = isDigit ? this.backReference(at, second - 49) : this.balanced(at, item + 2)
          if (at === NONE) return NONE
          item += isDigit ? 2 : 4
          continue
        }
      }
      const next = this.itemEnd(item)
      const suffix = bytes[next]!
      if (suffix === STAR) return this.greedy(at, item, next)
      if (suffix === MINUS) return this.lazy(at, item, next)
      const isMatch = this.matches(at, item, next)
      if (suffix === PLUS) return isMatch ? this.greedy(at + 1, item, next) : NONE
      if (suffix === OPTIONAL) {
        const found = isMatch ? this.recurse(at + 1, next + 1) : NONE
        if (found !== NONE) return found
        item = next + 1
      } else {
        if (!isMatch) return NONE
        at += 1
        item = next
      }
    }
  }

  private recurse(at: number, item: number): number {
    this.depth += 1
    if (this.depth > DEPTH_MAX) throw new LuaError('pattern too complex')
    const found = this.run(at, item)
    this.depth -= 1
    return found
  }

  private step(): void {
    this.steps += 1
    if (this.steps < STEPS_PER_BATCH) return
    this.spend(this.steps)
    this.steps = 0
  }

  private matches(at: number, item: number, next: number): boolean {
    this.step()
    if (at >= this.end) return false
    const byte = this.bytes[at]!
    const first = this.bytes[item]!
    if (first === DOT) return true
    if (first === ESCAPE) return isIn(byte, this.bytes[item + 1]!)
    return first === SET ? this.isInSet(byte, item, next - 1) : first === byte
  }

  /** `*` and `+`: tries the longest repetition first, and backtracks. */
  private greedy(from: number, item: number, next: number): number {
    let at = from
    while (this.matches(at, item, next)) at += 1
    for (; at >= from; at -= 1) {
      const found = this.recurse(at, next + 1)
      if (found !== NONE) return found
      this.step()
    }
    return NONE
  }

  /** `-`: tries the shortest repetition first. */
  private lazy(from: number, item: number, next: number): number {
    for (let at = from; ; at += 1) {
      const found = this.recurse(at, next + 1)
      if (found !== NONE) return found
      if (!this.matches(at, item, next)) return NONE
    }
  }

  private open(at: number, item: number, length: number): number {
    const { level } = this
    if (level >= CAPTURES_MAX) throw new LuaError('too many captures')
    this.starts[level] = at
    this.lengths[level] = length
    this.level = level + 1
    const found = this.recurse(at, item)
    if (found === NONE) this.level -= 1
    return found
  }

  private close(at: number, item: number): number {
    let capture = this.level - 1
    while (capture >= 0 && this.lengths[capture] !== UNFINISHED) capture -= 1
    if (capture < 0) throw new LuaError('invalid pattern capture')
    this.lengths[capture] = at - this.starts[capture]!
    const found = this.recurse(at, item)
    if (found === NONE) this.lengths[capture] = UNFINISHED
    return found
  }

  /** `%1` to `%9`: matches the text of an earlier capture again. */
  private backReference(at: number, capture: number): number {
    if (capture < 0 || capture >= this.level || this.lengths[capture] === UNFINISHED) {
      throw new LuaError('invalid capture index')
    }
    const { bytes } = this
    const length = this.lengths[capture]!
    const start = this.starts[capture]!
    if (length === POSITION || this.end - at < length) return NONE
    for (let i = 0; i < length; i += 1) {
      this.step()
      if (bytes[start + i] !== bytes[at + i]) return NONE
    }
    return at + length
  }

  /** `%bxy`: matches from x to the corresponding y. */
  private balanced(from: number, item: number): number {
    const { bytes, end } = this
    const [open, close] = [bytes[item]!, bytes[item + 1]!]
    if (open === 0 || close === 0) throw new LuaError('unbalanced pattern')
    if (bytes[from] !== open) return NONE
    let count = 1
    for (let at = from + 1; at < end; at += 1) {
      this.step()
      const byte = bytes[at]
      if (byte === close) {
        count -= 1
        if (count === 0) return at + 1
      } else if (byte === open) count += 1
    }
    return NONE
  }

  /**
   * `%f[set]`: matches if the byte at `at` is in the set, and the byte before is not.
   * @returns the address of the next pattern item, or `NONE`.
   */
  private frontier(at: number, item: number): number {
    const { bytes } = this
    if (bytes[item] !== SET) throw new LuaError("missing '[' after '%f' in pattern")
    const next = this.itemEnd(item)
    const before = at === this.begin ? 0 : bytes[at - 1]!
    const isStart =
      !this.isInSet(before, item, next - 1) && this.isInSet(bytes[at]!, item, next - 1)
    return isStart ? next : NONE
  }

  /** Returns the end of a single item: a character, a class or a set. */
  private itemEnd(item: number): number {
    const { bytes } = this
    const first = bytes[item]
    let at = item + 1
    if (first === ESCAPE) {
      if (bytes[at] === 0) throw new LuaError("malformed pattern (ends with '%')")
      return at + 1
    }
    if (first !== SET) return at
    if (bytes[at] === CARET) at += 1
    do {
      if (bytes[at] === 0) throw new LuaError("malformed pattern (missing ']')")
      at += bytes[at] === ESCAPE && bytes[at + 1] !== 0 ? 2 : 1
    } while (bytes[at] !== SET_END)
    return at + 1
  }

  /** @param last The position of the closing bracket. */
  private isInSet(byte: number, item: number, last: number): boolean {
    const { bytes } = this
    const isInverse = bytes[item + 1] === CARET
    for (let at = item + (isInverse ? 2 : 1); at < last; at += 1) {
      const first = bytes[at]!
      if (first === ESCAPE) {
        at += 1
        if (isIn(byte, bytes[at]!)) return !isInverse
      } else if (bytes[at + 1] === MINUS && at + 2 < last) {
        at += 2
        if (first <= byte && byte <= bytes[at]!) return !isInverse
      } else if (first === byte) return !isInverse
    }
    return isInverse
  }
}

/** Whether `byte` is in the class `%letter`, or equals `letter` if there is no such class. */
function isIn(byte: number, letter: number): boolean {
  const bit = CLASS_OF[letter]!
  if (bit === 0) return byte === letter
  const isUpper = letter < 97
  return ((CLASS_BITS[byte]! & bit) !== 0) !== isUpper
}
