import type { KeyedRandom } from '@cassiopeia/env'

const NUMBERS = [
  ...[0, -0, 1, -1, 0.5, 255, 256, 65_535, 65_536, 2 ** 31 - 1, 2 ** 31, -(2 ** 31) - 1, 2 ** 32],
  ...[2 ** 48, 2 ** 53, -(2 ** 53), 1e308, Number.NaN, Infinity, -Infinity],
]
const TEXTS = [
  ...['', ' ', '\0', '\r\n', '\ufeff', '\ud800', '__proto__', 'constructor', 'length', 'toString'],
  ...['%', '%zz', '{', '"', "'", '../', '*', '1e999', '0'.repeat(32), 'f'.repeat(32), 'default'],
  'x'.repeat(70_000),
]
const EDGE_BYTES = [0, 1, 0x0a, 0x7f, 0x80, 0xc1, 0xdb, 0xdd, 0xdf, 0xfe, 0xff]

/** Makes small changes to valid input, so that it gets past the first checks of a parser. */
export class Mutator {
  /** The fields of all values so far. They are put into other values. */
  private readonly fields: [name: string, value: unknown][] = [['__proto__', {}]]

  constructor(readonly random: KeyedRandom) {}

  pick<Item>(items: readonly Item[]): Item {
    return items[this.random.below(items.length)]!
  }

  /** Returns a copy with one to three changes. */
  bytes(input: Buffer): Buffer {
    let bytes: Buffer = Buffer.from(input)
    for (let left = this.pick([1, 1, 2, 3]); left > 0; left -= 1) bytes = this.changeBytes(bytes)
    return bytes
  }

  text(input: string): string {
    const { random } = this
    if (random.chance(0.3)) return this.pick(TEXTS)
    if (random.chance(0.3)) return `${this.pick(NUMBERS)}`
    return this.bytes(Buffer.from(input)).toString()
  }

  /** Returns a copy of JSON or MessagePack data in which one part is changed. */
  value(input: unknown): unknown {
    const { random } = this
    if (random.chance(0.1)) return this.anyValue()
    if (typeof input === 'string') return random.chance(0.7) ? this.text(input) : this.anyValue()
    if (typeof input === 'number') return random.chance(0.7) ? this.pick(NUMBERS) : this.anyValue()
    if (Buffer.isBuffer(input)) return random.chance(0.7) ? this.bytes(input) : this.anyValue()
    if (Array.isArray(input)) return this.changeParts(input, () => this.anyValue(), this.value)
    if (typeof input !== 'object' || input === null) return this.anyValue()
    const entries = Object.entries(input)
    if (entries.length > 0) this.fields.push(this.pick(entries))
    const changeField = ([name, value]: [string, unknown]): [string, unknown] => [
      name,
      this.value(value),
    ]
    return Object.fromEntries(this.changeParts(entries, () => this.pick(this.fields), changeField))
  }

  /** Returns a copy in which one part is changed, added, repeated or removed. */
  changeParts<Part>(parts: readonly Part[], draw: () => Part, change: (part: Part) => Part) {
    const copy = [...parts]
    const at = this.random.below(Math.max(1, parts.length))
    const kind = parts.length === 0 ? 0 : this.random.below(10)
    if (kind === 0) copy.splice(at, 0, draw())
    else if (kind === 1) copy.push(parts[at]!)
    else if (kind === 2) copy.splice(at, 1)
    else copy[at] = change.call(this, parts[at]!)
    return copy
  }

  private anyValue(): unknown {
    const simple = [null, true, false, [], [null], [[]], {}, { length: 2 ** 32 }, Buffer.alloc(0)]
    const others = [this.pick(NUMBERS), this.pick(TEXTS), this.pick(this.fields)[1]]
    return this.pick(this.random.chance(0.5) ? simple : others)
  }

  private changeBytes(bytes: Buffer): Buffer {
    const { random } = this
    if (bytes.length === 0) return random.bytes(1 + random.below(8))
    const at = random.below(bytes.length)
    const end = Math.min(bytes.length, at + 1 + random.below(8))
    const spliced = (middle: Buffer, from: number) =>
      Buffer.concat([bytes.subarray(0, at), middle, bytes.subarray(from)])
    return this.pick([
      () => spliced(Buffer.of(bytes[at]! ^ (1 << random.below(8))), at + 1),
      () => spliced(Buffer.of(bytes[at]! + this.pick([1, -1])), at + 1),
      () => bytes.fill(this.pick(EDGE_BYTES), at, at + 1),
      () => bytes.fill(this.pick([0, 0xff]), at, end),
      () => bytes.subarray(0, at),
      () => spliced(Buffer.alloc(0), end),
      () => spliced(bytes.subarray(at, end), at),
      () => spliced(random.bytes(end - at), this.pick([at, end])),
      () => spliced(Buffer.from(`${this.pick(NUMBERS)}`), this.pick([at, at + 1])),
    ])()
  }
}
