/**
 * The table of the kinds of keys. Features look up here how to treat a key, so a new kind of key
 * needs only a new row. This file uses neither imports nor Node's API, because the web console runs
 * it in the browser.
 *
 * @see docs/internals/formats/cell.md
 */

/** The keys that the cluster reserves begin with this byte, which no UTF-8 text contains. */
export const RESERVED_BYTE = 0xff
/** The first bytes of all reserved keys, as Latin-1. */
export const RESERVED_PREFIX = '\xff\0cassiopeia-'

/** A colocated key (`colocated-keys.ts`) has a table number, whose range tells the key's kind. */
type Tables = readonly [lowest: number, highest: number]

const BATCH_TABLES: Tables = [2 ** 32 - 1, 2 ** 32 - 1]

export interface KeyKind {
  /** The bytes that the keys begin with, as Latin-1. A keyspace prefix comes before them. */
  readonly prefix: string
  /** Set for colocated keys, which name their partition. */
  readonly tables: Tables | undefined
  /** Which scans return the keys. 'prefix': only scans that ask for this kind's prefix. */
  readonly scans: 'all' | 'prefix' | 'none'
  /** Whether watches, mirrors and keyspace notifications report the keys. */
  readonly isWatched: boolean
  /** Whether an export has a line for each key. */
  readonly isExported: boolean
  /** The part of a backup that has the keys: see `CellSource`. */
  readonly backups: 'cells' | 'records' | 'none'
  /**
   * How a restore writes the keys: as they are, with their 'files', as collection 'parts', or as
   * the 'rows' of a CQL table.
   */
  readonly restores: 'keys' | 'files' | 'parts' | 'rows' | 'none'
  /**
   * With 'count', the keys add to the size of their keyspace. With 'limit', their writes are also
   * subject to the keyspace's quota and time to live.
   */
  readonly quotas: 'limit' | 'count' | 'none'
  /**
   * The grant that covers the keys. With 'read-files' only the root user may write them. With
   * 'consul' it is the grant for `_consul/keys/` and the rest of the key.
   */
  readonly grants: 'prefix' | 'files' | 'read-files' | 'backup' | 'consul' | 'root'
  /** If set, the console lists the keys in a separate section with this label. */
  readonly consoleLabel: string | undefined
}

// biome-ignore format: the columns are aligned
const NODE_KINDS = {
  //            prefix or tables  scans   watches exports backups  restores quotas   grants
  user:     row(null,             'all',    true,  true,  'cells', 'keys',  'limit', 'prefix'),
  // The elements of large collections, and collections that are still being built.
  element:  row([0, 0],           'none',   false, false, 'cells', 'parts', 'count', 'root'),
  // The cells of CQL tables. Statements check quotas and grants, since they know the table.
  row:      row([1, 2 ** 32 - 2], 'none',   false, false, 'cells', 'rows',  'count', 'root'),
  // The records of logged CQL batches, which exist until their batch is written.
  batch:    row(BATCH_TABLES,     'none',   false, false, 'cells', 'rows',  'none',  'root'),
  // The postings of indexes and their catalogue, which never leave their node: see `local-keys.ts`.
  local: { ...row([0, 0],         'none',   false, false, 'none',  'none',  'none',  'root'),
    prefix: `${RESERVED_PREFIX}g\0\0\0\x01\0\0\0\0\0\0` },
  file:     row('files\0',        'prefix', false, false, 'cells', 'files', 'count', 'files'),
  // These keys name objects in a bucket, which nodes read and delete with their own credentials.
  fileCopy: row('files\0b',       'prefix', false, false, 'cells', 'files', 'count', 'read-files'),
  // The lists of the backups that were taken of this cluster.
  history:  row('history\0',      'none',   false, false, 'cells', 'none',  'count', 'backup'),
  // The holders of Consul's locks. No scan shows them, so they outlive a delete of all keys.
  holder:   row('holders\0',      'none',   false, false, 'cells', 'none',  'count', 'consul'),
  lease:    row('leases\0',       'prefix', false, false, 'cells', 'none',  'count', 'root'),
  record:   row('transactions\0', 'none',   false, false, 'records', 'none', 'none', 'root'),
  // Which content may use a stamp that a client has given. These keys expire within minutes.
  claim:    row('claims\0',       'none',   false, false, 'none',  'none',  'none',  'root'),
  // The answers to forwarded calls, in case their node dies. These keys expire within an hour.
  receipt:  row('receipts\0',     'none',   false, false, 'none',  'none',  'none',  'root'),
  // All other reserved keys. A later release may have written them.
  unknown:  row('',               'none',   false, false, 'cells', 'none',  'count', 'root'),
}

/** The keys of SQL and of the agent. Nodes treat them like users' keys. */
const PROGRAM_KINDS = {
  sql: labelled('sql/', 'SQL'),
  service: labelled('services/', 'services'),
  host: labelled('hosts/', 'services'),
  maintenance: labelled('maintenance/', 'services'),
  render: labelled('renders/', 'services'),
  consul: labelled('_consul/', 'services'),
}

export const KEY_KINDS = Object.freeze({ ...NODE_KINDS, ...PROGRAM_KINDS })

/** @param keys The text after `RESERVED_PREFIX`, or a table range; null for users' keys. */
function row(
  keys: string | Tables | null,
  scans: KeyKind['scans'],
  isWatched: boolean,
  isExported: boolean,
  backups: KeyKind['backups'],
  restores: KeyKind['restores'],
  quotas: KeyKind['quotas'],
  grants: KeyKind['grants'],
): KeyKind {
  const tables = typeof keys === 'string' || keys === null ? undefined : keys
  const prefix = keys === null ? '' : RESERVED_PREFIX + (tables === undefined ? keys : 'g')
  const decisions = { scans, isWatched, isExported, backups, restores, quotas, grants }
  return { prefix, tables, ...decisions, consoleLabel: undefined }
}

function labelled(prefix: string, consoleLabel: string): KeyKind {
  return { ...NODE_KINDS.user, prefix, consoleLabel }
}
