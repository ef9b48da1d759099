import { COPY_KEY_PREFIX, FILE_KEY_PREFIX, OWN_KEY_PREFIX } from '../cells/hidden-keys'
import type { Category, GrantKind, User } from './cluster-access'
import { beginsWith, PrefixSet } from './prefix-set'

/** Permissions that do not depend on a key. */
export type Ability = 'read-files' | 'write-files' | 'metrics' | 'members' | 'users' | 'backup'

/** A user's permissions, as plain data. */
export interface PermissionList {
  /** The prefixes of the keys that it may read. */
  readonly read: readonly Buffer[]
  /** The prefixes of the keys that it may write. */
  readonly write: readonly Buffer[]
  /** The prefixes of the Redis channels that it may subscribe to. */
  readonly subscribe: readonly Buffer[]
  /** The prefixes of the Redis channels that it may publish to. */
  readonly publish: readonly Buffer[]
  /** Its permissions that concern no key. */
  readonly abilities: readonly Ability[]
}

const NOTHING: PermissionList = { read: [], write: [], subscribe: [], publish: [], abilities: [] }
const EVERY = PrefixSet.ALL.prefixes

/**
 * A caller's permissions. Immutable and pure: when its user changes, a session gets new
 * permissions.
 *
 * No grant of keys covers the cluster's own keys. Those of files need the abilities for files, and
 * all others are for the root user alone. So is writing a key with `COPY_KEY_PREFIX`.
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

  private constructor(
    list: PermissionList,
    readonly isRoot = false,
  ) {
    this.read = new PrefixSet(list.read)
    this.write = new PrefixSet(list.write)
    this.subscribe = new PrefixSet(list.subscribe)
    this.publish = new PrefixSet(list.publish)
    this.abilities = new Set(list.abilities)
  }

  /** Makes permissions from a list. The result is never the root user's, whatever the list has. */
  static of(list: Partial<PermissionList>): Permissions {
    return new Permissions({ ...NOTHING, ...list })
  }

  static ofUser({ grants, withheld }: User): Permissions {
    const prefixes = (category: Category, ...kinds: GrantKind[]) =>
      withheld.includes(category)
        ? []
        : grants.filter(({ kind }) => kinds.includes(kind)).map(({ prefix }) => prefix)
    const abilities = grants.flatMap(({ kind }): Ability[] => {
      if (kind === 'files') return ['read-files', 'write-files']
      if (kind === 'backup') {
        // A cut has all keys.
        return [...(withheld.includes('read') ? [] : [kind]), 'read-files', 'metrics']
      }
      if (kind === 'members') return ['members', 'metrics']
      return kind === 'metrics' || kind === 'users' ? [kind] : []
    })
    const channels = prefixes('channels', 'channels')
    return new Permissions({
      read: prefixes('read', 'read', 'write', 'backup'),
      write: prefixes('write', 'write', 'write-only'),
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
    }
  }

  has(ability: Ability): boolean {
    return this.abilities.has(ability)
  }

  /** Whether the key in these bytes may be read. */
  mayRead(bytes: Uint8Array, from = 0, to = bytes.length): boolean {
    return this.isRoot || this.covers(this.read, 'read-files', bytes, from, to)
  }

  mayWrite(bytes: Uint8Array, from = 0, to = bytes.length): boolean {
    return this.isRoot || this.covers(this.write, 'write-files', bytes, from, to)
  }

  /** The readable keys that begin with `prefix`. Scans and watches are limited to these. */
  readableWithin(prefix: Buffer): PrefixSet {
    if (!this.isRoot && !isOwnKey(prefix)) {
      const { prefixes } = this.read.within(prefix)
      return new PrefixSet(prefixes.filter((each) => !isOwnKey(each)))
    }
    return this.mayRead(prefix) ? new PrefixSet([prefix]) : PrefixSet.NONE
  }

  /** These permissions without everything that changes something. */
  readOnly(): Permissions {
    const { read, subscribe, abilities } = this.list
    const kept = abilities.filter((each) => each === 'read-files' || each === 'metrics')
    return Permissions.of({ read, subscribe, abilities: kept })
  }

  /** These permissions for the keys and channels with a prefix, and for nothing else. */
  within(prefix: Buffer): Permissions {
    return Permissions.of({
      read: this.read.within(prefix).prefixes,
      write: this.write.within(prefix).prefixes,
      subscribe: this.subscribe.within(prefix).prefixes,
      publish: this.publish.within(prefix).prefixes,
    })
  }

  private covers(
    keys: PrefixSet,
    ofFiles: Ability,
    bytes: Uint8Array,
    from: number,
    to: number,
  ): boolean {
    if (!beginsWith(bytes, from, to, OWN_KEY_PREFIX)) return keys.has(bytes, from, to)
    if (ofFiles === 'write-files' && beginsWith(bytes, from, to, COPY_KEY_PREFIX)) return false
    return beginsWith(bytes, from, to, FILE_KEY_PREFIX) && this.has(ofFiles)
  }
}

function isOwnKey(key: Buffer): boolean {
  return beginsWith(key, 0, key.length, OWN_KEY_PREFIX)
}
