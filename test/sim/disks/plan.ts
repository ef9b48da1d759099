import { KeyedRandom } from '@cassiopeia/env'

/** The data that lies in one partition. */
export const LUMPS = ['none', 'hash tag', 'collection', 'CQL partition'] as const
const STEPS = ['death', 'death', 'wipe', 'wipe', 'newcomer', 'drain'] as const

export interface Step {
  readonly kind: (typeof STEPS)[number]
  /** Whether the operator types the change. Otherwise the cluster makes it, if it may. */
  readonly isByHand: boolean
  /** Chooses the node. */
  readonly draw: number
  /** A newcomer's space for data, as a share of all data. */
  readonly space: number
  /** Whether a disk that is too small can be enlarged. */
  readonly canGrow: boolean
}

export interface DiskPlan {
  readonly seed: number
  readonly racks: number
  /** By founder: its space for further data, as a share of all data. */
  readonly spaces: readonly number[]
  /** The size of all values, before compression. */
  readonly bytes: number
  readonly valueBytes: number
  /** The share of each value that repeats itself. */
  readonly repeatedShare: number
  readonly lump: (typeof LUMPS)[number]
  readonly steps: readonly Step[]
}

export function drawPlan(seed: number): DiskPlan {
  const random = new KeyedRandom(seed, 'disks')
  const pick = <Item>(items: readonly Item[]) => items[random.below(items.length)]!
  const space = () => pick([0, 0, 0.1, 0.2, 4])
  const repeatedShare = pick([0, 0, 0.6, 0.9, 0.9])
  return {
    seed,
    racks: pick([1, 1, 2, 3]),
    spaces: Array.from({ length: pick([3, 4, 4, 5, 5]) }, space),
    bytes: Math.round(random.between(1.8e6, 2.4e6) * (1 + repeatedShare)),
    // Large values lie in value files, which are never compressed.
    valueBytes: pick([3_000, 3_000, repeatedShare > 0.6 ? 3_000 : 40_000]),
    repeatedShare,
    lump: pick(LUMPS),
    steps: Array.from({ length: pick([1, 2, 2, 3]) }, () => ({
      kind: pick(STEPS),
      isByHand: random.chance(0.5),
      draw: random.unit(),
      space: space(),
      canGrow: random.chance(0.6),
    })),
  }
}
