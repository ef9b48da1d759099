import type { KeyedRandom, Simulation } from '@cassiopeia/env'
import { type CassioError, type ClusterMap, FEATURE_LEVEL_MAX } from '@cassiopeia/protocol'
import type { Node, NodeOptions, SimulatedCluster } from '@cassiopeia/server'

/** The moments of an attempt to raise the level, in their order. Faults are aimed at them. */
export const MOMENTS = ['upgraded', 'asked', 'stored', 'confirmed', 'decided'] as const
export type Moment = (typeof MOMENTS)[number]

/**
 * A version of the program. It announces its level, and starts on no directory with a higher one.
 * `test/formats` does the same with the real releases.
 */
export interface Program {
  readonly featureLevelMax: number
}

export const LATER: Program = Object.freeze({ featureLevelMax: FEATURE_LEVEL_MAX })

/** Keys with this prefix stand for a feature of the latest level, which no earlier node may get. */
export const FEATURE_PREFIX = 'feature/'

/** What the faults and the checkers of one run share. */
export class LevelWorld {
  readonly simulation: Simulation
  readonly violations: string[] = []
  /** What has happened, for the report of a failure. */
  readonly story: string[] = []
  /** The rare outcomes that this run has had. */
  readonly seen = new Set<string>()
  /** Nodes that are lost for good. */
  readonly lost = new Set<number>()
  /** Nodes that no new map reaches at the moment. */
  readonly late = new Set<number>()
  /** Nodes whose manifest takes seconds to write. */
  readonly slow = new Set<number>()
  /** The newest map that the voters have decided on. */
  latest!: ClusterMap
  private readonly reached = new Set<Moment>()
  private readonly waiting: { readonly moment: Moment; readonly wake: () => void }[] = []

  constructor(
    readonly cluster: SimulatedCluster,
    readonly random: KeyedRandom,
    /** The program that the cluster runs before the upgrade. */
    readonly earlier: Program,
  ) {
    this.simulation = cluster.simulation
  }

  /** The indexes of all nodes that are not lost. */
  get nodes(): number[] {
    return [...this.cluster.contactPoints.keys()].filter((index) => !this.lost.has(index))
  }

  get running(): number[] {
    return this.nodes.filter((index) => this.cluster.isRunning(index))
  }

  get leader(): number | undefined {
    return this.running.find((index) => this.cluster.node(index).leadsVoters)
  }

  indexOf({ address }: Pick<Node, 'address'>): number {
    return this.cluster.contactPoints.indexOf(address)
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[this.random.below(items.length)]!
  }

  sleep(fromMs: number, toMs = fromMs): Promise<void> {
    return this.simulation.sleep(this.random.between(fromMs, toMs))
  }

  /** @returns whether the condition has become true within the limit. */
  async until(isSo: () => boolean, limitMs: number): Promise<boolean> {
    const untilMs = this.simulation.nowMs + limitMs
    while (!isSo() && this.simulation.nowMs < untilMs) await this.sleep(50)
    return isSo()
  }

  /** Resolves at the next such moment. */
  next(moment: Moment): Promise<void> {
    if (moment === 'upgraded' && this.reached.has(moment)) return Promise.resolve()
    return new Promise((wake) => this.waiting.push({ moment, wake }))
  }

  reach(moment: Moment): void {
    if (!this.reached.has(moment)) this.note(moment)
    this.reached.add(moment)
    for (const each of this.waiting) if (each.moment === moment) each.wake()
  }

  /** Starts a node again. @returns its error, or undefined if it serves or was killed meanwhile. */
  async start(index: number, options: Partial<NodeOptions>): Promise<CassioError | undefined> {
    if (this.lost.has(index)) return undefined
    this.note(`node ${index} starts with ${JSON.stringify(options)}`)
    const started = this.cluster.restart(index, options).then(
      () => undefined,
      (error: CassioError) => error,
    )
    return (await Promise.race([started, this.sleep(START_MS)])) ?? undefined
  }

  note(what: string): void {
    this.story.push(`${Math.round(this.simulation.nowMs)} ms: ${what}`)
  }

  violate(rule: string, what: string): void {
    this.note(`${rule}: ${what}`)
    this.violations.push(`${rule}: ${what}`)
  }
}

/** The start of a node that is killed meanwhile never ends, so it is awaited only this long. */
const START_MS = 3_000
