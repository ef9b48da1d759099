import {
  isFeatureLevel,
  LANE_COUNTS,
  type Labels,
  labelsViolation,
  sha256Hex,
} from '@cassiopeia/protocol'

/** A founding member, as it describes itself. */
export interface Founder {
  readonly id: string
  readonly rack: string
  readonly datacenter: string
  readonly weight: number
  /** The lowest feature level that it has seen any founder announce. */
  readonly featureLevel: number
  /** Set if it is lane 0 of its machine: the number of lanes. */
  readonly cores?: number | undefined
  readonly labels?: Labels | undefined
}

/** One founding member's view: each founder's description (`encodeFounder`), by address. */
export type FoundingView = Readonly<Record<string, string>>

export function encodeFounder(founder: Founder): string {
  const { id, rack, datacenter, weight, featureLevel, cores, labels } = founder
  const optional = labels ? [cores, labels] : cores ? [cores] : []
  return JSON.stringify([id, rack, datacenter, weight, featureLevel, ...optional])
}

/** @throws Error when the text does not describe a founding member. */
export function decodeFounder(text: string): Founder {
  const fields = JSON.parse(text) as [string, string, string, number, unknown, number, Labels]
  const [id, rack, datacenter, weight, featureLevel, cores, labels] = fields
  const named = [id, rack, datacenter].every((each) => typeof each === 'string' && each !== '')
  const isWeight = Number.isInteger(weight) && weight >= 1
  if (!named || !isWeight || !isFeatureLevel(featureLevel)) throw new Error('not a founder')
  return {
    id,
    rack,
    datacenter,
    weight,
    featureLevel,
    ...(LANE_COUNTS.includes(cores) && { cores }),
    ...(labelsViolation(labels) === undefined && { labels }),
  }
}

/** Whether the text is what `encodeFounder` would return. */
function isFounder(text: unknown): text is string {
  try {
    return typeof text === 'string' && encodeFounder(decodeFounder(text)) === text
  } catch {
    return false
  }
}

/** Whether two descriptions differ only in that the second has a lower feature level. */
function isLowered(before: string, after: string): boolean {
  const [was, is] = [decodeFounder(before), decodeFounder(after)]
  const { featureLevel } = is
  return featureLevel < was.featureLevel && encodeFounder({ ...was, featureLevel }) === after
}

/** The body of a FOUNDING message from a founder that has no map yet. */
export interface FoundingMessage {
  /** The sender's own description, once it has one. */
  readonly view: FoundingView
  /** The hash of the sender's view, once that is complete. */
  readonly digest?: string
}

/**
 * Decides when the founding members may form their cluster: once it is known that every founding
 * member has the same, complete view of the members. Then all of them compute the same map.
 *
 * 1. Once a founder has reached all others, it sends them its own description.
 * 2. When it has all descriptions, its view is complete, and it sends the view's digest to all.
 * 3. When all digests equal its own, the founders have agreed.
 *
 * The members of a complete view never change, because another member may already have formed the
 * cluster from it. So a founder whose disk is wiped after that counts as a different node.
 *
 * Each description includes a feature level, so the founders agree on the level of the first map. A
 * founder may restart with another level. So all describe themselves with the lowest level that
 * they have seen, and levels may fall even in a complete view.
 *
 * Falling levels cannot lead to two different maps. Suppose that one founder has formed the
 * cluster. A second map would need every founder to report a lower level. But this founder reports
 * no other view afterwards. Nor did it report a lower level before, because its level never rises.
 *
 * Rejected: founding at the lowest level and raising the level afterwards, because every new cluster would
 * wait for an election first. Also rejected: sending the view whenever it changes, which takes N³
 * messages. Pure.
 */
export class FoundingCore {
  private readonly founders = new Map<string, string>()
  /** By address: the digest of each founder's view, while that is complete. */
  private readonly digests = new Map<string, string | undefined>()
  private own: Founder | undefined
  private lowestLevel = Number.POSITIVE_INFINITY
  /** Changes whenever `message` does. */
  version = 0

  /**
   * @param addresses All founding members, including this node.
   * @param own See `describe`.
   */
  constructor(
    private readonly addresses: readonly string[],
    private readonly ownAddress: string,
    own?: Founder,
  ) {
    this.describe(own)
  }

  /**
   * Sets this node's own description. It is undefined until this node has reached all founders,
   * because the feature level in the description depends on their levels.
   * @returns whether the description has changed.
   */
  describe(own: Founder | undefined): boolean {
    if (own === undefined && this.isComplete) return false
    this.own = own
    if (own !== undefined) this.lowestLevel = Math.min(this.lowestLevel, own.featureLevel)
    const text = own && encodeFounder({ ...own, featureLevel: this.lowestLevel })
    const hasChanged = this.set(this.ownAddress, text)
    if (hasChanged) this.version += 1
    return hasChanged
  }

  /**
   * Processes another member's message, whose fields are not checked yet.
   * @returns whether this node's own view has changed.
   */
  onView(from: string, view: unknown, digest?: unknown): boolean {
    if (typeof view !== 'object' || view === null) return false
    if (from === this.ownAddress || !this.addresses.includes(from)) return false
    const theirs = view as Partial<FoundingView>
    this.digests.set(from, typeof digest === 'string' ? digest : undefined)
    const itself = isFounder(theirs[from]) ? theirs[from] : undefined
    if (!this.set(from, itself)) return false
    if (itself !== undefined) {
      this.lowestLevel = Math.min(this.lowestLevel, decodeFounder(itself).featureLevel)
      this.describe(this.own)
    }
    return true
  }

  private set(address: string, text: string | undefined): boolean {
    const before = this.founders.get(address)
    if (before === text) return false
    if (this.isComplete && (text === undefined || !isLowered(before!, text))) return false
    if (text === undefined) this.founders.delete(address)
    else this.founders.set(address, text)
    if (this.isComplete) {
      this.digests.set(this.ownAddress, this.digest())
      this.version += 1
    }
    return true
  }

  private get isComplete(): boolean {
    return this.founders.size === this.addresses.length
  }

  /** The hash of the complete view. */
  private digest(): string {
    return sha256Hex(JSON.stringify(this.addresses.map((address) => this.founders.get(address))))
  }

  view(): FoundingView {
    return Object.fromEntries(this.founders)
  }

  message(): FoundingMessage {
    const digest = this.digests.get(this.ownAddress)
    const own = this.founders.get(this.ownAddress)
    const view = own === undefined ? {} : { [this.ownAddress]: own }
    return digest === undefined ? { view } : { view, digest }
  }

  /** Founding members that have not described themselves yet. */
  missing(): string[] {
    return this.addresses.filter((address) => !this.founders.has(address))
  }

  /** Founding members that are not yet known to have the same view as this node. */
  undecided(): string[] {
    const own = this.digests.get(this.ownAddress)
    return this.addresses.filter((address) => this.digests.get(address) !== own)
  }

  /** Whether the cluster may form now, from `view()`. The view must not change afterwards. */
  agreed(): boolean {
    return this.isComplete && this.undecided().length === 0
  }
}
