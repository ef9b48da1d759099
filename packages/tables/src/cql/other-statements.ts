import {
  describeSchema,
  encodeRows,
  encodeSchemaChange,
  encodeSetKeyspace,
  encodeVoid,
  invalid,
  isRoleStatement,
  isRowStatement,
  type ReplyTo,
} from '@cassiopeia/cql'
import { invariant } from '@cassiopeia/protocol'
import { checkSchemaStatement, describeStatement } from '../schema/statement-grants'
import type { ClientStatement } from './prepared-statements'
import { RoleRequest } from './role-request'
import type { LeaderExecution, StatementContext, StatementSession } from './statement-context'
import { rangeOwners } from './system/range-owners'
import { clusterNameOf } from './system/system-rows'

/** Runs `USE`, `DESCRIBE`, or a statement on the schema or on roles. @returns the answer. */
export async function runOther(
  context: StatementContext,
  session: StatementSession,
  { parsed: { statement }, keyspace }: ClientStatement,
  request: LeaderExecution & ReplyTo,
): Promise<Buffer> {
  invariant(!isRowStatement(statement), 'statements on rows have plans')
  const { node, tables } = context
  if (isRoleStatement(statement)) {
    const result = await new RoleRequest(context, session.login, keyspace, request).run(statement)
    return result === undefined ? encodeVoid(request) : encodeRows(request, result)
  }
  if (statement.kind === 'use') {
    const name = statement.keyspace
    if (!tables.schema.current.hasKeyspace(name)) throw invalid(`Keyspace '${name}' does not exist`)
    session.keyspace = name
    return encodeSetKeyspace(request, name)
  }
  if (statement.kind === 'describe') {
    const clusterName = clusterNameOf(node.view.map)
    const { columns, rows } = describeSchema(statement, tables.schema.current, {
      keyspace,
      clusterName,
      rangeOwnership: ({ id }) => rangeOwners(node.view, id, (message) => request.warn(message)),
    })
    return encodeRows(request, { columns, rows, pagingState: undefined })
  }
  const check = () =>
    checkSchemaStatement(node, session.login, statement, keyspace, tables.schema.current)
  if (!check()) {
    const what = describeStatement(statement, keyspace)
    if (!statement.isOptional) throw invalid(`${what}: it doesn't exist`)
    // `IF EXISTS` turns the refusal into a success.
    if (!(await context.catchUps.beforeRefusal().then(check))) return encodeVoid(request)
  }
  request.onSentToLeader()
  const change = await tables.schema.change(statement, keyspace, request, session.login)
  return change === undefined ? encodeVoid(request) : encodeSchemaChange(request, change)
}
