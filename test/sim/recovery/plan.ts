import { KeyedRandom } from '@cassiopeia/env'
import { DAMAGES, type Damage } from '../damage/damages'

/** The files that a harm may hit. Those that matter most are listed twice. */
const FILES = [
  ...['raft', 'raft', 'raft', 'MANIFEST', 'MANIFEST', 'tables/', 'tables/', 'commit-log/'],
  ...['commit-log/', 'promises', 'cluster-map', 'identity', 'repair', 'keyspaces', ''],
]

/** What happens to one node's directory. A snapshot puts an old copy of all of it back. */
export type Harm =
  | { readonly kind: 'snapshot' }
  | {
      readonly kind: Damage | 'sector'
      /** The beginning of the file's path in the directory. */
      readonly file: string
      /** Which of the matching files, and where in it: each from 0 to below 1. */
      readonly which: number
      readonly where: number
    }

/** Damage to some nodes at the same moment. */
export interface Incident {
  /** The time since the incident before, or 'rest' to wait until the status has no problem. */
  readonly after: number | 'rest'
  readonly stop: 'kill' | 'close'
  readonly victims: readonly (readonly [node: number, harm: Harm])[]
  /**
   * One node is off before the damage, and misses writes. It returns once the victims run again,
   * and the other node is then off for a while. So a victim's answers decide quorums.
   */
  readonly absent?: readonly [early: number, late: number]
}

export interface Plan {
  readonly seed: number
  readonly nodes: number
  /** The replication factor of each keyspace. The first is the default one. */
  readonly factors: readonly number[]
  readonly antiEntropy: boolean
  /** A change of voters, and whether the snapshots or the first incident fall into it. */
  readonly voters?: {
    readonly by: 'join' | 'add' | 'silence'
    readonly meets: 'snapshots' | 'incident'
    readonly delayMs: number
  }
  readonly incidents: readonly Incident[]
}

export function drawPlan(seed: number): Plan {
  const random = new KeyedRandom(seed, 'recovery')
  const pick = <Item>(items: readonly Item[]) => items[random.below(items.length)]!
  const nodes = pick([1, 2, 3, 3, 3, 3, 4, 4, 5])
  const factors = [Math.min(nodes, pick([2, 3, 3, 3, 3, 5]))]
  if (nodes > 1 && random.chance(0.5)) factors.push(1 + random.below(Math.min(nodes, 3)))
  // The number of voters rises with the third and the fifth member.
  const voters = nodes % 2 === 0 &&
    random.chance(0.7) && {
      by: pick(nodes === 4 ? (['join', 'add', 'silence'] as const) : (['join', 'add'] as const)),
      meets: pick(['snapshots', 'incident'] as const),
      delayMs: random.below(pick([100, 1_000])),
    }
  const drawHarm = (): Harm => {
    if (random.chance(voters && voters.meets === 'snapshots' ? 0.7 : 0.15)) {
      return { kind: 'snapshot' }
    }
    const kind = pick([...DAMAGES, 'flip', 'sector', 'sector'] as const)
    return { kind, file: pick(FILES), which: random.unit(), where: random.unit() }
  }
  const order = Array.from({ length: nodes }, (_, node) => ({ node, rank: random.unit() }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ node }) => node)
  // A common cause, such as a bad driver, does the same to each node.
  const common = random.chance(0.4) ? drawHarm() : undefined
  const victims = order.slice(0, pick([2, 2, 3])).map((at) => [at, common ?? drawHarm()] as const)
  const sizes = random.chance(0.5)
    ? [victims.length]
    : pick([
        [1, 2],
        [2, 1],
        [1, 1, 1],
      ])
  const incidents = sizes.flatMap((size): Incident[] => {
    const hit = victims.splice(0, size)
    const [early, late] = order.filter((node) => hit.every(([victim]) => victim !== node))
    const absent = late !== undefined && random.chance(0.4) && ([early!, late] as const)
    const after = pick(['rest', random.below(10_000), random.below(90_000)] as const)
    const stop = pick(['kill', 'close'] as const)
    return hit.length === 0 ? [] : [{ after, stop, victims: hit, ...(absent && { absent }) }]
  })
  const antiEntropy = random.chance(0.5)
  return { seed, nodes, factors, antiEntropy, ...(voters && { voters }), incidents }
}
