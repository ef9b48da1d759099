function wordsOf(text: string): ReadonlySet<string> {
  return new Set(text.trim().split(/\s+/))
}

/** These words are names only in double quotes. */
export const RESERVED_WORDS = wordsOf(`
  add allow alter and apply asc authorize batch begin by columnfamily create delete desc describe
  drop entries execute false from full grant if in index infinity insert into is keyspace limit
  materialized modify nan norecursive not null of on or order primary rename revoke schema select
  set table to token true truncate unlogged update use using view where with`)

export const NATIVE_TYPE_WORDS = wordsOf(`
  ascii bigint blob boolean counter date decimal double duration float inet int smallint text time
  timestamp timeuuid tinyint uuid varchar varint`)

/** These words may name a column, but neither a function nor a user type. */
export const SELECTOR_WORDS = wordsOf('cast count distinct json maxwritetime ttl writetime')

/** Cassandra keeps these words for future types. */
export const FUTURE_TYPE_WORDS = wordsOf('bitstring byte complex enum interval macaddr')

/** The remaining keywords. They may be names, and an option may have one as its value. */
export const OTHER_KEYWORDS = wordsOf(`
  access aggregate aggregates all ann as called cidrs cluster clustering columnfamilies compact
  contains custom datacenters default exists filtering finalfunc frozen function functions group
  hashed identity initcond input internals key keys keyspaces language like list login map masked
  mbean mbeans nologin nosuperuser only options partition password per permission permissions
  replace returns role roles select_masked sfunc static storage stype superuser tables trigger tuple
  type types unmask unset user users values vector`)

const PLAIN_NAME = /^[a-z][a-z0-9_]*$/

/** The name as a statement must have it: in double quotes, if it is reserved or not lower case. */
export function quoteName(name: string): string {
  if (PLAIN_NAME.test(name) && !RESERVED_WORDS.has(name)) return name
  return `"${name.replaceAll('"', '""')}"`
}

export function isReservedTypeName(name: string): boolean {
  return NATIVE_TYPE_WORDS.has(name) || SELECTOR_WORDS.has(name) || FUTURE_TYPE_WORDS.has(name)
}

/** Without its quotes, a user type such as `"date"` would be taken for the native type. */
export function quoteTypeName(name: string): string {
  return isReservedTypeName(name) ? `"${name}"` : quoteName(name)
}

export function quoteString(text: string): string {
  return `'${text.replaceAll("'", "''")}'`
}
