import { KeyedRandom } from '@cassiopeia/env'
import { drawFaults } from '../draw-faults'
import { drawOperations } from '../draw-operations'
import { drawClientOptions, drawNodeOptions } from '../draw-options'
import {
  type FaultKind,
  type MemberKind,
  type PlannedFault,
  POWER_KINDS,
  SITE_FAULT_KINDS,
  type SiteChange,
} from '../faults'
import { OTHER_KINDS } from '../members/draw-members'
import type { Plan, PlannedClientOptions, PlannedNodeOptions } from '../plan'
import { drawSiteFaults } from './draw-site-faults'
import { datacentersOfNodes, type Layout, type PlannedSites } from './layout'

type Change = MemberKind | SiteChange

export interface DatacenterNeeds {
  /** Whether members, factors or the home change. */
  readonly hasChanges: boolean
  /** The loss of a datacenter that the checkers of the run can judge, if any. */
  readonly loss?: 'loseSite' | 'loseSpareSite'
}

const NAMES = ['east', 'west', 'north'] as const
const LATENCIES_MS = [3, 15, 40, 40, 40, 80, 130] as const
const FACTORS = [1, 2, 3, 3, 3] as const
const KEYSPACE_SHARE = 0.4
const CHAOS_MS = [5_000, 14_000] as const
const CLIENTS = [3, 9] as const
const KEYS_MAX = 40
/** Without faults a call may wait for many rounds of others, each of which crosses the link. */
const CALM_TIMEOUT_MS = 20_000
/** The share of the runs with changes in which a datacenter is lost. */
const LOSS_SHARE = 0.25
const CHANGES_MAX = 4
const SITE_CHANGES: readonly Change[] = ['home', 'home', 'home', 'siteFactor', 'drainSite']
const NODE_CHANGES: readonly Change[] = ['add', 'drain', 'replace']
const HINDRANCES: readonly Change[] = ['lateMap', 'lateMap', 'cancel', 'leaderKill', 'longPause']

/** A run with datacenters, in which all calls are plain ones at the levels of one datacenter. */
export function makeDatacenterPlan(seed: number, needs: DatacenterNeeds): Plan {
  const random = new KeyedRandom(seed, 'plan:shape')
  const hasLoss = needs.hasChanges && needs.loss !== undefined && random.chance(LOSS_SHARE)
  const hasSpare = !hasLoss && random.chance(needs.hasChanges ? 0.5 : 0.1)
  const sites = drawSites(new KeyedRandom(seed, 'plan:sites'), hasSpare, hasLoss)
  const chaosMs = Math.round(random.between(...CHAOS_MS))
  const loss = hasLoss ? needs.loss : undefined
  const changes = needs.hasChanges ? drawChanges(seed, sites, chaosMs, loss) : []
  const { ofSites, others } = drawKinds(random, needs.hasChanges)
  const kinds = [...new Set([...changes.map(({ kind }) => kind), ...ofSites, ...others])]
  const people = { nodes: datacentersOfNodes(sites).length, clients: sites.clients.length }
  const faults = [
    ...changes,
    ...ofSites.flatMap((kind) => drawSiteFaults(seed, kind, sites, chaosMs)),
    ...drawFaults(seed, others, people, chaosMs),
  ]
  const keyCount = Math.ceil(KEYS_MAX ** (random.unit() ** 0.8))
  const keys = Array.from({ length: keyCount }, (_, index) => `key-${index}`)
  const isGentle = kinds.every((kind) => kind === 'siteCut')
  const lull = { atMs: Number.POSITIVE_INFINITY, forMs: 0 }
  return {
    seed,
    mood: needs.hasChanges ? 'members' : ((['calm', 'single'] as const)[kinds.length] ?? 'mixed'),
    kinds,
    nodes: people.nodes - (sites.spare?.nodes ?? 0),
    racks: 1 + random.below(3),
    sites,
    chaosMs,
    quietMs: 0,
    buggify: !isGentle && random.chance(0.5),
    node: nodeOptions(seed, kinds, sites),
    client: clientOptions(seed, kinds, sites),
    keys,
    operations: drawOperations(seed, people.clients, keys, { chaosMs, lull }),
    faults: faults.sort((a, b) => a.atMs - b.atMs),
  }
}

/** Draws factors within the number of nodes, and a home. Not every datacenter needs to count. */
export function drawLayout(random: KeyedRandom, nodes: Layout['factors'], omitShare = 0): Layout {
  const all = Object.keys(nodes)
  const first = all[random.below(all.length)]!
  const names = all.filter((name) => name === first || !random.chance(omitShare))
  const factorOf = (name: string) => Math.min(nodes[name]!, FACTORS[random.below(FACTORS.length)]!)
  const wideShare = random.chance(0.35) ? 0.8 : 0
  return {
    factors: Object.fromEntries(names.map((name) => [name, factorOf(name)])),
    home: names.filter((name) => name === first || random.chance(wideShare)),
  }
}

function drawSites(random: KeyedRandom, hasSpare: boolean, hasLoss: boolean): PlannedSites {
  // The voters outlive any datacenter only if there are three.
  const names = NAMES.slice(0, random.chance(hasLoss ? 0.5 : 0.3) ? 3 : 2)
  const founding = hasSpare ? names.slice(0, -1) : names
  const layout = drawLayout(random, Object.fromEntries(founding.map((name) => [name, 3])))
  const extra = () => (random.chance(0.3) ? 1 : 0)
  const founders = Object.fromEntries(
    founding.map((name) => [name, layout.factors[name]! + extra()]),
  )
  const hasNoScheme = founding.length === 1 && random.chance(0.6)
  const hasKeyspace = !hasNoScheme && random.chance(KEYSPACE_SHARE)
  const clients = Math.round(random.between(...CLIENTS))
  return {
    founders,
    layout,
    ...(hasNoScheme && { hasNoScheme }),
    ...(hasSpare && { spare: { name: names.at(-1)!, nodes: 1 + random.below(3) } }),
    latencyMs: LATENCIES_MS[random.below(LATENCIES_MS.length)]!,
    clients: Array.from({ length: clients }, (_, client) => names[client % names.length]!),
    ...(hasKeyspace && { keyspace: drawLayout(random, founders, hasLoss ? 0 : 0.2) }),
  }
}

/** Some runs have no fault, some only cuts, and some only faults of whole datacenters. */
function drawKinds(random: KeyedRandom, hasChanges: boolean) {
  const draw = random.unit()
  if (draw < (hasChanges ? 0.3 : 0.1)) return { ofSites: [], others: [] }
  if (draw < (hasChanges ? 0.4 : 0.25)) return { ofSites: ['siteCut'] as const, others: [] }
  const ofSites = SITE_FAULT_KINDS.filter((kind) => random.chance(kind === 'siteCut' ? 0.6 : 0.3))
  const share = draw < 0.55 ? 0 : random.between(0.05, 0.25)
  // With more, two clocks might differ by the 5 s at which nodes refuse requests.
  const mayAdd = (kind: FaultKind) => kind !== 'skew' || !ofSites.includes('farClocks')
  return { ofSites, others: OTHER_KINDS.filter((kind) => random.chance(share) && mayAdd(kind)) }
}

function drawChanges(
  seed: number,
  sites: PlannedSites,
  chaosMs: number,
  loss: Change | undefined,
): PlannedFault[] {
  const random = new KeyedRandom(seed, 'plan:members')
  const pick = (kinds: readonly Change[]) => kinds[random.below(kinds.length)]!
  const plan = (kind: Change, fromShare: number, toShare: number): PlannedFault => ({
    kind,
    atMs: Math.round(chaosMs * random.between(fromShare, toShare)),
    forMs: Math.round(10 ** random.between(2, 3.9)),
    action: {
      type: 'members',
      change: kind,
      draws: Array.from({ length: 4 }, () => random.unit()),
    },
  })
  if (loss !== undefined) return [plan(loss, 0.2, 0.5)]
  const moving: readonly Change[] = [
    ...SITE_CHANGES,
    ...NODE_CHANGES,
    ...(sites.keyspace === undefined ? [] : new Array<Change>(5).fill('keyspaceLayout')),
  ]
  const first = sites.spare === undefined ? pick(moving) : 'addSite'
  const others = Array.from({ length: random.below(CHANGES_MAX) }, () =>
    pick(random.chance(0.3) ? HINDRANCES : moving),
  )
  return [plan(first, 0, 0.3), ...others.map((kind) => plan(kind, 0.1, 0.8))]
}

/** The drawn timeouts are for one datacenter, so they grow by some round trips. */
function nodeOptions(
  seed: number,
  kinds: readonly FaultKind[],
  { latencyMs }: PlannedSites,
): PlannedNodeOptions {
  const node = drawNodeOptions(new KeyedRandom(seed, 'plan:node'), {
    isPowerSafe: !POWER_KINDS.some((kind) => kinds.includes(kind)),
    isFullAtTimes: kinds.includes('diskFull'),
    hasLull: true,
  })
  return {
    ...node,
    silenceMaxMs: node.silenceMaxMs + 2 * latencyMs,
    handshakeTimeoutMs: node.handshakeTimeoutMs + 8 * latencyMs,
    frameTimeoutMs: node.frameTimeoutMs + 2 * latencyMs,
    repairLagMs: node.repairLagMs + 4 * latencyMs,
  }
}

function clientOptions(
  seed: number,
  kinds: readonly FaultKind[],
  { latencyMs }: PlannedSites,
): PlannedClientOptions {
  const isOnlyCut = kinds.join() === 'siteCut'
  const client = drawClientOptions(new KeyedRandom(seed, 'plan:client'), {
    isCalm: false,
    neverRepeats: isOnlyCut,
  })
  // Where calls must succeed, the time is enough for a healthy link's rare delays.
  const baseMs = kinds.length === 0 ? CALM_TIMEOUT_MS : isOnlyCut ? 1_000 : client.timeoutMs
  const timeoutMs = baseMs + 8 * latencyMs
  const repeats = client.attemptTimeoutMs < client.timeoutMs
  const attemptTimeoutMs = repeats ? client.attemptTimeoutMs + 4 * latencyMs : timeoutMs
  return { ...client, timeoutMs, attemptTimeoutMs }
}
