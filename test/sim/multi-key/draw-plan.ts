import { KeyedRandom, type TuningChoice } from '@cassiopeia/env'
import { pick } from '../protocols/command-patterns'
import type { Mix } from './draw-calls'

/** What a node may refuse in a run: the limit is so low that ordinary calls reach it. */
export type Limit = 'quota' | 'keys' | 'writes' | 'changes' | 'value'

export interface Plan {
  readonly seed: number
  readonly nodes: number
  readonly clients: number
  /** Whether all clients use one node, which then commits their transactions in batches. */
  readonly sharesNode: boolean
  readonly pauseMsMax: number
  /** Each collection begins with three items for each round. */
  readonly filledRounds: number
  readonly mix: Mix
  readonly limit: Limit | undefined
  /** Whether a node is killed or cut off while the clients work. */
  readonly hasFaults: boolean
  readonly tuning: TuningChoice
  readonly node: { readonly smallCollectionBytesMax: number; readonly valueBytesMax?: number }
}

/** Consecutive seeds take these in turn, so a few seeds meet all of them. */
const KINDS = [
  'merging',
  'quota',
  'keys',
  'mixed',
  'merging',
  'writes',
  'changes',
  'value',
] as const

const TYPES: readonly Mix['types'][] = [
  ['set'],
  ['zset'],
  ['set', 'zset'],
  ['list'],
  ['string', 'list'],
  ['string', 'list', 'set', 'zset'],
]

const FORMS: readonly Mix['forms'][] = [
  ['alone', 'multi'],
  ['alone', 'call', 'pcall'],
  ['alone', 'multi', 'call', 'pcall'],
]

/** Only transactions and scripts share a batch with the reads of a page. */
const MERGING_FORMS: readonly Mix['forms'][] = [['multi'], ['call'], ['alone', 'multi', 'pcall']]

export function drawPlan(seed: number): Plan {
  const random = new KeyedRandom(seed, 'multi-key plan')
  const kind = KINDS[(seed + KINDS.length - 1) % KINDS.length]!
  const isMerging = kind === 'merging'
  const limit = isMerging || kind === 'mixed' ? undefined : kind
  const pageItems = pick(random, isMerging ? [8, 16] : [2, 4, 8])
  const except = {
    'collections.page-items': pageItems,
    ...(limit === 'keys' && { 'transactions.keys-max': pick(random, [2, 3]) }),
    ...(limit === 'writes' && { 'transactions.written-bytes-max': pick(random, [60, 300]) }),
    ...(limit === 'changes' && { 'collections.listed-bytes-max': pick(random, [150, 400]) }),
  }
  const types = pick(random, isMerging ? TYPES.slice(0, 2) : TYPES)
  const smallBytes = isMerging || limit === 'changes' ? [0, 60] : [0, 0, 60, 8_192]
  return {
    seed,
    nodes: pick(random, [1, 3, 3, 3, 4]),
    clients: (isMerging ? 6 : 3) + random.below(4),
    sharesNode: random.chance(isMerging ? 0.8 : 0.5),
    pauseMsMax: pick(random, isMerging ? [5, 15, 15, 600] : [0, 5, 40]),
    // Two sets of this size just need pages, which begin at two pages of a set and four of a sorted one.
    filledRounds: isMerging
      ? Math.ceil(pageItems * (types[0] === 'set' ? 0.4 : 0.7))
      : 1 + random.below(6),
    mix: {
      types: limit === 'value' && !types.includes('string') ? ['string', ...types] : types,
      keysPerType: limit === 'keys' ? 4 : pick(random, [2, 2, 3]),
      forms: pick(random, isMerging ? MERGING_FORMS : FORMS),
      clearingShare: pick(random, [0.02, 0.1, 0.25]),
      isMerging,
    },
    limit,
    hasFaults: random.chance(isMerging ? 0.15 : 0.35),
    tuning: random.chance(0.4) ? { drawnAtLeast: {}, except } : except,
    node: {
      smallCollectionBytesMax: pick(random, smallBytes),
      ...(limit === 'value' && { valueBytesMax: 100 }),
    },
  }
}
