/**
 * Decides whether a node is slow, and why. Pure.
 *
 * Each node measures three delays, and sends them with its heartbeats: of its event loop, of its
 * disk, and of pings within its datacenter. A node is slow if one of them is far above that of most
 * peers. So a cluster whose nodes are all busy, or all have slow disks, has no slow node.
 *
 * Each node judges itself, and reports the result as its own problem. So all nodes give the same
 * answer. A round trip is the same from both ends, so a node's pings show how its peers find it.
 *
 * Rejected: to judge by the time that requests take. A slow node gets few reads, an idle one gets
 * none, and that time does not show the cause.
 */
import { formatDuration, type NodeDelays, type ProblemKind } from '@cassiopeia/protocol'
import { type Finding, SLOW_DISK_ADVICE } from './own-problems'

/** A slow node's delay is at least this many times that of its peers. */
const SLOW_FACTOR = 4
/** It is also this much longer. Zones of one region, and healthy disks, differ by less. */
const SLOW_MS = 10
/** A write or a ping waits for the event loop up to this many times. */
const TURNS = 4

export interface Comparison {
  readonly address: string
  readonly own: NodeDelays
  /** The delays that the node's peers have reported. */
  readonly peers: readonly NodeDelays[]
  /** Whether this problem is being reported. It then lasts down to half of the limits. */
  readonly isReported: (kind: ProblemKind) => boolean
}

const CAUSES = [
  {
    kind: 'processor-slow',
    delay: 'loopMs',
    what: 'its processor is slow or overloaded: work waits',
    advice:
      'See what else uses its processor, with top, and whether it swaps or has a CPU limit. ' +
      'If the node itself is busy, try cassio hot-keys.',
  },
  {
    kind: 'disk-slow',
    delay: 'diskMs',
    what: 'its disk is slow: a write takes',
    advice: SLOW_DISK_ADVICE,
  },
  {
    kind: 'link-slow',
    delay: 'pingMs',
    what: 'its network link is slow: a round trip takes',
    advice:
      'Check its link for delay, loss and other traffic, with ping or mtr. ' +
      'A node that is meant to be far away belongs in a datacenter of its own.',
  },
] as const

/** Finds what is slow in this node. */
export function findSlowNodes({ address, own, peers, isReported }: Comparison): Finding[] {
  const isSlow = (kind: ProblemKind, ms: number, usualMs: number) => {
    const share = isReported(kind) ? 1 / 2 : 1
    return ms >= share * SLOW_FACTOR * usualMs && ms - usualMs >= share * SLOW_MS
  }
  const findings: Finding[] = []
  const loopExcessMs = (own.loopMs ?? 0) - usualOf(peers, 'loopMs')
  for (const { kind, delay, what, advice } of CAUSES) {
    const [ms = 0, usualMs] = [own[delay], usualOf(peers, delay)]
    // A late event loop also sees the answers of the disk and of the network late.
    const isDueToLoop = delay !== 'loopMs' && ms - usualMs <= TURNS * loopExcessMs
    if (isDueToLoop || !isSlow(kind, ms, usualMs)) continue
    findings.push({ kind, node: address, message: `${what} ${beside(ms, usualMs)}`, advice })
  }
  return findings
}

/**
 * Returns the round trip within which a node reaches half of its peers. It stays short while only a
 * minority of the nodes is slow. 0 without peers.
 */
export function typicalPingMs(pingsMs: readonly number[]): number {
  return [...pingsMs].sort((a, b) => a - b)[(pingsMs.length - 1) >> 1] ?? 0
}

/** Returns the delay that most peers do not exceed; infinite if no peer has measured it. */
function usualOf(peers: readonly NodeDelays[], delay: keyof NodeDelays): number {
  const measured = peers.map((each) => each[delay]).filter((ms) => Number.isFinite(ms)) as number[]
  return measured.sort((a, b) => a - b)[measured.length >> 1] ?? Number.POSITIVE_INFINITY
}

function beside(ms: number, usualMs: number): string {
  return `${formatDuration(ms)}, against ${formatDuration(usualMs)} for its peers`
}
