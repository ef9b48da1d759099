import type { CassioClient } from '@cassiopeia/client'
import { type Ports, within } from '@cassiopeia/env'
import { DEFAULT_KEYSPACE } from '@cassiopeia/protocol'
import { datacenterOf } from '../consul/admission'
import { catalogRoutes } from '../consul/catalog-routes'
import { kvRoutes } from '../consul/kv-routes'
import { sessionRoutes } from '../consul/session-routes'
import { Copies } from '../copies/copies'
import type { Zone } from '../dns/resolve'
import type { Answerer } from '../dns/serve'
import { type Handler, HttpError, notOffered, router } from '../http/exchange'
import { Locks } from '../locks/locks'
import type { LocalServices } from '../services/local-services'

export interface DatacentersOptions {
  /** The name under which Consul's clients know the agent's own keyspace. */
  readonly datacenter: string
  readonly keyspace: string
  readonly host: string
  readonly prefixes: readonly string[]
  readonly directory: string | undefined
}

/** The mirrors of a keyspace other than the agent's own, and the routes that answer from them. */
interface Followed {
  readonly id: number
  readonly openedMs: number
  readonly copies: Copies
  readonly route: Handler
  /** Resolves when each mirror is complete or has failed, or after `FIRST_WAIT_MS`. */
  readonly filled: Promise<unknown>
  close(): Promise<unknown>
}

/** The first queries wait this long for the mirrors to fill. DNS resolvers give up after 5 s. */
const FIRST_WAIT_MS = 4_000
/** A failed mirror is reopened only after this long, because each refusal adds to the audit log. */
const REOPEN_MS = 30_000

/**
 * Maps each Consul datacenter to the keyspace of the same name. The agent starts to mirror another
 * keyspace at the first query about it. It then keeps the mirrors, so that it can answer even while
 * the cluster is unreachable. Other datacenters are read-only.
 */
export class Datacenters {
  /** By keyspace name. The map is small: a cluster has at most 64 keyspaces. */
  private readonly followed = new Map<string, Followed>()
  /** Set by `other()` if a DNS query needs a catalog that is loading. `patient()` awaits it. */
  private awaited: Promise<unknown> | undefined
  private closed = false

  constructor(
    private readonly client: Pick<CassioClient, 'clusterMap' | 'keyspace'>,
    private readonly services: LocalServices,
    private readonly ports: Pick<Ports, 'clock' | 'timers' | 'random' | 'logger'>,
    private readonly options: DatacentersOptions,
  ) {}

  /** Lists the datacenters. The agent's own comes first, because Consul lists the nearest first. */
  names(): string[] {
    const others = [...this.keyspaces().keys()].filter((name) => !this.isOwn(name))
    return [this.options.datacenter, ...others.sort()]
  }

  /** Returns a handler that serves requests for other datacenters, and passes the rest to `own`. */
  routing(own: Handler): Handler {
    return (request) => {
      const name = datacenterOf(request)
      if (name === undefined || this.isOwn(name)) return own(request)
      if (!this.keyspaces().has(name)) {
        const known = this.names().join(', ')
        throw new HttpError(500, `No path to datacenter ${name}; datacenters: ${known}`)
      }
      if (request.method !== 'GET') throw notOffered('writes to another datacenter')
      const { filled, route } = this.follow(name)
      return filled.then(() => route(request))
    }
  }

  /** Finds the datacenter that a DNS label names. Its `catalog` is undefined while it loads. */
  other(label: string, own: Zone['catalog']): Pick<Zone, 'datacenter' | 'catalog'> | undefined {
    if (label === this.options.datacenter.toLowerCase() || this.closed) return undefined
    const name = [...this.keyspaces().keys()].find((each) => each.toLowerCase() === label)
    if (name === undefined) return undefined
    if (this.isOwn(name)) return { datacenter: name, catalog: own }
    const { copies, filled } = this.follow(name)
    const catalog = copies.completeCatalog
    if (catalog === undefined) this.awaited = filled
    return { datacenter: name, catalog }
  }

  /** Wraps `answer`, so that the first DNS queries about a datacenter wait for its mirrors. */
  patient(answer: Answerer): Answerer {
    const takeAwaited = () => {
      const { awaited } = this
      this.awaited = undefined
      return awaited
    }
    return (message, transport) => {
      this.awaited = undefined
      const reply = answer(message, transport)
      const awaited = takeAwaited()
      if (awaited === undefined) return reply
      const kept = Buffer.from(message)
      return awaited.then(() => answer(kept, transport)!)
    }
  }

  async close(): Promise<void> {
    this.closed = true
    await Promise.all([...this.followed.values()].map((each) => each.close()))
  }

  private isOwn(name: string): boolean {
    return name === this.options.datacenter || name === this.options.keyspace
  }

  /** Maps keyspace names to ids. Empty until the client has fetched the cluster map. */
  private keyspaces(): Map<string, number> {
    try {
      const served = (this.client.clusterMap().keyspaces ?? []).filter((each) => !each.isDropped)
      return new Map([[DEFAULT_KEYSPACE, 0], ...served.map(({ name, id }) => [name, id] as const)])
    } catch {
      return new Map()
    }
  }

  /** Returns the mirrors of keyspace `name`. First closes all obsolete or failed mirrors. */
  private follow(name: string): Followed {
    const ids = this.keyspaces()
    const nowMs = this.ports.clock.monotonicMs()
    for (const [each, { id, copies, openedMs, close }] of this.followed) {
      const hasFailed = [copies.services, copies.hosts].some(({ mirror }) => mirror.error)
      if (id === ids.get(each) && !(hasFailed && nowMs - openedMs >= REOPEN_MS)) continue
      this.followed.delete(each)
      close().catch(() => {})
    }
    const followed = this.followed.get(name) ?? this.open(name, ids.get(name)!)
    this.followed.set(name, followed)
    return followed
  }

  private open(name: string, id: number): Followed {
    const { ports } = this
    const { host, prefixes, directory } = this.options
    const client = this.client.keyspace(name)
    const copies = new Copies(client, ports, {
      prefixes,
      directory,
      keyspace: name === DEFAULT_KEYSPACE ? undefined : name,
      onKey: () => {},
      onFailure: ({ message: reason }) =>
        ports.logger.warn('another datacenter cannot be read', { datacenter: name, reason }),
    })
    const readOnly = { host, ttlMs: undefined, writable: [], hasFailed: () => false }
    const locks = new Locks(client, copies, ports, readOnly)
    const reading = { copies, locks, ports, datacenter: name, host }
    const routes = {
      ...catalogRoutes(reading),
      ...kvRoutes({ ...reading, client }),
      ...sessionRoutes(reading, this.services),
    }
    return {
      id,
      openedMs: ports.clock.monotonicMs(),
      copies,
      route: router(routes, (path) => notOffered(`the route ${path}`)),
      filled: within(ports.timers, FIRST_WAIT_MS, copies.filled),
      close: () => Promise.all([locks.close(), copies.close()]),
    }
  }
}
