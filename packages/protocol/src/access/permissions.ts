import { KEY_KINDS, RESERVED_BYTE } from '../cells/key-kinds'
import {
  inKeyspace,
  KEYSPACE_PREFIX_BYTES,
  keyspaceIdOfKey,
  withoutKeyspace,
} from '../cells/keyspace-keys'
import { HOLDER_KEY_PREFIX, kindOfKey, OWN_KEY_PREFIX } from '../cells/kind-of-key'
import { beginsWith } from '../common/bytes'
import {
  type Category,
  EVERY_KEYSPACE,
  type GrantKind,
  isTableGrant,
  isWithheld,
  SCHEMA_PARTS,
  type TableGrant,
  type User,
} from './cluster-access'
import { PrefixSet } from './prefix-set'

/** Permissions that do not depend on a key. */
export type Ability = 'read-files' | 'write-files' | 'metrics' | 'members' | 'users' | 'backup'

/** What a user may do, as plain data. */
export interface PermissionList {
  /** The prefixes of the keys that the user may read. */
  readonly read: readonly Buffer[]
  /** The prefixes of the keys that the user may write. */
  readonly write: readonly Buffer[]
  /** The prefixes of the Redis channels that the user may subscribe to. */
  readonly subscribe: readonly Buffer[]
  /** The prefixes of the Redis channels that the user may publish to. */
  readonly publish: readonly Buffer[]
  /** The permissions that concern no key. */
  readonly abilities: readonly Ability[]
  /** The keys that the user may use outside the default keyspace. Absent if there are none. */
  readonly keyspaces?: readonly KeyspacePermissions[]
  /** What the user may do with CQL tables. Absent if there is nothing. */
  readonly tables?: readonly TablePermission[]
}

/** A user's permission for one CQL table, or for all tables of a keyspace. */
export interface TablePermission {
  /** What the user may do. */
  readonly kind: TableGrant
  /** The keyspace's id; 0 for the default keyspace, and -1 for all others. */
  readonly keyspaceId: number
  /** The keyspace's name. It is set only in the answer of `whoami`. */
  readonly keyspace?: string
  /** The table's name; empty for all tables. */
  readonly table: string
}

/** A user's permissions for the keys of one keyspace. */
export interface KeyspacePermissions {
  /** The keyspace's id; -1 for all keyspaces except the default one. */
  readonly id: number
  /** The keyspace's name. It is set only in the answer of `whoami`. */
  readonly name?: string
  /** The prefixes of the keys that the user may read. */
  readonly read: readonly Buffer[]
  /** The prefixes of the keys that the user may write. */
  readonly write: readonly Buffer[]
}

const NOTHING: PermissionList = { read: [], write: [], subscribe: [], publish: [], abilities: [] }
const LOCK_RECORDS = Buffer.from(`${KEY_KINDS.consul.prefix}keys/`)
const EVERY = PrefixSet.ALL.prefixes

/**
 * A caller's permissions. Immutable and pure: when a user is edited, its sessions get new objects.
 *
 * `read` and `write` concern the default keyspace. A key in another keyspace is checked without its
 * 18-byte keyspace prefix, against the permissions for that keyspace's id.
 *
 * `KEY_KINDS` says which grants cover the cluster's internal keys.
 */
export class Permissions {
  static readonly NONE = new Permissions(NOTHING)
  static readonly ROOT = new Permissions(
    {
      read: EVERY,
      write: EVERY,
      subscribe: EVERY,
      publish: EVERY,
      abilities: ['read-files', 'write-files', 'metrics', 'members', 'users', 'backup'],
    },
    true,
  )

  readonly read: PrefixSet
  readonly write: PrefixSet
  readonly subscribe: PrefixSet
  readonly publish: PrefixSet
  readonly abilities: ReadonlySet<Ability>
  private readonly keyspaces: readonly KeyspacePermissions[]
  private readonly tables: readonly TablePermission[]
  private byTable: Map<string, TablePermission[]> | undefined
  private byKeyspace: Map<number, Permissions> | undefined

  private constructor(
    list: PermissionList,
    readonly isRoot = false,
  ) {
    this.read = new PrefixSet(list.read)
    this.write = new PrefixSet(list.write)
    this.subscribe = new PrefixSet(list.subscribe)
    this.publish = new PrefixSet(list.publish)
    this.abilities = new Set(list.abilities)
    this.keyspaces = (list.keyspaces ?? []).filter(({ read, write }) => read.length + write.length)
    this.tables = list.tables ?? []
  }

  /** Makes permissions from a list. The result is never the root user's, whatever the list has. */
  static of(list: Partial<PermissionList>): Permissions {
    return new Permissions({ ...NOTHING, ...list })
  }

  /** The grants 'role' and 'superuser' count only after `RoleGraph.expand`. */
  static ofUser({ grants: given, withheld }: Pick<User, 'grants' | 'withheld'>): Permissions {
    const grants = [...given]
    for (const { kind, prefix, keyspaceId } of given) {
      if (keyspaceId === EVERY_KEYSPACE) grants.push({ kind, prefix })
      else if (kind === 'backup') grants.push({ kind: 'read', prefix, keyspaceId: EVERY_KEYSPACE })
    }
    const prefixes = (id: number | undefined, category: Category, ...kinds: GrantKind[]) =>
      grants
        .filter(({ kind, keyspaceId }) => keyspaceId === id && kinds.includes(kind))
        .flatMap(({ prefix }) => (withheld.includes(category) ? [] : [prefix]))
    const keysIn = (id: number | undefined) => ({
      read: prefixes(id, 'read', 'read', 'write', 'backup'),
      write: prefixes(id, 'write', 'write', 'write-only'),
    })
    const tables = grants.flatMap(({ kind, prefix, keyspaceId = 0 }): TablePermission[] => {
      if (!isTableGrant(kind) || isWithheld(kind, withheld)) return []
      return [{ kind, keyspaceId, table: prefix.toString() }]
    })
    const ids = new Set(
      grants.flatMap(({ kind, keyspaceId = [] }) => (isTableGrant(kind) ? [] : keyspaceId)),
    )
    const keyspaces = [...ids].map((id) => ({ id, ...keysIn(id) }))
    const abilities = grants.flatMap(({ kind }): Ability[] => {
      if (kind === 'files') return ['read-files', 'write-files']
      if (kind === 'backup') {
        // A backup exposes all keys, so a user who is denied 'read' may not make backups.
        return [...(withheld.includes('read') ? [] : [kind]), 'read-files', 'metrics']
      }
      if (kind === 'members') return ['members', 'metrics']
      return kind === 'metrics' || kind === 'users' ? [kind] : []
    })
    const channels = prefixes(undefined, 'channels', 'channels')
    return new Permissions({
      ...keysIn(undefined),
      keyspaces,
      tables,
      subscribe: channels,
      publish: channels,
      abilities,
    })
  }

  get list(): PermissionList {
    return {
      read: this.read.prefixes,
      write: this.write.prefixes,
      subscribe: this.subscribe.prefixes,
      publish: this.publish.prefixes,
      abilities: [...this.abilities],
      ...(this.keyspaces.length > 0 && { keyspaces: this.keyspaces }),
      ...(this.tables.length > 0 && { tables: this.tables }),
    }
  }

  /**
   * Returns the permissions within one keyspace. They apply to keys without the keyspace prefix.
   * Returns `this` for id 0 and for the root user.
   */
  inKeyspace(id: number): Permissions {
    if (id === 0 || this.isRoot) return this
    const isNamed = this.keyspaces.some((each) => each.id === id)
    // Clients can send any id, so only ids that appear in grants get a cache entry.
    const name = isNamed ? id : EVERY_KEYSPACE
    this.byKeyspace ??= new Map()
    let known = this.byKeyspace.get(name)
    if (known === undefined) {
      const own = this.keyspaces.filter((each) => each.id === id || each.id === EVERY_KEYSPACE)
      const read = own.flatMap((each) => each.read)
      known = Permissions.of({ read, write: own.flatMap((each) => each.write) })
      this.byKeyspace.set(name, known)
    }
    return known
  }

  has(ability: Ability): boolean {
    return this.abilities.has(ability)
  }

  /**
   * @param keyspaceId Undefined for a keyspace that does not exist.
   * @param table Empty to ask for all tables of the keyspace.
   */
  mayUseTable(kind: TableGrant, keyspaceId: number | undefined, table: string): boolean {
    if (this.isRoot || (kind === 'read-table' && this.has('backup'))) return true
    if (kind === 'schema')
      return SCHEMA_PARTS.every((part) => this.mayUseTable(part, keyspaceId, table))
    if (this.byTable === undefined) {
      this.byTable = new Map()
      for (const each of this.tables) {
        const parts =
          each.kind === 'schema' ? SCHEMA_PARTS.map((kind) => ({ ...each, kind })) : [each]
        this.byTable.set(each.table, [...(this.byTable.get(each.table) ?? []), ...parts])
      }
    }
    const covers = (each: TablePermission) => each.kind === kind && coversKeyspace(each, keyspaceId)
    return (this.byTable.get('')?.some(covers) || this.byTable.get(table)?.some(covers)) === true
  }

  /** Whether the caller may read some CQL table, which need not exist. */
  get readsTables(): boolean {
    return this.has('backup') || this.tables.some(({ kind }) => kind === 'read-table')
  }

  /** Whether the key in these bytes may be read. */
  mayRead(bytes: Uint8Array, from = 0, to = bytes.length): boolean {
    return this.isRoot || this.covers(false, bytes, from, to)
  }

  mayWrite(bytes: Uint8Array, from = 0, to = bytes.length): boolean {
    return this.isRoot || this.covers(true, bytes, from, to)
  }

  /** 'update' needs both read and write permission. */
  mayUse(use: 'read' | 'write' | 'update', key: Uint8Array, from = 0, to = key.length): boolean {
    if (use !== 'write' && !this.mayRead(key, from, to)) return false
    return use === 'read' || this.mayWrite(key, from, to)
  }

  /** The readable keys that begin with `prefix`. Scans and watches are limited to these. */
  readableWithin(prefix: Buffer): PrefixSet {
    if (this.isRoot || kindOfKey(prefix).grants !== 'prefix') {
      return this.mayRead(prefix) ? new PrefixSet([prefix]) : PrefixSet.NONE
    }
    const id = keyspaceIdOfKey(prefix)
    const { prefixes } = this.inKeyspace(id).read.within(withoutKeyspace(prefix))
    const granted = prefixes.filter((each) => !beginsWith(each, 0, each.length, OWN_KEY_PREFIX))
    return new PrefixSet(granted.map((each) => inKeyspace(id, each)))
  }

  /** A copy without the permissions that can change anything. */
  readOnly(): Permissions {
    const { read, subscribe, abilities } = this.list
    const kept = abilities.filter((each) => each === 'read-files' || each === 'metrics')
    const keyspaces = this.keyspaces.map((each) => ({ ...each, write: [] }))
    const tables = this.tables.filter(({ kind }) => kind === 'read-table')
    return Permissions.of({ read, subscribe, abilities: kept, keyspaces, tables })
  }

  /**
   * Keeps only the permissions for channels, and for the keys and tables of one keyspace.
   * @param id Undefined for a keyspace that does not exist.
   */
  onlyKeyspace(id: number | undefined): Permissions {
    const { subscribe, publish } = this.list
    if (id === undefined) return Permissions.of({ subscribe, publish })
    const { read, write } = this.inKeyspace(id).list
    const keys = id === 0 ? { read, write } : { keyspaces: [{ id, read, write }] }
    const tables = this.tables
      .filter((each) => coversKeyspace(each, id))
      .map((each) => ({ ...each, keyspaceId: id }))
    return Permissions.of({ subscribe, publish, ...keys, tables })
  }

  /** Keeps only the permissions for keys and channels that begin with `prefix`; no tables. */
  within(prefix: Buffer): Permissions {
    const narrowed = (prefixes: readonly Buffer[]) =>
      new PrefixSet(prefixes).within(prefix).prefixes
    return Permissions.of({
      keyspaces: this.keyspaces.map(({ id, read, write }) => ({
        id,
        read: narrowed(read),
        write: narrowed(write),
      })),
      read: this.read.within(prefix).prefixes,
      write: this.write.within(prefix).prefixes,
      subscribe: this.subscribe.within(prefix).prefixes,
      publish: this.publish.within(prefix).prefixes,
    })
  }

  private covers(isWrite: boolean, bytes: Uint8Array, from: number, to: number): boolean {
    if (bytes[from] !== RESERVED_BYTE)
      return (isWrite ? this.write : this.read).has(bytes, from, to)
    const needed = neededForKey(isWrite, bytes, from, to)
    if (needed !== 'prefix') return needed !== 'root' && this.has(needed)
    const id = keyspaceIdOfKey(bytes, from, to)
    const { read, write } = this.inKeyspace(id)
    const granted = isWrite ? write : read
    const start = id === 0 ? from : from + KEYSPACE_PREFIX_BYTES
    if (!beginsWith(bytes, start, to, HOLDER_KEY_PREFIX)) return granted.has(bytes, start, to)
    const lock = bytes.subarray(start + HOLDER_KEY_PREFIX.length, to)
    const record = Buffer.concat([LOCK_RECORDS, lock])
    return granted.has(record, 0, record.length)
  }
}

function coversKeyspace({ keyspaceId }: TablePermission, id: number | undefined): boolean {
  return keyspaceId === id || (keyspaceId === EVERY_KEYSPACE && id !== 0)
}

/** Returns what a caller needs to read or write a key. 'prefix' is a grant for the key's prefix. */
export function neededForKey(
  isWrite: boolean,
  bytes: Uint8Array,
  from = 0,
  to: number = bytes.length,
): 'prefix' | 'root' | Ability {
  const { grants } = kindOfKey(bytes, from, to)
  if (grants === 'prefix' || grants === 'consul') return 'prefix'
  // Abilities apply only in the default keyspace.
  if (keyspaceIdOfKey(bytes, from, to) !== 0) return 'root'
  if (grants === 'files') return isWrite ? 'write-files' : 'read-files'
  return grants === 'read-files' && isWrite ? 'root' : grants
}
