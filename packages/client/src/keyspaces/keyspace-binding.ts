import {
  CassioError,
  ConsistencyLevel,
  hasHashTags,
  hashTagOf,
  type Keyspace,
  keyHash,
  keyspaceByName,
  MessageType,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import { KEYSPACE_LEVEL } from '../call-options'
import type { ClusterView } from '../connection/cluster-view'
import type { MapRefresher } from '../connection/map-refresher'
import { type Body, hasLevelParam } from '../connection/request'
import type { Binding, Operation } from '../dispatch/operation'
import { cellInKeyspace, KEYED_CALLS, wholeKey } from './keyspace-requests'

/**
 * Finds the id for a keyspace's name each time that a request is dispatched.
 *
 * The client's cluster map may be old. So if the map lacks the name, or a node refuses the id, the
 * request waits for the latest map. The request fails only if that map lacks the keyspace too.
 *
 * If the keyspace was dropped and created again, its name has a new id. The request uses the new
 * id, unless an earlier attempt may have been applied: the request could then take effect in both
 * keyspaces, and nodes would not recognise the repeat.
 */
export class KeyspaceBinding implements Binding {
  /** The id under which the request was last prepared. */
  id: number | undefined
  /** The number of the map fetch that the request must wait for; 0 if it has never had to wait. */
  private awaitedFetch = 0
  /** The request as it was submitted, without the keyspace's prefix. */
  private readonly plain: Body

  /** @param requiredId The only id that the request may use, because related requests used it. */
  constructor(
    readonly name: string,
    readonly requiredId: number | undefined,
    private readonly maps: MapRefresher,
    body: Body,
  ) {
    const isCall = body.type === MessageType.CALL
    this.plain = isCall ? { ...body, params: { ...(body.params as object) } } : body
  }

  get isInDoubt(): boolean {
    return this.maps.latestDone < this.awaitedFetch
  }

  copyFor(body: Body): Binding {
    return new KeyspaceBinding(this.name, this.requiredId, this.maps, body)
  }

  bind(operation: Operation, view: ClusterView): boolean {
    const requiredId = this.requiredId ?? (operation.mayBeApplied ? this.id : undefined)
    const found = view.keyspace(this.name)
    const isUsable = found !== undefined && found.id === (requiredId ?? found.id)
    if (!isUsable && this.awaitedFetch === 0) this.doubt()
    if (this.isInDoubt) {
      this.maps.askLatest()
      return false
    }
    const keyspace = found ?? keyspaceByName(view.map, this.name)!
    if (!isUsable) throw replacedError(this.name)
    if (keyspace.id !== this.id) this.enter(operation, keyspace, view.map.partitionBits)
    operation.keyspace = keyspace
    return true
  }

  /** Makes the request wait for a fetch of the latest map that begins after now. */
  doubt(): void {
    this.awaitedFetch = this.maps.latestBegun + 1
  }

  private enter(operation: Operation, keyspace: Keyspace, partitionBits: number): void {
    const { plain } = this
    const { id, level = 'QUORUM' } = keyspace
    if (plain.type === MessageType.CALL) {
      const params = plain.params as { readonly level?: string; readonly commitLevel?: string }
      const changed = KEYED_CALLS[plain.method]!.enter(params as never, keyspace, partitionBits)
      // Change the params in place, so that an atomic operation keeps its `token`.
      const { params: sent } = operation.body as typeof plain
      const levels = hasLevelParam(plain) && { level: params.level ?? level }
      const commit = 'commitLevel' in params && { commitLevel: params.commitLevel ?? level }
      Object.assign(sent as object, changed, levels, commit)
    } else {
      const enter = plain.type === MessageType.PUT ? cellInKeyspace : wholeKey
      operation.setBody({ type: plain.type, bytes: enter(id, plain.bytes) })
      if (operation.askedLevel === KEYSPACE_LEVEL) operation.level = ConsistencyLevel[level]
    }
    const key = operation.routedKey
    // A new GET or PUT has the hash of its key already.
    const isHashed = plain.type !== MessageType.CALL && this.id === undefined && !hasHashTags(id)
    if (key !== undefined && !isHashed) operation.hash = routingHash(id, withoutKeyspace(key))
    this.id = id
  }
}

/** The hash that chooses a key's partition. @param key Without its keyspace prefix. */
export function routingHash(id: number, key: Buffer): number {
  const tag = hasHashTags(id) ? hashTagOf(key) : undefined
  return keyHash(key, tag?.from ?? 0, tag?.to ?? key.length)
}

function replacedError(name: string): CassioError {
  const message = `the keyspace ${name} was dropped and created again during the call`
  return new CassioError('CASSIO_NO_KEYSPACE', message, { advice: 'Make the call again.' })
}
