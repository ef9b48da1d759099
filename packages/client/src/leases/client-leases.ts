import { LEASE_TTL_MS, type LeasesAnswer, leaseNameFault } from '@cassiopeia/protocol'
import { type CallOptions, checkCallback, checkNames } from '../call-options'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE } from '../dispatch/routing-policy'
import { explainUnsupported } from '../failures'
import { encodeKey, type Key } from '../keys/keys'
import type { HeldLease } from './held-lease'
import type { Lease, LeaseInfo, LeaseListOptions, LeaseOptions } from './lease'
import type { LeaseSessions } from './lease-sessions'
import type { RetakingLease } from './retaking-lease'

/** The prefix of a `PrefixedClient`, which applies to the names of leases and to their keys. */
export interface LeaseScope {
  readonly namePrefix: string
  wholeKey(key: Key): Key
}

const NO_PREFIX: LeaseScope = { namePrefix: '', wholeKey: (key) => key }
const TAKE_NAMES = new Set(['ttlMs', 'onLost', 'retake', 'onRetaken', 'onProblem'])
const LIST_NAMES = new Set(['prefix', 'timeoutMs', 'signal'])

/** Takes and lists leases, and tracks the leases that one client holds. */
export class ClientLeases {
  constructor(
    private readonly caller: Caller,
    private readonly timeoutMs: number,
    /** The leases that are held now. All keyspaces of a client share this set. */
    private readonly held = new Set<HeldLease | RetakingLease>(),
  ) {}

  /** Returns an instance for another keyspace. `releaseAll` on either releases all leases. */
  through(caller: Caller): ClientLeases {
    return new ClientLeases(caller, this.timeoutMs, this.held)
  }

  async take(publicName: string, options: LeaseOptions, scope = NO_PREFIX): Promise<Lease> {
    const { caller, held, timeoutMs } = this
    checkNames(options, TAKE_NAMES)
    const { min, max, standard } = LEASE_TTL_MS
    const { ttlMs = standard, onLost, retake } = options
    const name = scope.namePrefix + publicName
    const fault = leaseNameFault(publicName) ?? leaseNameFault(name)
    if (fault !== undefined) throw new TypeError(fault)
    if (!Number.isInteger(ttlMs) || ttlMs < min || ttlMs > max) {
      throw new RangeError(`ttlMs must be a whole number from ${min} to ${max}`)
    }
    checkCallbacks(options)
    // Programs without leases do not load this code.
    const loaded = require('./lease-sessions') as typeof import('./lease-sessions')
    const sessions = new loaded.LeaseSessions(caller, {
      name,
      publicName,
      ttlMs,
      timeoutMs,
      wholeKey: scope.wholeKey,
      onLost: retake ? undefined : onLost,
      onProblem: options.onProblem,
      onOver: (session) => void held.delete(session),
    })
    const first = await sessions.take()
    const lease = retake ? this.retaking(first, sessions, options, scope) : first
    held.add(lease)
    // The client was disconnected meanwhile. End the lease, or its timers keep the process alive.
    if (caller.session.isClosed) lease.abandon(disconnected()).catch(() => {})
    return lease
  }

  async list(options: LeaseListOptions, { namePrefix } = NO_PREFIX): Promise<LeaseInfo[]> {
    checkNames(options, LIST_NAMES)
    const { prefix = '', ...limits } = options
    if (typeof prefix !== 'string') throw new TypeError('prefix must be text')
    const all: LeaseInfo[] = []
    for (let cursor = {}; ; ) {
      const params = { prefix: namePrefix + prefix, ...cursor }
      const { leases, isMore } = await this.page(params, limits)
      for (const { name, fence, ...rest } of leases) {
        all.push({ name: name.slice(namePrefix.length), fence: BigInt(`0x${fence}`), ...rest })
      }
      if (!isMore) return all
      cursor = { after: leases.at(-1)!.name }
    }
  }

  /** Releases all leases before the client disconnects. @returns undefined if it has none. */
  releaseAll(): Promise<unknown> | undefined {
    if (this.held.size === 0) return undefined
    return Promise.allSettled([...this.held].map((lease) => lease.abandon(disconnected())))
  }

  private retaking(
    first: HeldLease,
    sessions: LeaseSessions,
    options: LeaseOptions,
    scope: LeaseScope,
  ): RetakingLease {
    const loaded = require('./retaking-lease') as typeof import('./retaking-lease')
    const prefixBytes = encodeKey(scope.wholeKey('k')).length - 1
    const lease: RetakingLease = new loaded.RetakingLease(first, options, {
      ports: this.caller.session.ports,
      retake: (lost) => sessions.retake(lost),
      isReplaced: (write) => sessions.isReplaced(write),
      publicKey: (key) => key.toString('utf8', prefixBytes),
      onOver: () => void this.held.delete(lease),
    })
    return lease
  }

  private async page(params: object, limits: CallOptions): Promise<LeasesAnswer> {
    try {
      return await this.caller.call('leases', params, ANY_NODE, limits)
    } catch (error) {
      throw explainUnsupported(error, 'leases')
    }
  }
}

function checkCallbacks(options: LeaseOptions): void {
  const { retake = false } = options
  if (typeof retake !== 'boolean') throw new TypeError('retake must be true or false')
  for (const name of ['onLost', 'onRetaken', 'onProblem'] as const)
    checkCallback(name, options[name])
  if (options.onRetaken && !retake) throw new TypeError('onRetaken needs the option retake: true')
}

function disconnected(): Error {
  return new Error('the client has been disconnected')
}
