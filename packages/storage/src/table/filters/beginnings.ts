/**
 * A rule that chooses the *beginnings* of keys: the prefixes that go into an *outline*. An outline
 * is a table's Bloom filter that lets a prefix scan skip partitions without matching keys. Pure.
 *
 * A scan applies the rules to its prefix as if that were a key, and looks up the resulting
 * beginnings. It can trust the answer "absent" because of this invariant: **every beginning of a
 * scan's prefix is also a beginning of each key with that prefix, and has the same index among that
 * key's beginnings.** It holds because:
 *
 * - whether a beginning ends after a byte depends only on the bytes up to there;
 * - a scan's prefix gets no beginnings if keys that start with it could fall under different rules;
 * - each table stores the rules with which it was written, and is searched with those.
 *
 * The rules are data, not a function, because they are sent to threads and stored in tables.
 */
export interface BeginningRule {
  /** The rule applies to keys that begin with these bytes (at most 255). The longest match wins. */
  readonly prefix: Uint8Array
  /** A key has a beginning at each of these lengths: in rising order, 1 to 255. */
  readonly lengths: readonly number[]
  /**
   * Whether the bytes after the last of `lengths` are text. In the first 64 bytes of that text, a
   * beginning ends after 1, 2, 4 and 8 bytes, and after each ASCII character that is not a letter.
   */
  readonly text: boolean
}

/** The rules for a store in which all keys are text, like `cart:42:apples`. */
export const TEXT_KEYS: readonly BeginningRule[] = Object.freeze([
  { prefix: new Uint8Array(0), lengths: [], text: true },
])

/** A key has at most this many beginnings. */
export const BEGINNINGS_MAX = 64
/** Counts and lengths are stored in one byte. */
const BYTE_MAX = 255
const TEXT_BYTES = 64
const TEXT_LENGTHS: readonly number[] = [1, 2, 4, 8]
/**
 * Each offset in a key has one of these values. A beginning ends after the byte at that offset if
 * the offset's value is greater than `IS_LETTER[byte]`.
 */
const End = Object.freeze({ never: 0, unlessLetter: 1, always: 2 })
const IS_LETTER = Uint8Array.from({ length: 256 }, (_, byte) =>
  byte >= 128 || /[a-z]/i.test(String.fromCharCode(byte)) ? 1 : 0,
)
const FNV_BASIS = 0x811c9dc5 | 0
const FNV_PRIME = 0x01000193
const NO_ENDS = new Uint8Array(0)

/** Whether a value is a list of rules within their limits. */
export function areBeginningRules(value: unknown): value is readonly BeginningRule[] {
  const isRule = ({ prefix, lengths, text }: Partial<BeginningRule>) =>
    ArrayBuffer.isView(prefix) &&
    prefix.length <= BYTE_MAX &&
    typeof text === 'boolean' &&
    Array.isArray(lengths) &&
    lengths.every((n, i) => Number.isInteger(n) && n > (lengths[i - 1] ?? 0) && n <= BYTE_MAX)
  return (
    Array.isArray(value) && value.length <= BYTE_MAX && value.every((each) => isRule(each ?? {}))
  )
}

/** Each rule: u8 size of the prefix, the prefix, u8 number of lengths, the lengths, u8 text. */
export function encodeRules(rules: readonly BeginningRule[]): Buffer {
  return Buffer.from(
    rules.flatMap(({ prefix, lengths, text }) => [
      ...[prefix.length, ...prefix],
      ...[lengths.length, ...lengths],
      Number(text),
    ]),
  )
}

/** @returns undefined when the bytes are not rules that this version knows. */
export function decodeRules(bytes: Buffer): readonly BeginningRule[] | undefined {
  const rules: BeginningRule[] = []
  for (let at = 0; at < bytes.length; ) {
    const lengthsAt = at + 1 + bytes[at]!
    const textAt = lengthsAt + 1 + (bytes[lengthsAt] ?? 0)
    if (textAt >= bytes.length || bytes[textAt]! > 1) return undefined
    const lengths = [...bytes.subarray(lengthsAt + 1, textAt)]
    rules.push({ prefix: bytes.subarray(at + 1, lengthsAt), lengths, text: bytes[textAt] === 1 })
    at = textAt + 1
  }
  return areBeginningRules(rules) ? rules : undefined
}

/**
 * Hashes the beginnings of keys. Reuses the work for bytes shared with the previous key.
 *
 * The hash of a beginning equals `shortHash` of its bytes, but one pass over the key yields them
 * all. `fnv-plus` cannot continue a hash, and starting again for each beginning would make writing
 * a table up to 1.6 times as slow.
 */
export class Beginnings {
  /** The 32-bit FNV-1a hashes of the last key's beginnings, shortest first. */
  readonly hashes: Int32Array = new Int32Array(BEGINNINGS_MAX)
  /** The last key has `count` beginnings. It shares the first `known` with the key before it. */
  count = 0
  known = 0
  /** Longest prefix first. `ends` has an `End` for each offset in a key. */
  private readonly rules: readonly { prefix: Uint8Array; ends: Uint8Array }[]
  private readonly prefixBytesMax: number
  private ends: Uint8Array = NO_ENDS
  /** How many bytes of the last key were read, and the hash and `count` after each of them. */
  private walked = 0
  private readonly hashAt = new Int32Array(BYTE_MAX + TEXT_BYTES + 1).fill(FNV_BASIS, 0, 1)
  private readonly countAt = new Uint8Array(BYTE_MAX + TEXT_BYTES + 1)

  constructor(rules: readonly BeginningRule[]) {
    this.rules = rules
      .map((rule) => ({ prefix: rule.prefix, ends: endsOf(rule) }))
      .sort((a, b) => b.prefix.length - a.prefix.length)
    this.prefixBytesMax = this.rules[0]?.prefix.length ?? 0
  }

  /** Returns the hashes of the beginnings that are common to all keys with this prefix. */
  ofPrefix(prefix: Buffer): Int32Array {
    return this.hashes.slice(0, this.countOfPrefix(prefix, prefix.length))
  }

  /** Like `ofPrefix`, for `key[0..length)`. Sets `hashes`, and returns their number. */
  countOfPrefix(key: Buffer, length: number): number {
    for (const { prefix } of this.rules) {
      if (prefix.length > length && startsWith(prefix, 0, key, length)) return 0
    }
    this.ofKey(key, 0, length, 0, BEGINNINGS_MAX)
    return this.count
  }

  /**
   * Finds the first `countMax` beginnings of `key[from..to)`, and sets `hashes` and `count`.
   * @param shared How many leading bytes it shares with the last key; 0 if `countMax` has changed.
   */
  ofKey(key: Buffer, from: number, to: number, shared: number, countMax: number): void {
    const { hashes, hashAt, countAt } = this
    const ends = shared > this.prefixBytesMax ? this.ends : this.endsFor(key, from, to)
    let at = ends === this.ends ? Math.min(shared, this.walked) : 0
    let hash = hashAt[at]!
    let count = countAt[at]!
    this.ends = ends
    this.known = count
    for (const end = Math.min(to - from, ends.length); at < end && count < countMax; at += 1) {
      const byte = key[from + at]!
      hash = Math.imul(hash ^ byte, FNV_PRIME)
      if (ends[at]! > IS_LETTER[byte]!) {
        hashes[count] = hash
        count += 1
      }
      hashAt[at + 1] = hash
      countAt[at + 1] = count
    }
    this.walked = at
    this.count = count
  }

  private endsFor(key: Buffer, from: number, to: number): Uint8Array {
    for (const { prefix, ends } of this.rules) {
      if (prefix.length <= to - from && startsWith(key, from, prefix)) return ends
    }
    return NO_ENDS
  }
}

function endsOf({ lengths, text }: BeginningRule): Uint8Array {
  const textAt = lengths.at(-1) ?? 0
  const ends = new Uint8Array(textAt + (text ? TEXT_BYTES : 0)).fill(End.unlessLetter, textAt)
  for (const length of lengths) ends[length - 1] = End.always
  if (text) for (const length of TEXT_LENGTHS) ends[textAt + length - 1] = End.always
  return ends
}

function startsWith(
  bytes: Uint8Array,
  from: number,
  prefix: Uint8Array,
  length = prefix.length,
): boolean {
  for (let i = 0; i < length; i += 1) if (bytes[from + i] !== prefix[i]) return false
  return true
}
