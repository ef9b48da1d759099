import { CassioError, type ControlMethod } from '@cassiopeia/protocol'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { PeerLink } from '../../base/transport/peer-link'
import type { ClusterView } from './cluster-view'

/** The fields of a call or an answer, before they have been checked. */
export type Fields = Readonly<Record<string, unknown>>

/** One method of an interface between nodes. */
export interface PeerMethod<Call> {
  /** The method's name on the wire. */
  readonly method: ControlMethod
  readonly timeoutMs: number | ((call: Call) => number)
  /**
   * Validates another node's call, except for the partitions, which `PeerInterface.serve` checks.
   * Absent if the method checks its own parameters, so that its error can name the mistake.
   */
  readonly isCall?: (call: Fields) => boolean
  /** Checks another node's answer. Absent if the answer has no content. */
  readonly isAnswer?: (answer: unknown, call: Call) => boolean
  /** True if the method is served even if the replicas have changed since the caller's epoch. */
  readonly anyEpoch?: boolean
}

export type PeerMethods<Peer> = {
  readonly [Name in keyof Peer]: Peer[Name] extends (call: infer Call) => Promise<unknown>
    ? PeerMethod<Call>
    : never
}

/** The partitions that a call is about, and the epoch of the caller's cluster map. */
interface Named {
  readonly epoch: number
  readonly partition?: number
  readonly partitions?: readonly number[]
}

type Serve = (call: unknown) => Promise<unknown>
type Methods = Readonly<Record<string, Serve>>

/**
 * A typed set of remote calls between nodes. One table defines the methods. The client side
 * (`remote`) and the server side (`answer`, `serve`) are derived from it.
 *
 * Calls about partitions also need a guard against stale maps: `current` adds that guard to the
 * local implementation, and `serve` answers only for partitions that this node holds.
 */
export class PeerInterface<Peer extends object> {
  /** From a method's name on the wire to its name in `Peer`. */
  private readonly names = new Map<string, string>()
  private readonly Remote: new (
    calls: Pick<PeerCalls, 'call'>,
    peer: PeerLink | undefined,
  ) => Peer
  private readonly Current: new (
    own: Peer,
    view: () => ClusterView | undefined,
  ) => Peer

  /** @param malformed The error message for malformed requests. */
  constructor(
    private readonly methods: PeerMethods<Peer>,
    private readonly malformed = 'the call is malformed',
  ) {
    class Remote {
      constructor(
        readonly calls: PeerCalls,
        readonly peer: PeerLink | undefined,
      ) {}
    }
    class Current {
      constructor(
        readonly own: Methods,
        readonly view: () => ClusterView | undefined,
      ) {}
    }
    const table = Object.entries(methods) as [string, PeerMethod<unknown>][]
    for (const [name, spec] of table) {
      const { method, anyEpoch = false } = spec
      this.names.set(method, name)
      Object.assign(Remote.prototype, {
        [name](this: Remote, call: unknown) {
          return ask(this.calls, this.peer, spec, call)
        },
      })
      Object.assign(Current.prototype, {
        async [name](this: Current, call: Named) {
          const view = this.view()
          if (view !== undefined && !anyEpoch) checkReplicas(view, call.epoch, partitionsOf(call))
          return this.own[name]!(call)
        },
      })
    }
    this.Remote = Remote as unknown as typeof this.Remote
    this.Current = Current as unknown as typeof this.Current
  }

  /** Returns a stub that calls `peer` and checks its answers. Without a peer, calls fail. */
  remote(calls: Pick<PeerCalls, 'call'>, peer: PeerLink | undefined): Peer {
    return new this.Remote(calls, peer)
  }

  /**
   * Wraps the local implementation, so that a call fails with CASSIO_STALE_MAP if the replicas of
   * its partitions have changed since the caller's epoch.
   */
  current(own: Peer, view: () => ClusterView | undefined): Peer {
    return new this.Current(own, view)
  }

  /** The names of the methods on the wire. */
  get wireNames(): ControlMethod[] {
    return [...this.names.keys()] as ControlMethod[]
  }

  /** Whether the method with this name on the wire belongs to this interface. */
  has(method: string): boolean {
    return this.names.has(method)
  }

  /**
   * Checks a call, and passes it to `own`.
   * @returns undefined if the method does not belong to this interface.
   * @throws CassioError CASSIO_INVALID, and the errors of `own`.
   */
  answer(own: Peer, method: string, params: unknown): Promise<unknown> | undefined {
    const name = this.names.get(method)
    return name === undefined ? undefined : this.checkAndRun(own, name, params)
  }

  /**
   * Like `answer`, for a call about partitions.
   * @param holds Whether this node holds a partition, or receives its writes during a move.
   * @returns undefined if the method does not belong to this interface.
   * @throws CassioError CASSIO_INVALID, and the errors of `own`.
   */
  serve(
    own: Peer,
    holds: (partition: number) => boolean,
    method: string,
    params: unknown,
  ): Promise<unknown> | undefined {
    const name = this.names.get(method)
    if (name === undefined) return undefined
    const call = fieldsOf<Fields>(params)
    const isHeld = (each: unknown) => Number.isInteger(each) && holds(each as number)
    const { partition, partitions } = call
    const areHeld =
      partitions === undefined
        ? isHeld(partition)
        : Array.isArray(partitions) && partitions.length > 0 && partitions.every(isHeld)
    if (!areHeld) throw new CassioError('CASSIO_INVALID', this.malformed)
    return this.checkAndRun(own, name, call)
  }

  private checkAndRun(own: Peer, name: string, params: unknown): Promise<unknown> {
    const { isCall } = this.methods[name as keyof Peer]
    if (isCall !== undefined && !isCall(fieldsOf<Fields>(params))) {
      throw new CassioError('CASSIO_INVALID', this.malformed)
    }
    return (own as Methods)[name]!(params)
  }
}

/** The fields of an unchecked call or answer. A value that is not an object has none. */
export function fieldsOf<Shape>(value: unknown): Partial<Shape> {
  return typeof value === 'object' && value !== null ? value : {}
}

/** @throws CassioError CASSIO_STALE_MAP if a partition's replicas have changed since the epoch. */
export function checkReplicas(
  view: ClusterView,
  epoch: number,
  partitions: readonly number[],
): void {
  for (const partition of partitions) {
    const error = staleMapError(view, epoch, partition)
    if (error !== undefined) throw error
  }
}

/** The error of `checkReplicas` for one partition, if there is one. */
export function staleMapError(
  { map }: ClusterView,
  epoch: number,
  partition: number,
): CassioError | undefined {
  // `versions` shrinks when the keyspaces with the highest numbers are purged.
  const version = map.versions[partition] ?? (map.keyspacesCreated === undefined ? 0 : map.epoch)
  if (!(version > epoch)) return undefined
  const message = `partition ${partition} has other replicas since epoch ${version}`
  return new CassioError('CASSIO_STALE_MAP', message)
}

function partitionsOf({ partition, partitions = [partition!] }: Named): readonly number[] {
  return partitions
}

async function ask(
  calls: Pick<PeerCalls, 'call'>,
  peer: PeerLink | undefined,
  { method, timeoutMs, isAnswer }: PeerMethod<unknown>,
  call: unknown,
): Promise<unknown> {
  const limitMs = typeof timeoutMs === 'number' ? timeoutMs : timeoutMs(call)
  const answer = await calls.call(peer, method, call, limitMs)
  if (isAnswer === undefined || isAnswer(answer, call)) return answer
  throw new CassioError('CASSIO_PROTOCOL', `${peer?.name}: its answer is malformed`)
}
