import { KeyedRandom, type Seed } from './keyed-random'

/** Describes a link: one direction between two processes. Probabilities are per written chunk. */
export interface LinkOptions {
  latencyMinMs: number
  latencyMaxMs: number
  /** With this probability a packet is slow, with a latency of up to `tailMaxMs`. */
  tailProbability: number
  tailMaxMs: number
  bytesPerMs: number
  /** A larger chunk arrives in pieces of this size, so that its receiver sees it grow. */
  packetBytes: number
  /** The probability that the connection is reset: both ends get ECONNRESET. */
  resetProbability: number
  /**
   * Chunks are split or joined differently than they were written. This is off while chunks may be
   * lost, repeated or reordered.
   */
  splitProbability: number
  /** One bit of the chunk is flipped. */
  corruptProbability: number
  /** Worse than TCP: a chunk is lost, arrives twice, or arrives late and out of order. */
  dropProbability: number
  duplicateProbability: number
  reorderProbability: number
  /** The longest delay of a reordered chunk or a second copy. */
  reorderMaxMs: number
}

export const linkDefaults: Readonly<LinkOptions> = Object.freeze({
  latencyMinMs: 0.1,
  latencyMaxMs: 2,
  tailProbability: 0.001,
  tailMaxMs: 100,
  bytesPerMs: 125_000,
  packetBytes: Number.POSITIVE_INFINITY,
  resetProbability: 0,
  splitProbability: 0,
  corruptProbability: 0,
  dropProbability: 0,
  duplicateProbability: 0,
  reorderProbability: 0,
  reorderMaxMs: 100,
})

export class Link {
  cut = false
  /** Added to every latency, as between datacenters. `configure` does not change it. */
  distanceMs = 0
  /** The bytes of data that were sent, without those of TCP's headers. */
  sentBytes = 0
  readonly random: KeyedRandom
  private overrides: Partial<LinkOptions> = {}
  private merged: LinkOptions

  constructor(
    seed: Seed,
    readonly from: string,
    readonly to: string,
    world: Readonly<LinkOptions>,
  ) {
    this.random = new KeyedRandom(seed, 'net', `${from}→${to}`)
    this.merged = { ...world }
  }

  get options(): Readonly<LinkOptions> {
    return this.merged
  }

  /** Whether chunks may be lost, repeated or reordered, which TCP would never allow. */
  get isHostile(): boolean {
    const { dropProbability, duplicateProbability, reorderProbability } = this.merged
    return dropProbability + duplicateProbability + reorderProbability > 0
  }

  configure(world: Readonly<LinkOptions>, overrides = this.overrides): void {
    this.overrides = overrides
    this.merged = { ...world, ...overrides }
  }

  latencyMs(): number {
    const { latencyMinMs, latencyMaxMs, tailProbability, tailMaxMs } = this.merged
    const slow = this.random.chance(tailProbability)
    return this.distanceMs + this.random.between(latencyMinMs, slow ? tailMaxMs : latencyMaxMs)
  }
}

/** All links, created when first used, and their faults. */
export class LinkTable {
  private readonly links = new Map<string, Link>()
  private world: LinkOptions
  private groups: ReadonlyMap<string, number> = new Map()

  constructor(
    private readonly seed: Seed,
    options: Partial<LinkOptions>,
  ) {
    this.world = { ...linkDefaults, ...options }
  }

  get(from: string, to: string): Link {
    const key = `${from}\0${to}`
    let link = this.links.get(key)
    if (link === undefined) {
      link = new Link(this.seed, from, to, this.world)
      this.links.set(key, link)
    }
    return link
  }

  isCut(link: Link): boolean {
    if (link.cut) return true
    const from = this.groups.get(link.from)
    const to = this.groups.get(link.to)
    return from !== undefined && to !== undefined && from !== to
  }

  configureAll(options: Partial<LinkOptions>): void {
    this.world = { ...this.world, ...options }
    for (const link of this.links.values()) link.configure(this.world)
  }

  configure(from: string, to: string, options: Partial<LinkOptions>): void {
    this.get(from, to).configure(this.world, options)
  }

  /** Separates processes in different groups. Processes in no group are not affected. */
  partition(groups: readonly (readonly string[])[]): void {
    const groupOf = new Map<string, number>()
    groups.forEach((names, index) => {
      for (const name of names) groupOf.set(name, index)
    })
    this.groups = groupOf
  }

  mend(): void {
    this.groups = new Map()
    for (const link of this.links.values()) link.cut = false
  }
}
