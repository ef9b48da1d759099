import { beginsWith } from '../common/bytes'

/** The byte strings that begin with one of several prefixes. Immutable. */
export class PrefixSet {
  static readonly NONE = new PrefixSet([])
  static readonly ALL = new PrefixSet([Buffer.alloc(0)])

  /** The prefixes, sorted. None of them begins with another. */
  readonly prefixes: readonly Buffer[]

  constructor(prefixes: readonly Buffer[]) {
    const kept: Buffer[] = []
    for (const prefix of [...prefixes].sort(Buffer.compare)) {
      const last = kept.at(-1)
      if (last === undefined || !beginsWith(prefix, 0, prefix.length, last)) kept.push(prefix)
    }
    this.prefixes = kept
  }

  get isEmpty(): boolean {
    return this.prefixes.length === 0
  }

  get isAll(): boolean {
    return this.prefixes[0]?.length === 0
  }

  has(bytes: Uint8Array, from: number, to: number): boolean {
    const { prefixes } = this
    for (let i = 0; i < prefixes.length; i += 1) {
      if (beginsWith(bytes, from, to, prefixes[i]!)) return true
    }
    return false
  }

  /** The part of the set that begins with `prefix`. */
  within(prefix: Buffer): PrefixSet {
    if (this.has(prefix, 0, prefix.length)) return new PrefixSet([prefix])
    return new PrefixSet(this.prefixes.filter((each) => beginsWith(each, 0, each.length, prefix)))
  }
}
