import type { CassioClient, MirrorOptions } from '@cassiopeia/client'
import type { Ports } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import { Catalog, type CatalogChange } from '../catalog/catalog'
import { followCatalog } from '../catalog/follow'
import { HOSTS_PREFIX, SERVICES_PREFIX } from '../catalog/records'
import { HttpError } from '../http/exchange'
import {
  contendersKey,
  KEYS_PREFIX,
  type KeyRecord,
  LOCKS_PREFIX,
  parseKeyRecord,
  recordKey,
  SESSIONS_PREFIX,
} from '../locks/records'
import { MAINTENANCE_PREFIX } from '../services/maintenance'
import { Copy } from './copy'
import { Indexes, Topic } from './indexes'
import { type Version, Versions } from './versions'

export interface CopiesOptions extends Pick<MirrorOptions, 'from' | 'token' | 'tls'> {
  /** The key prefixes to mirror, besides those of services, hosts and maintenance. */
  readonly prefixes: readonly string[]
  /** Where the mirrors' files are. Undefined: nothing is saved. */
  readonly directory?: string | undefined
  /** The client's keyspace, unless it is the default. Each keyspace has its own mirror files. */
  readonly keyspace?: string | undefined
  /** Called for each key that is written or deleted. */
  readonly onKey: (key: string, exists: boolean) => void
  /** Called when a mirror has failed permanently. */
  readonly onFailure: (error: CassioError) => void
}

/** A disconnected mirror reports each failed attempt. At most one report per interval is logged. */
const PROBLEM_EVERY_MS = 60_000
/** Further prefixes share the index of their mirror, so any change in it ends their queries. */
const LISTED_MAX = 1_000

/**
 * The agent's local data: one `Copy` (a mirror) per key prefix. The changes of the mirrors update
 * the `catalog` of services and hosts, and raise the `indexes` that blocking queries wait on.
 */
export class Copies {
  readonly catalog = new Catalog()
  readonly indexes: Indexes
  readonly all: Copy[] = []
  readonly services: Copy
  readonly hosts: Copy
  /** The services that are in maintenance. The agent keeps working if this mirror fails. */
  readonly maintenance: Copy
  /**
   * The records of sessions and locks. This mirror is opened only if `options.prefixes` is not
   * empty, and the agent keeps working if it fails. It is not in `all`, because its records name
   * keys that local programs may not read.
   */
  readonly locks: Copy | undefined
  /** Maps each locked key to the session that holds it, according to `locks`. */
  readonly holders = new Map<string, string>()
  /** Resolves when each of `all` is complete or has failed. */
  readonly filled: Promise<unknown>
  private readonly versions: Versions
  /** The prefixes that clients have listed, and that have an index of their own. */
  private readonly listed = new Set<string>()

  constructor(
    private readonly client: Pick<CassioClient, 'mirror'>,
    private readonly ports: Pick<Ports, 'clock' | 'timers' | 'logger'>,
    private readonly options: CopiesOptions,
  ) {
    this.indexes = new Indexes(ports.clock.wallMs())
    this.versions = new Versions(this.indexes)
    this.services = this.open(SERVICES_PREFIX)
    this.hosts = this.open(HOSTS_PREFIX)
    this.maintenance = this.open(MAINTENANCE_PREFIX)
    this.all.push(this.services, this.hosts, this.maintenance)
    // A prefix sorts before the longer prefixes that it covers, which then need no mirror.
    for (const prefix of [...options.prefixes].sort()) {
      if (this.find(prefix) === undefined) this.all.push(this.open(prefix))
    }
    const fill = (copy: Copy) =>
      new Promise<void>((resolve) => {
        this.follow(copy, resolve).catch((error: CassioError) => {
          resolve()
          if (copy !== this.maintenance) options.onFailure(error)
        })
      })
    this.filled = Promise.all(this.all.map(fill))
    if (options.prefixes.length === 0) return
    this.locks = this.open(LOCKS_PREFIX)
    this.follow(this.locks).catch(({ message: reason }: Error) =>
      ports.logger.info("Consul's sessions and flags are not shown here", { reason }),
    )
  }

  /** The catalog; undefined until the services and hosts have loaded, or if a mirror failed. */
  get completeCatalog(): Catalog | undefined {
    const isUsable = ({ isComplete, mirror }: Copy) => isComplete && mirror.error === undefined
    return isUsable(this.services) && isUsable(this.hosts) ? this.catalog : undefined
  }

  /** The copy that has all keys that begin with `prefix`. */
  find(prefix: string): Copy | undefined {
    return this.all.find((copy) => prefix.startsWith(copy.prefix))
  }

  /** Like `find`, but throws HttpError 403: programs may read only the configured prefixes. */
  covering(prefix: string): Copy {
    const copy = this.find(prefix)
    if (copy !== undefined) return copy
    const prefixes = this.all.map((each) => each.prefix).join(', ')
    throw new HttpError(403, `this agent has only ${prefixes}; start it with --mirror PREFIX`)
  }

  /** The topic of a query that lists the keys with this prefix. @throws as `covering`. */
  topicOfPrefix(prefix: string): string {
    const copy = this.covering(prefix)
    if (prefix !== copy.prefix && !this.listed.has(prefix) && this.listed.size < LISTED_MAX) {
      this.listed.add(prefix)
      this.raise(Topic.prefix(prefix))
    }
    return Topic.prefix(this.listed.has(prefix) ? prefix : copy.prefix)
  }

  /** Reads a key of `locks`. Also returns undefined while that mirror is loading or has failed. */
  lockValue(key: string): unknown {
    const mirror = this.locks?.mirror
    return mirror?.isReady && mirror.error === undefined ? mirror.getEntry(key)?.value : undefined
  }

  recordOf(key: string): KeyRecord | undefined {
    return this.locks?.cells.size ? parseKeyRecord(this.lockValue(recordKey(key))) : undefined
  }

  heldKeys(prefix: string): string[] {
    return [...this.holders.keys()].filter((key) => key.startsWith(prefix))
  }

  /** Returns the Consul index for a version of the key that was read from the cluster. */
  indexOfVersion(key: string, read: Version): number {
    const copy = this.covering(key)
    const copied = { stamp: copy.stored(key)?.stamp, holder: this.holders.get(key) }
    const { index, isChange } = this.versions.onRead(key, read, copied, this.ports.clock.wallMs())
    if (isChange) this.raisePrefixes(copy, key)
    return index
  }

  /** Records a semaphore's sessions as read from the cluster, in case the mirrors miss a change. */
  onContenders(folder: string, sessions: readonly string[]): void {
    const read = { stamp: sessions.join() || undefined }
    const [key, wallMs] = [contendersKey(folder), this.ports.clock.wallMs()]
    const { isChange } = this.versions.onRead(key, read, { stamp: undefined }, wallMs)
    if (isChange) this.raisePrefixes(this.covering(folder), folder)
  }

  /** Returns the stamp of the key's version with this `index`; undefined for an outdated index. */
  versionOfIndex(key: string, index: number): string | undefined {
    const read = this.versions.stampOf(key, index)
    if (read !== undefined) return read
    const copy = this.covering(key)
    copy.requireComplete()
    return index === this.indexes.of(Topic.key(key)) ? copy.stored(key)?.stamp : undefined
  }

  /** Waits for `copy` and a second mirror to catch up: `hosts` for `services`, else `locks`. */
  async catchUp(copy: Copy): Promise<void> {
    const other = copy === this.services ? this.hosts : this.locks
    // If the agent lacks the grant for `other`, the refusal may arrive only now. Ignore it.
    const unlessFailed = (error: Error) => {
      if (other?.mirror.error === undefined) throw error
    }
    const isUsable = other !== undefined && other.mirror.error === undefined
    const ofOther = isUsable && other.catchUp(this.ports).catch(unlessFailed)
    await Promise.all([copy.catchUp(this.ports), ofOther])
  }

  async close(): Promise<void> {
    await Promise.all([...this.all, this.locks].map((copy) => copy?.mirror.close()))
  }

  /** Wakes the queries whose listings include the key. */
  private raisePrefixes(copy: Copy, key: string): void {
    this.raise(Topic.prefix(copy.prefix))
    for (const prefix of this.listed) if (key.startsWith(prefix)) this.raise(Topic.prefix(prefix))
  }

  private open(prefix: string): Copy {
    const { directory, keyspace, from, token, tls } = this.options
    const { clock, logger } = this.ports
    let loggedMs = Number.NEGATIVE_INFINITY
    const onProblem = ({ message }: Error) => {
      const atMs = clock.monotonicMs()
      copy.problem = { message, atMs }
      if (atMs - loggedMs < PROBLEM_EVERY_MS) return
      loggedMs = atMs
      logger.warn('a copy has a problem', { prefix, reason: message })
    }
    // `encodeURIComponent` escapes @, so it is a safe separator.
    const name = `${encodeURIComponent(prefix)}${keyspace === undefined ? '' : `@${keyspace}`}`
    const file = directory && `${directory}/${name}.mirror`
    const copy = new Copy(prefix, this.client.mirror(prefix, { file, from, token, tls, onProblem }))
    return copy
  }

  private async follow(copy: Copy, onComplete = () => {}): Promise<void> {
    const onKey = (key: string, exists: boolean) => {
      this.raise(Topic.key(key), exists)
      this.raisePrefixes(copy, key)
      if (copy === this.locks) this.onLockKey(key)
      this.options.onKey(key, exists)
    }
    const onReady = () => {
      copy.isComplete = true
      onComplete()
    }
    if (copy === this.services || copy === this.hosts) {
      const onChange = (change: CatalogChange) => this.onChange(change)
      const { logger } = this.ports
      return followCatalog(copy.mirror, this.catalog, { onReady, onChange, onKey, logger })
    }
    for await (const event of copy.mirror.changes()) {
      if (event.type === 'ready') onReady()
      else onKey(event.key, event.type === 'set')
    }
  }

  /** Answers about a key include its lock record, so a changed record raises the key's index. */
  private onLockKey(changed: string): void {
    if (changed.startsWith(SESSIONS_PREFIX)) this.raise(Topic.sessions)
    if (!changed.startsWith(KEYS_PREFIX)) return
    const key = changed.slice(KEYS_PREFIX.length)
    const session = this.recordOf(key)?.holder?.session
    if (session === undefined) this.holders.delete(key)
    else this.holders.set(key, session)
    const copy = this.find(key)
    if (copy === undefined) return
    this.raise(Topic.key(key), copy.stored(key) !== undefined)
    this.raisePrefixes(copy, key)
  }

  private onChange(change: CatalogChange): void {
    const { catalog } = this
    if (change.type === 'service') {
      const { before, after } = change
      const { name } = (after ?? before)!
      this.raise(Topic.service(name), catalog.has(name))
      this.raise(Topic.health)
      if (JSON.stringify(before?.tags) !== JSON.stringify(after?.tags)) this.raise(Topic.names)
      return
    }
    this.raise(Topic.hosts)
    this.raise(Topic.health)
    if (this.completeCatalog === undefined) return
    // Answers about a service contain the addresses and labels of its hosts.
    const host = (change.after ?? change.before)!.name
    const names = catalog.names().filter((name) => catalog.all(name).some((s) => s.host === host))
    for (const name of names) this.raise(Topic.service(name))
    if (names.length > 0) this.raise(Topic.names)
  }

  private raise(topic: string, exists = true): void {
    this.indexes.raise(topic, this.ports.clock.wallMs(), exists)
  }
}
