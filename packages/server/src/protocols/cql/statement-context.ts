import { CqlError } from '@cassiopeia/cql'
import { CassioError, isOfKind } from '@cassiopeia/protocol'
import type { Login } from '../../cluster/access/login'
import type { WaitQueue } from '../../replication/coordinator/wait-queue'
import type { NodeContext } from '../../services/keys/node-context'
import type { TableService } from '../../services/tables/table-service'
import { clientErrorOf, type FailedRequest, NOT_BEGUN } from './client-errors'
import type { CqlConnection } from './cql-connection'
import type { PagedLists } from './paged-lists'
import type { KnownLayouts, PreparedStatements } from './prepared-statements'
import type { StatementClock } from './statement-clock'
import type { SystemRows } from './system/system-rows'

/** What the statements of all connections share. */
export interface StatementContext {
  readonly node: NodeContext
  readonly tables: TableService
  readonly prepared: PreparedStatements
  readonly paged: PagedLists
  readonly clock: StatementClock
  readonly system: SystemRows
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
  readonly layouts: Pick<KnownLayouts, 'note' | 'check'>
  /** The connection's line at the `RequestGate`. */
  readonly line: WaitQueue
  /** The keyspace of the last `USE`. */
  keyspace: string | undefined
  /** How many statements are in progress that the `RequestGate` does not limit. */
  ungated: number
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
