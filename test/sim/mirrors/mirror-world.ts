import type { Mirror, MirrorOptions } from '@cassiopeia/client'
import { KeyedRandom, sleep } from '@cassiopeia/env'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { byTier } from '../../tiers'
import { clientOf, DATACENTERS, type Sites } from '../follower-sites'
import { Harms } from './harms'
import { type Copy, Ledger } from './ledger'
import { serveRelay } from './relay'

const PREFIX = 'm/'
const FILE = '/var/mirror'
const WRITERS = 3
const LIFE_MS = byTier(20_000, 50_000)
const CHECK_MS = 400
/** After the last fault, all mirrors must be fresher than this within `SETTLE_MS_MAX`. */
const FRESH_MS = 10_000
const SETTLE_MS_MAX = 90_000
/** No scan without a gap comes before the first comparison, where it would hide a missed one. */
const RESCAN_MS = byTier(200_000, 600_000)

export interface MirrorResult {
  readonly faults: readonly string[]
  readonly harms: readonly string[]
  readonly acknowledged: number
  /** How many times a key was compared with what `staleMs` promises. */
  readonly checks: number
}

/** A mirror on a machine of its own, and a slow reader that builds a map from its changes. */
export class Follower {
  mirror!: Mirror<string>
  replayed!: Map<string, string>
  /** The reader takes nothing until then. */
  stallUntilMs = 0

  constructor(
    private readonly cluster: SimulatedCluster,
    readonly name: string,
    private readonly options: MirrorOptions,
    private readonly ledger: Ledger,
    private readonly sites: Sites | undefined,
    private readonly index: number,
  ) {
    this.start()
  }

  get machine() {
    return this.cluster.simulation.processes.find(({ name }) => name === this.name)!
  }

  start(): void {
    const { cluster, name } = this
    const client = clientOf(cluster, name, this.sites, this.index)
    const ports = cluster.clientPorts(name)
    const mirror = client.mirror<string>(PREFIX, { rescanMs: RESCAN_MS, ...this.options })
    const replayed = new Map<string, string>()
    this.mirror = mirror
    this.replayed = replayed
    const read = async () => {
      for await (const change of mirror.changes()) {
        if (change.type === 'set') replayed.set(change.key, change.stamp)
        if (change.type === 'delete' && !replayed.delete(change.key)) {
          this.ledger.fault(`${name}: changes() deletes ${change.key}, which it has not set`)
        }
        const stallMs = this.stallUntilMs - cluster.simulation.nowMs
        if (stallMs > 0) await sleep(ports.timers, stallMs)
      }
    }
    read().catch((error: Error) => this.ledger.fault(`${name} has failed: ${error.message}`))
  }

  copy(): Copy {
    return new Map([...this.mirror.keys()].map((key) => [key, this.mirror.getEntry(key)!]))
  }
}

/**
 * Clients write while nodes, hosts and clocks fail. Four mirrors follow: two through the SDK, one
 * of them with a file; one through the streams of nodes; one through two relays.
 *
 * 1. All the time, each mirror has what its `staleMs` promises.
 * 2. After the faults, each becomes fresh again.
 * 3. After a repair and its next scan, each equals a new scan, and so does the replay of its
 *    changes.
 */
export async function runMirrorWorld(seed: number, sites?: Sites): Promise<MirrorResult> {
  const random = new KeyedRandom(seed, 'mirror world')
  const moreNodes = random.below(2)
  const nodes = 3 + byTier(0, moreNodes)
  const node = { partitionBits: 10, ...(sites && { defaultLevel: sites.level, home: 'east' }) }
  const size = sites ? { datacenters: DATACENTERS, latencyMs: sites.latencyMs } : { nodes }
  const cluster = await startCluster({ ...size, simulated: true, seed: `mirror ${seed}`, node })
  const { simulation } = cluster
  const { timers, clock } = cluster.clientPorts('judge')
  const ledger = new Ledger(
    seed,
    PREFIX,
    () => simulation.nowMs,
    () => clock.wallMs(),
  )
  const connect = async (name: string, index = 0) => {
    const client = clientOf(cluster, name, sites, index)
    await client.connect()
    return client
  }
  let harms: Harms | undefined

  await cluster.run(async () => {
    const writers = await Promise.all(
      Array.from({ length: WRITERS }, (_, i) => connect(`w${i}`, i)),
    )
    let isWriting = true
    const writing = writers.map(async (client) => {
      while (isWriting) {
        await ledger.write(client)
        await sleep(timers, random.below(250))
      }
    })
    await sleep(timers, 2_000)
    const isNear = (node: number) => sites === undefined || cluster.nodesIn('west').includes(node)
    const from = cluster.contactPoints.filter((_, node) => isNear(node))
    const relays = ['relay0', 'relay1']
    const startRelay = (name: string) => serveRelay(cluster.clientPorts(name), name, from, PREFIX)
    await Promise.all(relays.map(startRelay))
    const followers = Object.entries({
      plain: {},
      saved: { file: FILE },
      streamed: { from },
      relayed: { from: relays.map((name) => `${name}:80`) },
    }).map(([name, options], i) => new Follower(cluster, name, options, ledger, sites, i))
    let isChecking = true
    const checking = (async () => {
      for (; isChecking; await sleep(timers, CHECK_MS)) {
        for (const each of followers) {
          const { mirror, machine, name } = each
          if (!machine.alive || machine.paused || !mirror.isReady || mirror.error) continue
          ledger.check(name, each.copy(), mirror.staleMs)
        }
      }
    })()

    harms = new Harms({ cluster, followers, relays, startRelay, ledger, random, timers, sites })
    if (sites?.movesHome) await cluster.members.begin({ home: ['west'] })
    const untilMs = simulation.nowMs + LIFE_MS
    while (simulation.nowMs < untilMs && ledger.faults.length === 0) await harms.next()
    isWriting = false
    await Promise.all(writing)

    const endedMs = simulation.nowMs
    const isFresh = ({ mirror }: Follower) =>
      mirror.staleMs < Math.min(FRESH_MS, simulation.nowMs - endedMs)
    while (!followers.every(isFresh) && simulation.nowMs < endedMs + SETTLE_MS_MAX) {
      await sleep(timers, 500)
    }
    for (const { name, mirror } of followers.filter((each) => !isFresh(each))) {
      ledger.fault(`${name} stays stale: ${mirror.staleMs} ms`)
    }
    await sleep(timers, 2 * CHECK_MS)
    isChecking = false
    await checking
    if (ledger.faults.length > 0) return

    const judge = await connect('judge')
    const differences = async () => {
      const scanned = new Map<string, { readonly stamp: string; readonly value: unknown }>()
      for await (const entry of judge.scan({ prefix: PREFIX })) scanned.set(entry.key, entry)
      return followers.flatMap((each) =>
        ledger.compare(each.name, each.copy(), each.replayed, scanned),
      )
    }
    await sleep(timers, ledger.expiredAfterMs)
    if ((await differences()).length === 0) return
    // Only failed writes and wrong clocks may explain a difference, or rule 1 would have failed.
    await judge.repair()
    await sleep(timers, RESCAN_MS + 30_000)
    for (const difference of await differences()) ledger.fault(difference)
  }, 7_200_000)
  const { faults, acknowledged, checks } = ledger
  return { faults, acknowledged, checks, harms: harms?.done ?? [] }
}
