import { KeyedRandom, type LinkOptions } from '@cassiopeia/env'
import {
  clientName,
  type Direction,
  FAR_CLOCKS_MS,
  type FaultAction,
  nodeName,
  type PlannedFault,
  type SiteFaultKind,
} from '../faults'
import { datacentersOfNodes, type PlannedSites } from './layout'

/** The share of the runs with cuts in which single nodes are cut off as well, and how often. */
const NODE_CUTS = { share: 0.6, everyMs: 700 }

/** Draws the faults of one kind that hit a whole datacenter, or the links between datacenters. */
export function drawSiteFaults(
  seed: number,
  kind: SiteFaultKind,
  sites: PlannedSites,
  chaosMs: number,
): PlannedFault[] {
  const random = new KeyedRandom(seed, 'plan:fault', kind)
  const ofNodes = datacentersOfNodes(sites)
  const names = [...new Set(ofNodes)]
  const pick = <T>(items: readonly T[]) => items[random.below(items.length)]!
  const nodesIn = (name: string) => [...ofNodes.keys()].filter((node) => ofNodes[node] === name)
  const processes = [
    ...ofNodes.map((name, node) => [nodeName(node), name] as const),
    ...sites.clients.map((name, client) => [clientName(client), name] as const),
  ]

  /** The links from a datacenter to all others, or to one of them. */
  function linksFrom(name: string): Direction[] {
    const others = names.filter((other) => other !== name)
    const targets = random.chance(0.7) ? others : [pick(others)]
    const inside = processes.filter(([, site]) => site === name)
    const outside = processes.filter(([, site]) => targets.includes(site))
    return inside.flatMap(([from]) => outside.map(([to]): Direction => [from, to]))
  }

  function badLink(): Partial<LinkOptions> {
    return pick([
      { latencyMaxMs: random.between(50, 800) },
      { bytesPerMs: 10 ** random.between(0.7, 2.5) },
      { resetProbability: random.between(0.002, 0.05) },
    ])
  }

  function draw(): PlannedFault[] {
    const name = pick(names)
    const atMs = Math.round(random.between(0, chaosMs * 0.8))
    // Many outlast the hints, which are kept for 1 to 15 s.
    const forMs = Math.round(random.between(100, random.chance(0.4) ? 2_000 : chaosMs))
    const window = (action: FaultAction): PlannedFault => ({ kind, atMs, forMs, action })
    const outward = linksFrom(name)
    const inward = outward.map(([from, to]): Direction => [to, from])
    const both = [...outward, ...inward]
    switch (kind) {
      case 'siteCut':
        return [window({ type: 'cuts', pairs: pick([both, both, outward, inward]) })]
      case 'siteLink':
        return [window({ type: 'someLinks', options: badLink(), pairs: both })]
      case 'siteDown':
        return nodesIn(name).map((node) => window({ type: 'powerCut', node }))
      case 'farClocks': {
        const ms = Math.round(pick([-1, 1]) * random.between(0.5, 1) * FAR_CLOCKS_MS)
        const step = { kind, atMs: pick([0, atMs]), forMs: 0 }
        return nodesIn(name).map((node) => ({ ...step, action: { type: 'clockStep', node, ms } }))
      }
      case 'forwarderCrash': {
        // The node reaches only some of its neighbours, and loses what it has not delivered.
        const node = pick(nodesIn(name))
        const missed = nodesIn(name).filter((other) => other !== node && random.chance(0.7))
        const pairs = missed.map((other): Direction => [nodeName(node), nodeName(other)])
        const leadMs = Math.round(random.between(50, 800))
        const crash = { ...window({ type: 'powerCut', node }), atMs: atMs + leadMs }
        return [{ ...window({ type: 'cuts', pairs }), forMs: leadMs + forMs }, crash]
      }
    }
  }

  /** The writes of one node cross the link late, so its neighbours' rounds overtake them. */
  function cutNode(): PlannedFault {
    const node = random.below(ofNodes.length)
    const far = [...ofNodes.keys()].filter((other) => ofNodes[other] !== ofNodes[node])
    const pairs = far.map((other): Direction => [nodeName(node), nodeName(other)])
    const [atMs, forMs] = [random.below(chaosMs), Math.round(random.between(200, 1_200))]
    return { kind, atMs, forMs, action: { type: 'cuts', pairs } }
  }

  if (names.length < 2) return []
  const faults = Array.from({ length: kind === 'farClocks' ? 1 : 1 + random.below(3) }, draw).flat()
  if (kind !== 'siteCut' || !random.chance(NODE_CUTS.share)) return faults
  return [...faults, ...Array.from({ length: Math.ceil(chaosMs / NODE_CUTS.everyMs) }, cutNode)]
}
