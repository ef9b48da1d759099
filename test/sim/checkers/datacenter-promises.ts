/**
 * Which calls must see each other in a cluster with datacenters. This is the manual's table of
 * levels, written without the database's own code for quorums.
 *
 * Each call belongs to some *circles*, and two calls that share one must see each other:
 *
 * | call                                 | circles                                   |
 * | ------------------------------------ | ----------------------------------------- |
 * | QUORUM, and any atomic operation     | the home                                  |
 * | LOCAL_QUORUM, plain or atomic        | its datacenter                            |
 * | LOCAL_QUORUM that the home serves    | the home as well                          |
 * | EACH_QUORUM, ALL                     | all                                       |
 *
 * Circles outlast changes of members, factors and the home. The lower levels belong to none. They
 * promise something only where replicas never change and no round rewrites a key: then two calls
 * see each other if their replicas must overlap. Among plain calls, a read at ALL sees every write.
 *
 * A lost datacenter takes a call with it if all replicas that answered the call can have been
 * there, and the call has not had time to cross the link. Every other call keeps its circles.
 */
import {
  factorIn,
  type Layout,
  layoutOf,
  majorityOf,
  type PlannedSites,
  repeatsWrites,
} from '../datacenters/layout'
import { HOME_KINDS, LAYOUT_KINDS } from '../faults'
import type { DatacenterLoss, History, OperationRecord } from '../history'
import type { Level } from '../plan'
import type { Promises } from './promises'

/** No datacenter has this name. */
const HOME = ' home'
const ANY_REPLICAS: Partial<Readonly<Record<Level, number>>> = { ONE: 1, TWO: 2, THREE: 3 }

/** Some datacenters, and how many of their replicas must answer. */
interface Group {
  readonly names: readonly string[]
  readonly required: number
}

export class DatacenterPromises implements Promises {
  private readonly layout: Layout
  private readonly loss: DatacenterLoss | undefined
  private readonly isHomeFixed: boolean
  private readonly isLayoutFixed: boolean
  /** The run has only plain calls, and its members do not change. */
  private readonly isPlain: boolean
  private readonly countsReplicas: boolean
  /** The verdicts so far, by the scopes of both calls. */
  private readonly verdicts = new Map<string, boolean>()

  constructor({ plan, records, loss }: History, sites: PlannedSites) {
    this.layout = layoutOf(sites)
    this.loss = loss
    this.isHomeFixed = !HOME_KINDS.some((kind) => plan.kinds.includes(kind))
    this.isLayoutFixed = !LAYOUT_KINDS.some((kind) => plan.kinds.includes(kind))
    this.isPlain = plan.mood !== 'members' && !records.some(({ isAtomic }) => isAtomic)
    this.countsReplicas = this.isPlain && !repeatsWrites(plan)
  }

  scopeOf(call: OperationRecord): string {
    return `${call.level} ${call.datacenter} ${call.isAtomic} ${call.verb === 'get'} ${this.eraOf(call)}`
  }

  meet(earlier: OperationRecord, later: OperationRecord): boolean {
    const pair = `${this.scopeOf(earlier)}, ${this.scopeOf(later)}`
    let verdict = this.verdicts.get(pair)
    if (verdict === undefined) {
      verdict = this.judge(earlier, later)
      this.verdicts.set(pair, verdict)
    }
    return verdict
  }

  isKept(write: OperationRecord): boolean {
    if (this.mayBeLost(write)) return false
    // Without rounds and changes of members, nothing takes a write from even one replica.
    return this.countsReplicas || this.circlesOf(write).length > 0
  }

  private judge(earlier: OperationRecord, later: OperationRecord): boolean {
    if (this.countsReplicas) return this.overlap(earlier, later)
    if (this.isPlain && later.level === 'ALL' && later.verb === 'get' && earlier.verb !== 'get')
      return true
    const era = this.eraOf(later)
    if (this.mayBeLost(earlier) && (era === 'during' || era === 'after')) return false
    const [first, second] = [this.circlesOf(earlier), this.circlesOf(later)]
    if (first.length === 0 || second.length === 0) return false
    if (isEverywhere(earlier) || isEverywhere(later)) return true
    // The datacenter that replaces a lost home brings its own writes along.
    const heir = era === 'after' ? this.loss!.heir : undefined
    if (heir !== undefined && first.includes(heir) && second.includes(HOME)) return true
    return first.some((circle) => second.includes(circle))
  }

  private circlesOf(call: OperationRecord): string[] {
    const { level, datacenter, isAtomic } = call
    if (level === 'QUORUM' || isEverywhere(call)) return [HOME]
    if (level !== 'LOCAL_QUORUM') return []
    return isAtomic || this.isServedByHome(call) ? [datacenter!, HOME] : [datacenter!]
  }

  /** Whether the call's datacenter is certain to belong to the home, or not to count. */
  private isServedByHome(call: OperationRecord): boolean {
    const { factors, home } = this.layout
    const name = call.datacenter!
    if (factors[name] === undefined) return this.isLayoutFixed
    const era = this.eraOf(call)
    const isGone = name === this.loss?.datacenter && (era === 'during' || era === 'after')
    return this.isHomeFixed && home.includes(name) && !isGone
  }

  /** When a call ran, seen from the loss of a datacenter. */
  private eraOf(call: OperationRecord): 'arrived' | 'before' | 'during' | 'after' {
    const { loss } = this
    if (loss === undefined || call.completeMs < loss.arrivedMs) return 'arrived'
    if (call.completeMs < loss.atMs) return 'before'
    return call.invokeMs <= loss.atMs ? 'during' : 'after'
  }

  /** A run with a loss keeps its first layout until then. */
  private mayBeLost(call: OperationRecord): boolean {
    const era = this.eraOf(call)
    if (era === 'arrived' || era === 'after') return false
    const { datacenter } = this.loss!
    const lost = factorIn(this.layout, [datacenter])
    return this.groupsOf(call).every(
      ({ names, required }) => names.includes(datacenter) && required <= lost,
    )
  }

  /** The groups of a call under the first layout. */
  private groupsOf({ level, datacenter, isAtomic }: OperationRecord): Group[] {
    const { layout } = this
    const all = Object.keys(layout.factors)
    const majority = (names: readonly string[]) => {
      return { names, required: majorityOf(factorIn(layout, names)) }
    }
    const own = all.includes(datacenter!) ? [datacenter!] : layout.home
    const home = majority(layout.home)
    switch (level) {
      case 'QUORUM':
        return [home]
      case 'LOCAL_ONE':
        return [{ names: own, required: 1 }]
      case 'LOCAL_QUORUM':
        if (layout.home.includes(own[0]!)) return [home]
        return isAtomic ? [home, majority(own)] : [majority(own)]
      case 'EACH_QUORUM':
        return all.map((name) => majority([name]))
      default:
        return [{ names: all, required: ANY_REPLICAS[level] ?? factorIn(layout) }]
    }
  }

  /** Tries every way to divide the replicas between two calls: none may satisfy both. */
  private overlap(a: OperationRecord, b: OperationRecord): boolean {
    const { layout } = this
    let shares: Layout['factors'][] = [{}]
    for (const [name, factor] of Object.entries(layout.factors)) {
      const counts = Array.from({ length: factor + 1 }, (_, count) => count)
      shares = shares.flatMap((share) => counts.map((count) => ({ ...share, [name]: count })))
    }
    return !shares.some((factors) => {
      const ofA = ({ names }: Group) => factorIn({ ...layout, factors }, names)
      const ofB = (group: Group) => factorIn(layout, group.names) - ofA(group)
      return (
        this.groupsOf(a).every((group) => ofA(group) >= group.required) &&
        this.groupsOf(b).every((group) => ofB(group) >= group.required)
      )
    })
  }
}

function isEverywhere({ level }: OperationRecord): boolean {
  return level === 'EACH_QUORUM' || level === 'ALL'
}
