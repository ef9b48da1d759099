import { KeyedRandom } from '@cassiopeia/env'
import { connectSdk } from './callers'
import { CALLS, type Terms } from './calls'
import { onCluster } from './world'

/** The judged call's timeout is `BASE_MS`, plus this many times the travel time of all values. */
const SLACK = 8
const BASE_MS = 5_000
/** A batch or scan divides its bytes among this many keys. */
const BATCH = 4
/** Low, so that a single large value fills the client's window. */
const IN_FLIGHT_BYTES_MAX = 256 * 1024

/** The order of this list decides what each seed draws. */
const NAMES = [
  'set',
  'conditional set',
  'get',
  'setMany',
  'conditional setMany',
  'getMany',
  'scan',
] as const
type CallName = (typeof NAMES)[number]

export interface Transfers {
  readonly seed: number
  readonly slowLinks: 'of the client' | 'between nodes'
  readonly bytesPerMs: number
  /** What happens to one of the three nodes. */
  readonly away: 'kill' | 'pause' | undefined
  /** The size of each call's values together. */
  readonly bytes: number
  readonly call: CallName
  readonly consistency: Terms['consistency']
  /** While a node is away, this call begins first, at ALL. It is not judged. */
  readonly stuck: CallName
  readonly sharesKeys: boolean
  /** How long ago the keys were written. */
  readonly ageMs: number
}

export function drawTransfers(seed: number): Transfers {
  const random = new KeyedRandom(seed, 'transfers')
  const pick = <Item>(items: readonly Item[]) => items[random.below(items.length)]!
  const away = pick([undefined, 'kill', 'kill', 'pause'] as const)
  return {
    seed,
    slowLinks: pick(['of the client', 'of the client', 'between nodes'] as const),
    bytesPerMs: pick([45, 150, 400, 2_000]),
    away,
    bytes: pick([1_000, 300_000, 1_000_000, 1_000_000]),
    call: pick(NAMES),
    consistency: pick(['ONE', 'QUORUM', away === undefined ? 'ALL' : 'QUORUM'] as const),
    stuck: pick(NAMES),
    sharesKeys: random.chance(0.5),
    ageMs: pick([0, 1_000, 1_000, 1_000]),
  }
}

/**
 * Makes a call whose consistency level can be met, and whose bytes fit well within its timeout.
 * @returns the broken rule with its evidence, if the call fails.
 */
export function playTransfers(plan: Transfers): Promise<string | undefined> {
  const { seed, slowLinks, bytesPerMs, away, bytes, call, consistency, stuck, sharesKeys } = plan
  return onCluster({ seed, nodes: 3, node: { antiEntropy: false } }, async (cluster) => {
    const { simulation } = cluster
    const client = await connectSdk(cluster, 'app', IN_FLIGHT_BYTES_MAX)
    const begin = (name: CallName, prefix: string, terms: Terms, as = name) => {
      const length = /Many|scan/.test(name) ? BATCH : 1
      const keys = Array.from({ length }, (_, i) => `${prefix}${i}`)
      return CALLS[as](client, keys, Buffer.alloc(bytes / length, as), terms)
    }
    await begin(call, 'a', { consistency: 'ALL', timeoutMs: BASE_MS }, 'setMany')
    await simulation.sleep(plan.ageMs)
    const nodes = ['node-0', 'node-1', 'node-2']
    for (const one of slowLinks === 'between nodes' ? nodes : ['app']) {
      for (const other of nodes.filter((node) => node !== one)) {
        simulation.setLink({ bytesPerMs, packetBytes: 16 * 1024 }, one, other)
        simulation.setLink({ bytesPerMs, packetBytes: 16 * 1024 }, other, one)
      }
    }
    const timeoutMs = Math.ceil(BASE_MS + (SLACK * (away ? 2 : 1) * bytes) / bytesPerMs)
    const stop = new AbortController()
    if (away !== undefined) {
      cluster[away](seed % 3)
      const terms = { consistency: 'ALL', timeoutMs: 2 * timeoutMs, signal: stop.signal } as const
      begin(stuck, sharesKeys ? 'a' : 'b', terms).catch(() => {})
      await simulation.sleep(100)
    }
    const beside = away === undefined ? '' : `, ${away}, behind ${stuck}`
    const travel = bytes / bytesPerMs > 2_000 ? ', too slow for a round' : ''
    const scene = `links ${slowLinks}${travel}, age ${plan.ageMs} ms${beside}`
    return begin(call, 'a', { consistency, timeoutMs })
      .then(
        () => undefined,
        ({ code, message }) => `needless-failure: ${scene}: ${call}: ${code} ${message}`,
      )
      .finally(() => stop.abort())
  })
}
