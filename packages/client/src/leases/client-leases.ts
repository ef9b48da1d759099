import { bindContext } from '@cassiopeia/env'
import { asUnknown, LEASE_TTL_MS, type LeasesAnswer, leaseNameFault } from '@cassiopeia/protocol'
import { type CallOptions, checkCallback, checkNames } from '../call-options'
import { closedError } from '../connection/open-calls'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE } from '../dispatch/routing-policy'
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

/** Takes and lists the leases of one keyspace. */
export class ClientLeases {
  constructor(
    private readonly caller: Caller,
    private readonly timeoutMs: number,
  ) {}

  async take(publicName: string, options: LeaseOptions, scope = NO_PREFIX): Promise<Lease> {
    const { caller, timeoutMs } = this
    const { calls, holdings } = caller.session
    checkNames(options, TAKE_NAMES)
    const { min, max, standard } = LEASE_TTL_MS
    const { ttlMs = standard, retake } = options
    const name = scope.namePrefix + publicName
    const fault = leaseNameFault(publicName) ?? leaseNameFault(name)
    if (fault !== undefined) throw new TypeError(fault)
    if (!Number.isInteger(ttlMs) || ttlMs < min || ttlMs > max) {
      throw new RangeError(`ttlMs must be a whole number from ${min} to ${max}`)
    }
    checkCallbacks(options)
    const callbacks = {
      onLost: bindContext(options.onLost),
      onProblem: bindContext(options.onProblem),
      onRetaken: bindContext(options.onRetaken),
    }
    // Programs without leases do not load this code.
    const loaded = require('./lease-sessions') as typeof import('./lease-sessions')
    const sessions = new loaded.LeaseSessions(caller, {
      name,
      publicName,
      ttlMs,
      timeoutMs,
      wholeKey: scope.wholeKey,
      onLost: retake ? undefined : callbacks.onLost,
      onProblem: callbacks.onProblem,
      onOver: (session) => void holdings.delete(session),
    })
    return calls.run('other', async () => {
      const first = await sessions.take()
      if (caller.session.isClosed) {
        await first.release().catch(() => {})
        throw asUnknown(closedError())
      }
      const lease = retake ? this.retaking(first, sessions, callbacks, scope) : first
      holdings.add(lease)
      return lease
    })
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
      calls: this.caller.session.calls,
      retake: () => sessions.take(),
      publicKey: (key) => key.toString('utf8', prefixBytes),
      onOver: () => void this.caller.session.holdings.delete(lease),
    })
    return lease
  }

  private async page(params: object, limits: CallOptions): Promise<LeasesAnswer> {
    return await this.caller.call('leases', params, ANY_NODE, limits)
  }
}

function checkCallbacks(options: LeaseOptions): void {
  const { retake = false } = options
  if (typeof retake !== 'boolean') throw new TypeError('retake must be true or false')
  for (const name of ['onLost', 'onRetaken', 'onProblem'] as const)
    checkCallback(name, options[name])
  if (options.onRetaken && !retake) throw new TypeError('onRetaken needs the option retake: true')
}
