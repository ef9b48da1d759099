import { type CqlError, unsupported } from '../common/errors'

/** What Cassandra's grammar has and Cassiopeia lacks: the feature, and what to use instead. */
const LEFT_OUT = {
  function: ['user-defined functions', 'Compute the value in your program.'],
  aggregate: ['user-defined aggregates', 'Use count, min, max, sum or avg.'],
  trigger: ['triggers', 'Make the further writes in the same batch.'],
  identity: ['identities (ADD IDENTITY)', 'Use `cassio users certificate`.'],
  authorize: ['the permission AUTHORIZE', 'Use SUPERUSER, or `cassio grant NAME users`.'],
  resource: [
    'permissions on roles, functions and MBeans',
    'Use `cassio grant NAME users` or `metrics`.',
  ],
  hashedPassword: ['HASHED PASSWORD', 'Use PASSWORD, over TLS.'],
  roleOptions: ['OPTIONS of roles', 'Leave them out.'],
  roleAccess: ['limiting roles to DATACENTERS or CIDRS', 'Use `cassio token narrow --from`.'],
  like: ['LIKE', "For a prefix, use a range such as c >= 'ab' AND c < 'ac'."],
  mask: ['masked columns (MASKED)', 'Keep such columns in a table with grants of its own.'],
  isNotNull: ['IS NOT NULL outside materialized views', 'Skip nulls in your program.'],
  indexExpression: ['expressions of custom indexes (expr)', 'Restrict the columns themselves.'],
  customType: ['custom types, which name a Java class', 'Use a built-in type such as blob.'],
  compact: ['DROP COMPACT STORAGE', 'No table has compact storage, so leave the statement out.'],
} as const

export type LeftOut = keyof typeof LEFT_OUT

export function leftOut(what: LeftOut): CqlError {
  const [feature, advice] = LEFT_OUT[what]
  return unsupported(feature, advice)
}
