import type { Connection } from '@cassiopeia/env'
import type { InboundConnection, NodeContext } from '@cassiopeia/kv'
import type { CassioError } from '@cassiopeia/protocol'
import { CatchUps } from '../schema/schema-catch-up'
import type { TablePart, TableService } from '../table-service'
import { connectionErrorOf, stoppingError } from './client-errors'
import { ClusterEvents } from './cluster-events'
import { CompressionBudget } from './compression-budget'
import { CqlConnection } from './cql-connection'
import { CqlSession, type SessionContext } from './cql-session'
import { PagedLists } from './paged-lists'
import { PreparedStatements } from './prepared-statements'
import { StatementClock } from './statement-clock'
import type { HostKind } from './system/driver-hosts'
import { MemberAddresses } from './system/member-addresses'
import { SystemRows } from './system/system-rows'

/**
 * The server for Cassandra's native protocol. This class holds what all its clients share. A node
 * loads this folder at its first CQL connection. The other parts:
 *
 * - `CqlConnection` reads frames and sends answers, within the node's budgets;
 * - `CqlSession` serves the handshake and the login;
 * - `StatementRequest` is one statement. Its comment lists the steps;
 * - `RoleRequest` runs the statements on roles;
 * - `PreparedStatements` keeps the statements that drivers have prepared, `PagedLists` long `IN`s;
 * - `runDirect` and `RowWatcher` serve statements and watches to HTTP, and to `SdkCalls`;
 * - `ClusterEvents` tells drivers about changes, and `system/` makes the system tables.
 *
 * @see docs/internals/tables.md
 */
export class CqlGateway implements SessionContext, TablePart {
  readonly node: NodeContext
  readonly connections = new Set<CqlConnection>()
  readonly prepared: PreparedStatements
  readonly paged: PagedLists
  readonly clock: StatementClock
  readonly system: Readonly<Record<HostKind, SystemRows>>
  readonly events: Readonly<Record<HostKind, ClusterEvents>>
  statements = 0
  readonly catchUps: CatchUps
  private readonly compression: CompressionBudget

  constructor(readonly tables: TableService) {
    const { node } = tables.parts
    const addresses = new MemberAddresses(node.transport)
    this.node = node
    this.catchUps = new CatchUps(tables.parts)
    this.prepared = new PreparedStatements(node.settings.memory.totalBytes)
    this.paged = new PagedLists(node.settings.memory.rows.lists)
    const { time, random } = node.transport
    this.clock = new StatementClock(time, random, node.stamper)
    this.system = byKind((kind) => new SystemRows(node, addresses, tables, kind))
    this.events = byKind(
      (kind) => new ClusterEvents(node, () => tables.schema.current, addresses, kind),
    )
    this.compression = new CompressionBudget(node.transport.timers)
    tables.add(this)
  }

  /** @param refusal If given, the answer to the first request, after which the connection ends. */
  adopt(connection: Connection, refusal: CassioError | undefined): InboundConnection {
    const adopted = new CqlConnection(
      connection,
      this.node,
      this.compression,
      (own) => new CqlSession(own, this),
    )
    if (refusal !== undefined) adopted.refuse(connectionErrorOf(refusal))
    this.node.counters.connections += 1
    this.connections.add(adopted)
    return adopted
  }

  forget(connection: CqlConnection): void {
    this.connections.delete(connection)
    for (const events of Object.values(this.events)) events.forget(connection)
  }

  setView(): void {
    this.prepared.setSchema(this.tables.schema.current)
    for (const events of Object.values(this.events)) events.check()
  }

  tick(nowMs: number): void {
    this.paged.tick(nowMs)
    this.catchUps.tick(nowMs)
    for (const events of Object.values(this.events)) events.check()
  }

  announceStop(): void {
    for (const events of Object.values(this.events)) events.announceStop()
  }

  /**
   * Closes the connections that have been silent for `silentMs`, because the node stops. With 0,
   * all close once their requests are answered.
   *
   * A request that is on its way when its connection closes has an unknown outcome for the driver.
   * Some drivers ignore the event DOWN, and under load they are never silent. So with `holds`, no
   * further request begins. The driver's callers then all wait, and the connection falls silent.
   * The held statements get UNAVAILABLE, after which drivers send even a write to another node.
   */
  endSessions(silentMs: number, holds: boolean): void {
    const sinceMs = this.node.nowMs() - silentMs
    const error = stoppingError()
    for (const connection of this.connections) {
      if (holds) connection.hold()
      const isSilent = connection.isIdle && connection.activeMs <= sinceMs
      if (isSilent || silentMs === 0) connection.turnAway(error)
    }
  }
}

function byKind<Part>(make: (kind: HostKind) => Part): Record<HostKind, Part> {
  return { machines: make('machines'), lanes: make('lanes') }
}
