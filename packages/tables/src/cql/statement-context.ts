import { CqlError, type Execution } from '@cassiopeia/cql'
import { sleep } from '@cassiopeia/env'
import type { Login, NodeContext, WaitQueue } from '@cassiopeia/kv'
import { CassioError, isOfKind } from '@cassiopeia/protocol'
import type { CatchUps } from '../schema/schema-catch-up'
import type { TableService } from '../table-service'
import { clientErrorOf, type FailedRequest, NOT_BEGUN } from './client-errors'
import type { CqlConnection } from './cql-connection'
import type { PagedLists } from './paged-lists'
import type { KnownLayouts, PreparedStatements } from './prepared-statements'
import type { StatementClock } from './statement-clock'
import type { HostKind } from './system/driver-hosts'
import type { SystemRows } from './system/system-rows'

/** A caller waits this long for a cluster that is forming. Most drivers give up after 5 s. */
const FORMING_MS_MAX = 4_000
const POLL_INTERVAL_MS = 20

/** What the statements of all connections share. */
export interface StatementContext {
  readonly node: NodeContext
  readonly tables: TableService
  readonly prepared: PreparedStatements
  readonly paged: PagedLists
  readonly clock: StatementClock
  readonly catchUps: CatchUps
  readonly system: Readonly<Record<HostKind, SystemRows>>
  /** The statements that are not answered, also those of closed connections. */
  statements: number
}

export type StatementConnection = Pick<
  CqlConnection,
  'closed' | 'isEnding' | 'wasBrief' | 'goOn' | 'expect' | 'hasSpaceFor' | 'answer'
>

/** What a statement needs of its caller. Not every caller has a connection of CQL's protocol. */
export interface StatementSession {
  readonly connection: StatementConnection
  readonly login: Login
  /** What the system tables show as nodes. */
  readonly hostKind: HostKind
  readonly layouts: Pick<KnownLayouts, 'note' | 'check' | 'findPrivate'>
  /** The connection's line at the `RequestGate`. */
  readonly line: WaitQueue
  /** The keyspace of the last `USE`. */
  keyspace: string | undefined
  /** How many statements are in progress that the `RequestGate` does not limit. */
  ungated: number
}

/** The execution of a statement that may ask the voters' leader for a change. */
export interface LeaderExecution extends Execution {
  /** Call it before the leader is asked. Its refusal is final, because it has the newest map. */
  onSentToLeader(): void
}

/** Converts an error for the driver, and logs it if it shows a bug. */
export function errorFor(
  { node }: StatementContext,
  error: unknown,
  request: FailedRequest = NOT_BEGUN,
): CqlError {
  const isExpected =
    error instanceof CqlError || (error instanceof CassioError && !isOfKind(error.code, 'bug'))
  if (!isExpected) node.transport.repeatedLines.warn('a CQL request has failed', { error })
  return clientErrorOf(error, request)
}

/** Waits briefly for a cluster that is forming. @throws CassioError if the node gets no map. */
export async function awaitCluster(
  { node }: StatementContext,
  caller?: { readonly closed: boolean },
): Promise<void> {
  const { timers, time } = node.transport
  const untilMs = time.nowMs + FORMING_MS_MAX
  while (node.epoch === 0) {
    if (time.refresh() >= untilMs || node.isStopping || caller?.closed) throw node.notFormed()
    await sleep(timers, POLL_INTERVAL_MS)
  }
}
