import type { TableStore } from '@cassiopeia/cql'
import type { Ports } from '@cassiopeia/env'
import type {
  ClusterView,
  Finding,
  KeyspaceLoader,
  LocalReplica,
  LoopTime,
  Membership,
  MembersService,
  NodeContext,
  PeerCalls,
  RepairService,
  SerialService,
  Stamper,
} from '@cassiopeia/kv'
import type { CellStore } from '@cassiopeia/storage'
import { ConditionService } from './conditions/condition-service'
import type { Catalogue } from './indexes/catalogue'
import type { IndexParts } from './indexes/index-parts'
import { IndexReports } from './indexes/index-reports'
import { IndexService } from './indexes/index-service'
import { FillingExpiry } from './restore/fillings'
import { TableRestores } from './restore/table-restores'
import { BatchHold } from './rows/batch-hold'
import { RowStore } from './rows/row-store'
import { SchemaService } from './schema/schema-service'
import { TableSizes } from './sizes/table-sizes'
import { RowSweeper } from './sweep/row-sweeper'
import type { SweepParts } from './sweep/sweep-parts'

/** The parts of a node that tables need. */
export interface TableServiceParts {
  readonly node: NodeContext
  readonly nodeId: string
  readonly ports: Ports
  readonly time: LoopTime
  readonly calls: PeerCalls
  readonly stamper: Stamper
  readonly store: CellStore
  readonly local: LocalReplica
  readonly catalogue: { load(): Catalogue }
  readonly serial: SerialService
  readonly repair: RepairService
  readonly membership: Membership
  readonly members: MembersService
  readonly keyspaces: KeyspaceLoader
}

/** The events of a node that a part of the `TableService` may follow. */
export interface TablePart {
  /** Called with each new view, after replication has it. Also called once after loading. */
  setView?(view: ClusterView): void
  /** Called about once a second. */
  tick?(nowMs: number): void
  /** Serves a peer's call whose method begins with `table-`. Returns undefined for another's. */
  answerPeer?(
    from: string,
    method: string,
    params: unknown,
    deadlineMs: number,
  ): Promise<unknown> | undefined
  /** The problems that the node's status reports. */
  findings?(nowMs: number): readonly Finding[]
  /** May be called twice. The node closes its store only after the promise has settled. */
  close?(): void | Promise<void>
}

/**
 * Puts together the parts that serve CQL tables, and passes the node's events on to them.
 *
 * - `schema/` holds and changes the schema;
 * - `rows/` reads and writes rows;
 * - `conditions/` serves conditions, counters and SERIAL reads;
 * - `indexes/` keeps and searches the postings of indexes;
 * - `restore/` writes the tables of a backup;
 * - `sizes/` estimates the sizes of tables;
 * - `sweep/` frees the space of deleted and expired rows.
 *
 * @see docs/internals/tables.md
 */
export class TableService {
  readonly schema: SchemaService
  readonly rows: RowStore
  readonly indexes: IndexService
  readonly indexReports: IndexReports
  readonly restores: TableRestores
  readonly sizes: TableSizes
  /** What plans are executed on. */
  readonly store: TableStore
  private readonly followers: TablePart[] = []

  constructor(readonly parts: TableServiceParts) {
    this.schema = new SchemaService(parts)
    parts.local.retiredTables.isRetired = (number) =>
      parts.membership.view !== undefined && this.schema.current.isRetired(number)
    this.rows = this.add(new RowStore({ ...parts, schema: () => this.schema.current }))
    parts.local.readFiltered = (slice, bytesMax) => this.rows.filtered.read(slice, bytesMax)
    const conditionParts = { ...parts, rows: this.rows, schema: () => this.schema.current }
    const indexParts = { catalogue: parts.catalogue.load(), turns: this.rows.sources }
    this.indexes = this.add(new IndexService({ ...conditionParts, ...indexParts }, newVectorSearch))
    const conditions = this.add(new ConditionService(conditionParts, this.indexes))
    this.store = conditions
    const finishedMs = () => this.rows.batches.finishedMs
    const batches = this.add(new BatchHold({ ...conditionParts, finishedMs }))
    const sweeper = this.add(
      new RowSweeper(sweepPartsOf({ ...conditionParts, batches, conditions })),
    )
    this.rows.onHiddenCells = (partition, cells) => sweeper.noteHidden(partition, cells)
    this.restores = new TableRestores({ ...parts, schema: this.schema, rows: this.rows })
    this.sizes = this.add(new TableSizes({ ...parts, schema: () => this.schema.current }))
    this.indexReports = this.add(new IndexReports(parts, this.indexes))
    this.add(new FillingExpiry({ ...parts, schema: this.schema }))
  }

  /** Passes the node's events on to `part`, after the parts that were added before it. */
  add<Part extends TablePart>(part: Part): Part {
    this.followers.push(part)
    return part
  }

  setView(view: ClusterView): void {
    for (const part of this.followers) part.setView?.(view)
  }

  tick(nowMs: number): void {
    for (const part of this.followers) part.tick?.(nowMs)
  }

  /** @returns undefined if no part knows the method. */
  answerPeer(
    from: string,
    method: string,
    params: unknown,
    deadlineMs: number,
  ): Promise<unknown> | undefined {
    for (const part of this.followers) {
      const answer = part.answerPeer?.(from, method, params, deadlineMs)
      if (answer !== undefined) return answer
    }
    return undefined
  }

  findings(nowMs: number): readonly Finding[] {
    return this.followers.flatMap((part) => part.findings?.(nowMs) ?? [])
  }

  async close(): Promise<void> {
    await Promise.all(this.followers.map((part) => part.close?.()))
  }
}

function sweepPartsOf(
  parts: TableServiceParts & Pick<SweepParts, 'schema' | 'batches' | 'conditions'>,
): SweepParts {
  const { node, time, membership } = parts
  return {
    ...parts,
    settings: node.settings,
    counters: node.counters,
    partitions: node.coordinator.partitions,
    view: () => membership.view!,
    monotonicMs: () => time.refresh(),
    onFailed: ({ message }) =>
      node.transport.repeatedLines.warn('cannot free the space of deleted rows now', {
        reason: message,
      }),
  }
}

function newVectorSearch(parts: IndexParts) {
  const loaded =
    require('./indexes/vectors/vector-search') as typeof import('./indexes/vectors/vector-search')
  return new loaded.VectorSearch(parts)
}
