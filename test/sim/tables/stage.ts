import { schemaOf, type Table } from '@cassiopeia/cql'
import { DEFAULT_KEYSPACE } from '@cassiopeia/protocol'
import { type Promises, promisesOf } from '../checkers/promises'
import { datacentersOfNodes } from '../datacenters/layout'
import type { FaultKind } from '../faults'
import type { OperationRecord } from '../history'
import { viewOf } from '../members/map-watch'
import type { Level } from '../plan'
import type { Scene } from '../protocols/scene'
import type { Call, CqlClient } from './cql-client'
import type { PlannedTables } from './draw-tables'

/** Clients that use tables of their own, and judge the answers. */
export interface TableWorkload {
  /** The text behind `CREATE TABLE name`, by name. Each partition key begins with `p int`. */
  readonly tables: Readonly<Record<string, string>>
  /** The same for `CREATE TYPE`. */
  readonly types?: Readonly<Record<string, string>>
  /** Runs once the tables exist. */
  begin?(client: CqlClient): Promise<void>
  /** Runs when the faults begin. */
  arm?(): void
  /** Makes one call, or a few. Several clients do so at the same time. */
  step(client: CqlClient): Promise<void>
  /** Reads everything, while no client makes a step. */
  look(client: CqlClient): Promise<void>
  /** Runs when the clients have made their last steps, and again after a restore. */
  end?(client: CqlClient): Promise<void>
  /** Judges all calls. */
  judge(): void
}

const LEVELS: readonly Level[] = ['ONE', 'QUORUM', 'QUORUM', 'QUORUM', 'QUORUM', 'QUORUM', 'ALL']
const SITE_LEVELS: readonly Level[] = [
  ...(['LOCAL_QUORUM', 'LOCAL_QUORUM', 'LOCAL_QUORUM', 'LOCAL_QUORUM'] as const),
  ...(['LOCAL_ONE', 'QUORUM', 'QUORUM', 'EACH_QUORUM', 'ALL'] as const),
]

/** What the workloads of a run with tables share. */
export class Stage {
  readonly tables: PlannedTables
  /** The keyspace of new connections. */
  keyspace: string
  /** Whether the faults have begun, and have not ended. */
  isChaotic = false
  private readonly epochMs: number
  private promises: Promises | undefined

  constructor(readonly scene: Scene) {
    this.tables = scene.plan.tables!
    this.keyspace = scene.keyspace ?? DEFAULT_KEYSPACE
    this.epochMs = scene.history.epochMs
  }

  /** The right time. */
  get wallMs(): number {
    return this.wallMsAt(this.scene.nowMs)
  }

  wallMsAt(nowMs: number): number {
    return this.epochMs + nowMs
  }

  has(...kinds: readonly FaultKind[]): boolean {
    return kinds.some((kind) => this.scene.plan.kinds.includes(kind))
  }

  /** The nodes that serve now. */
  get serving(): number[] {
    const { lives } = this.scene.world
    return lives.alive.filter((node) => lives.serves(node))
  }

  drawLevel(): Level {
    return this.scene.pick(this.scene.plan.sites === undefined ? LEVELS : SITE_LEVELS)
  }

  /** Returns a text that no other write has. `Leftovers` recognizes it by its first letter. */
  newValue(expires = false): string {
    return `${expires ? 'e' : 'v'}${this.scene.unique()}`
  }

  /** Whether `later` must see what `earlier` has written or read. Call it after the faults. */
  mustSee(earlier: Call, later: Call): boolean {
    if (earlier.outcome !== 'ok' || earlier.completeMs >= later.invokeMs) return false
    this.promises ??= promisesOf(this.scene.history)
    return this.promises.meet(recordOf(earlier), recordOf(later))
  }

  datacenterAt(address: string): string | undefined {
    const { plan, world } = this.scene
    const node = world.cluster.contactPoints.indexOf(address)
    const names = plan.sites === undefined ? [] : datacentersOfNodes(plan.sites)
    return names.find((name) => world.cluster.nodesIn(name).includes(node))
  }

  /** Returns a table as the first serving node has it. */
  table(name: string): Table {
    const { map } = viewOf(this.scene.world.cluster.node(this.serving[0]!))!
    return schemaOf(map, undefined).table(this.keyspace, name)
  }

  /** Counts a probe. */
  count(name: string, by = 1): void {
    this.scene.world.lives.gauges.count(name, by)
  }
}

/** Promises depend only on a call's level, datacenter and times. */
function recordOf({ level, datacenter, invokeMs, completeMs }: Call): OperationRecord {
  const record = { level: level === 'SERIAL' ? 'QUORUM' : level, datacenter, invokeMs, completeMs }
  return record as OperationRecord
}
