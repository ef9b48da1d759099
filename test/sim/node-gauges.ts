import type { Node } from '@cassiopeia/server'
import type { CellStore } from '@cassiopeia/storage'
import type { RepairState } from '../../packages/kv/src/replication/repair/repair-state'
import { insideOf } from '../inside'
import type { Peak } from './history'

/** The parts of a node that the rig looks into. */
interface NodeInside {
  readonly coordinator: {
    readonly size: number
    readonly writes: { readonly lingering: number }
    readonly mutations: { readonly lingering: number }
  }
  readonly parts: {
    readonly store: CellStore
    readonly hints: { readonly bytes: number }
    readonly repairState: RepairState
  }
}

function partsOf(node: Node): NodeInside['parts'] {
  return insideOf(node) as unknown as NodeInside['parts']
}

export function storeOf(node: Node): CellStore {
  return partsOf(node).store
}

export function repairStateOf(node: Node): RepairState {
  return partsOf(node).repairState
}

/** What nodes count and hold, over all their lives. */
export class NodeGauges {
  readonly counters: Record<string, number> = {}
  /** The most that was seen, by node. */
  readonly peaks: Peak[] = []
  private readonly running = new Map<number, Node>()
  /** Bytes of hints that a node has found when it was started. */
  private readonly found = new Map<number, number>()

  /** A node has come to life. */
  adopt(node: number, running: Node): void {
    this.running.set(node, running)
    this.found.set(node, partsOf(running).hints.bytes)
    const { recovered } = storeOf(running).stats()
    this.count('tornBytes', recovered.tornBytes)
  }

  /** Its memory goes: adds up what it has counted. */
  release(node: number): void {
    const running = this.running.get(node)
    if (running === undefined) return
    this.running.delete(node)
    for (const [name, value] of Object.entries(running.counters.snapshot())) this.count(name, value)
    const stats = storeOf(running).stats()
    this.count('flushes', stats.flushes)
    this.count('rewrites', stats.rewrites)
    this.count('compactions', stats.compactions)
    this.count('tombstonesForgotten', stats.tombstonesPurged)
    this.count('valueFiles', stats.valueFiles)
    this.count('damages', stats.damages.length)
    this.count('throttledMs', stats.throttledMs)
  }

  /** Whether the node's store has failed, and the node has not been told. */
  isZombie(node: number): boolean {
    const running = this.running.get(node)
    if (running === undefined) return false
    return (storeOf(running) as { failure?: unknown }).failure !== undefined
  }

  sample(node: number): void {
    const running = this.running.get(node)
    if (running === undefined) return
    const { memoryBytes, diskFull } = storeOf(running).stats()
    const peak = this.peakOf(node)
    peak.memoryBytes = Math.max(peak.memoryBytes, memoryBytes)
    const { size, writes, mutations } = (running as unknown as NodeInside).coordinator
    peak.inFlight = Math.max(peak.inFlight, size - mutations.lingering)
    peak.unanswered = Math.max(peak.unanswered ?? 0, size - mutations.lingering - writes.lingering)
    peak.lingeringMutations = Math.max(peak.lingeringMutations, mutations.lingering)
    const { bytes } = partsOf(running).hints
    // What it finds is replayed however much it is: a power cut brings files back whose removal was not durable.
    if (bytes > this.found.get(node)!) peak.hintBytes = Math.max(peak.hintBytes, bytes)
    if (diskFull) this.count('diskFullSeen', 1)
  }

  count(name: string, by: number): void {
    this.counters[name] = (this.counters[name] ?? 0) + by
  }

  private peakOf(node: number): Peak {
    let peak = this.peaks.find((each) => each.node === node)
    if (peak === undefined) {
      peak = { node, inFlight: 0, lingeringMutations: 0, memoryBytes: 0, hintBytes: 0 }
      this.peaks.push(peak)
    }
    return peak
  }
}
