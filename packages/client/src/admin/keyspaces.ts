import type {
  KeyspaceAnswer,
  KeyspaceEdit,
  KeyspaceInfo,
  KeyspaceList,
  KeyspaceSettings,
  KeyspacesParams,
} from '@cassiopeia/protocol'
import { type CallOptions, checkNames, OptionNames } from '../call-options'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE } from '../dispatch/routing-policy'

/** Options of `keyspaces.change`. */
export interface ChangeKeyspaceOptions extends KeyspaceSettings, CallOptions {}

/** Options of `keyspaces.create`. */
export interface CreateKeyspaceOptions extends ChangeKeyspaceOptions {
  /**
   * Whether only the text in a key's first braces chooses the key's partition. A scan of the prefix
   * `{cart/42}` then asks only one partition's replicas. Fixed at creation. Default false.
   */
  readonly hashTags?: boolean | undefined
}

/** Options of `keyspaces.drop`. */
export interface DropKeyspaceOptions extends CallOptions {
  /** Whether the data is deleted too, which cannot be undone. Default false. */
  readonly purge?: boolean | undefined
}

/** Options of `keyspaces.undrop`. */
export interface UndropKeyspaceOptions extends CallOptions {
  /** A new name for the keyspace. Default: its former name. */
  readonly as?: string | undefined
}

/** Options of `keyspaces.list`. */
export interface ListKeyspacesOptions extends CallOptions {
  /** Whether to report each keyspace's size in `bytes`, which asks all nodes. Default false. */
  readonly sizes?: boolean | undefined
}

const MAP_FETCH_TIMEOUT_MS = 2_000
const SETTINGS = ['replicationFactor', 'factors', 'home', 'level', 'ttlMs', 'quotaBytes']
const NAMES = {
  list: ['sizes'],
  create: [...SETTINGS, 'hashTags'],
  change: SETTINGS,
  drop: ['purge'],
  undrop: ['as'],
  purge: [],
} as const

/**
 * Creates and removes keyspaces: `client.keyspaces`. To use one, call `client.keyspace(name)`.
 *
 * A change needs the permission 'members' and a majority of the Raft voters. It resolves once the
 * live members know of it; the answer's `pending` names the other members. After an error with
 * `applied: 'unknown'` the change may have been made. An unknown name fails with
 * CASSIO_NO_KEYSPACE, and an impossible change with CASSIO_REFUSED.
 */
export class ClientKeyspaces {
  /** @internal */
  constructor(private readonly caller: Caller) {}

  /**
   * All keyspaces, beginning with 'default', and including dropped ones. Any user may ask.
   * @example
   * for (const { name, bytes } of await client.keyspaces.list({ sizes: true })) {
   *   console.log(name, bytes)
   * }
   */
  async list(options: ListKeyspacesOptions = {}): Promise<readonly KeyspaceInfo[]> {
    return (await this.call<KeyspaceList>({ action: 'list' }, options)).keyspaces
  }

  /**
   * Creates an empty keyspace. A name has 1 to 48 letters, digits, '_' and '-', and begins with a
   * letter.
   * @example
   * await client.keyspaces.create('logins', { ttlMs: 1_800_000, quotaBytes: 2 ** 30 })
   */
  create(name: string, options: CreateKeyspaceOptions = {}): Promise<KeyspaceAnswer> {
    return this.edit({ action: 'create', name }, options)
  }

  /**
   * Changes the given settings without downtime; `null` removes a setting. Stored values keep their
   * expiry. If the replicas change, data moves, and `client.members()` reports the progress.
   */
  change(name: string, options: ChangeKeyspaceOptions): Promise<KeyspaceAnswer> {
    return this.edit({ action: 'change', name }, options)
  }

  /** Makes a keyspace refuse all requests, and frees its name. Its data stays until `purge`. */
  drop(name: string, options: DropKeyspaceOptions = {}): Promise<KeyspaceAnswer> {
    return this.edit({ action: 'drop', name }, options)
  }

  /** Restores a dropped keyspace. If several have this name, it restores the newest. */
  undrop(name: string, options: UndropKeyspaceOptions = {}): Promise<KeyspaceAnswer> {
    return this.edit({ action: 'undrop', name }, options)
  }

  /** Deletes the data of all dropped keyspaces with this name. It cannot be undone. */
  purge(name: string, options: CallOptions = {}): Promise<KeyspaceAnswer> {
    return this.edit({ action: 'purge', name }, options)
  }

  private async edit(edit: KeyspaceEdit, options: CallOptions): Promise<KeyspaceAnswer> {
    if (typeof edit.name !== 'string') throw new TypeError("a keyspace's name must be a string")
    const answer = await this.call<KeyspaceAnswer>(edit, options)
    // Fetch the cluster map, so that later calls use the new settings. If this fails, the client's
    // next poll fetches the map.
    const fetching = async () =>
      this.caller.session.maps().fetchLatest(MAP_FETCH_TIMEOUT_MS, options.signal)
    await fetching().catch(() => {})
    return answer
  }

  private async call<Answer>(params: KeyspacesParams, options: CallOptions): Promise<Answer> {
    const names: readonly string[] = NAMES[params.action]
    checkNames(options, new Set([...OptionNames.call, ...names]))
    const given = Object.entries(options).filter(([, value]) => value !== undefined)
    const own = Object.fromEntries(given.filter(([name]) => names.includes(name)))
    const rest = Object.fromEntries(given.filter(([name]) => !names.includes(name)))
    const isOnce = params.action !== 'list'
    return this.caller.call('keyspaces', { ...own, ...params }, ANY_NODE, rest, { isOnce })
  }
}
