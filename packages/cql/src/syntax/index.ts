/**
 * Turns the text of a statement into a syntax tree, by the grammar of Cassandra 5.
 *
 * - `lexer.ts` cuts the text into tokens, and `cursor.ts` moves through them.
 * - `parse.ts` chooses the kind of statement. The grammar's rules are the functions of
 *   `row-statements.ts`, `schema-statements.ts`, `role-statements.ts`, `expressions.ts` and
 *   `type-syntax.ts`. They look a few tokens ahead and never go back, so their cost is linear.
 * - `left-out.ts` has the refusals of what Cassandra has and Cassiopeia lacks.
 * - `split.ts` finds the statements of a script.
 */
export { parseStatement, parseType } from './parse'
export { CQL_PERMISSIONS, isRoleStatement } from './role-statements'
export { type ScriptStatement, StatementSplitter, splitStatements } from './split'
export * from './tree'
export { NOT_NULL, whereText } from './view-clauses'
export { quoteName, quoteString, quoteTypeName } from './words'
