import { CassioError, DEFAULT_KEYSPACE, keyspaceByName } from '@cassiopeia/protocol'
import { checkKeyspaceName, keyOnly } from '../call-options'
import type { ClusterView } from '../connection/cluster-view'
import { encodeKey, type Key } from '../keys/keys'
import type { Transaction } from './draft'

/** The argument of a transaction's function: the keys of the client's keyspace, and of others. */
export interface OpenTransaction extends Transaction {
  /**
   * Returns the same transaction for the keys of another keyspace.
   * @throws CassioError CASSIO_NO_KEYSPACE. Do not catch it: if the keyspace is new and the client
   * has not heard of it yet, the function runs again.
   */
  keyspace(name: string): Transaction
}

/** Adds keyspace prefixes to the keys of one transaction, and remembers the keyspaces' ids. */
export class TransactionScope {
  /** The id that each keyspace name had when last used; undefined if the cluster map lacked it. */
  private used: Map<string, number | undefined> | undefined

  constructor(private readonly view: () => ClusterView | undefined) {}

  get usesKeyspaces(): boolean {
    return this.used !== undefined
  }

  /** Whether the cluster map now has a different id for any keyspace in `used`. */
  get isOutdated(): boolean {
    return [...(this.used ?? [])].some(([name, id]) => {
      const found = this.view()?.keyspace(name)
      return found !== undefined && found.id !== id
    })
  }

  /** @throws CassioError CASSIO_NO_KEYSPACE for the first used name that the map lacks. */
  checkNames(): void {
    for (const name of this.used?.keys() ?? []) this.idOf(name)
  }

  /**
   * Returns the result of the transaction's function.
   * @throws CassioError CASSIO_NO_KEYSPACE if an id has ceased to stand for its name meanwhile.
   */
  checked<Result>(result: Result): Result {
    for (const [name, id] of this.used ?? []) {
      if (id === undefined || this.idOf(name) === id) continue
      throw new CassioError('CASSIO_NO_KEYSPACE', `the keyspace ${name} was replaced`)
    }
    return result
  }

  open(whole: Transaction, name = DEFAULT_KEYSPACE): OpenTransaction {
    return { ...this.enter(whole, name), keyspace: (other) => this.enter(whole, other) }
  }

  private enter(whole: Transaction, name: string): Transaction {
    const isDefault = name === DEFAULT_KEYSPACE
    const keyOf = isDefault ? (key: Key) => key : this.keysIn(name)
    return {
      get: keyOnly(
        isDefault ? (key) => whole.get(key) : async (key) => whole.get(keyOf(key)),
      ) as Transaction['get'],
      set: (key, value, options) => whole.set(keyOf(key), value, options),
      del: keyOnly((key) => whole.del(keyOf(key))),
    }
  }

  private keysIn(name: string): (key: Key) => Buffer {
    checkKeyspaceName(name)
    this.used ??= new Map()
    this.used.set(name, undefined)
    const id = this.idOf(name)
    this.used.set(name, id)
    const { wholeKey } =
      require('../keyspaces/keyspace-requests') as typeof import('../keyspaces/keyspace-requests')
    return (key) => wholeKey(id, encodeKey(key))
  }

  private idOf(name: string): number {
    const view = this.view()
    if (view !== undefined) return keyspaceByName(view.map, name)!.id
    throw new CassioError('CASSIO_NO_KEYSPACE', 'there is no cluster map yet')
  }
}
