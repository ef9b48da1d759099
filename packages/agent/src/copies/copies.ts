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
  /** The prefixes besides those of services, hosts and maintenance. */
  readonly prefixes: readonly string[]
  /** Where the mirrors' files are. Undefined: nothing is saved. */
  readonly directory?: string | undefined
  /** The client's keyspace, unless it is the default one. Each has files of its own. */
  readonly keyspace?: string | undefined
  /** Called for each key that is written or deleted. */
  readonly onKey: (key: string, exists: boolean) => void
  /** Called when a mirror has failed permanently. */
  readonly onFailure: (error: CassioError) => void
}

/** A mirror that is cut off reports each attempt. At most one is logged in this time. */
const PROBLEM_EVERY_MS = 60_000

/** The mirrors of an agent, with the catalog and the indexes that follow them. */
export class Copies {
  readonly catalog = new Catalog()
  readonly indexes: Indexes
  readonly all: Copy[] = []
  readonly services: Copy
  readonly hosts: Copy
  /** A failure of this copy is not reported: an agent works without it. */
  readonly maintenance: Copy
  /**
   * The records of sessions and locks, if there are further prefixes. It is not among `all`, since
   * it names keys that programs here may not read. An agent works without it.
   */
  readonly locks: Copy | undefined
  /** The session of each key that is held, according to `locks`. */
  readonly holders = new Map<string, string>()
  /** Resolves when each of `all` is complete or has failed. */
  readonly filled: Promise<unknown>
  private readonly versions: Versions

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
    // A prefix is sorted before those that it covers.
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

  /** The catalog, once it has had all services and hosts. */
  get completeCatalog(): Catalog | undefined {
    const isUsable = ({ isComplete, mirror }: Copy) => isComplete && mirror.error === undefined
    return isUsable(this.services) && isUsable(this.hosts) ? this.catalog : undefined
  }

  /** The copy that has all keys that begin with `prefix`. */
  find(prefix: string): Copy | undefined {
    return this.all.find((copy) => prefix.startsWith(copy.prefix))
  }

  /** @throws HttpError 403. Programs on the host get only what the settings name. */
  covering(prefix: string): Copy {
    const copy = this.find(prefix)
    if (copy !== undefined) return copy
    const prefixes = this.all.map((each) => each.prefix).join(', ')
    throw new HttpError(403, `this agent has only ${prefixes}; start it with --mirror PREFIX`)
  }

  /** A value in `locks`. Undefined also while that copy cannot be read. */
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

  /** The index of a version that was read from the cluster. */
  indexOfVersion(key: string, read: Version): number {
    const copy = this.covering(key)
    const copied = { stamp: copy.stored(key)?.stamp, holder: this.holders.get(key) }
    return this.onRead(copy, key, read, copied)
  }

  /** Takes the contenders of a semaphore as read from the cluster. The copies may never see one. */
  onContenders(folder: string, sessions: readonly string[]): void {
    const read = { stamp: sessions.join() || undefined }
    this.onRead(this.covering(folder), contendersKey(folder), read, { stamp: undefined })
  }

  /** The stamp for which an index of a key stands, if it is that of the last known version. */
  versionOfIndex(key: string, index: number): string | undefined {
    const read = this.versions.stampOf(key, index)
    if (read !== undefined) return read
    const copy = this.covering(key)
    copy.requireComplete()
    return index === this.indexes.of(Topic.key(key)) ? copy.stored(key)?.stamp : undefined
  }

  /** Lets a copy catch up, together with the one that its answers also use. */
  async catchUp(copy: Copy): Promise<void> {
    const other = copy === this.services ? this.hosts : this.locks
    // The refusal of a copy without a grant may arrive only now.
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

  /** A change that only a read has shown must also end the queries on lists. */
  private onRead(copy: Copy, key: string, read: Version, copied: Version): number {
    const { index, isChange } = this.versions.onRead(key, read, copied, this.ports.clock.wallMs())
    if (isChange) this.raise(Topic.mirror(copy.prefix))
    return index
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
    // An escaped prefix has no @.
    const name = `${encodeURIComponent(prefix)}${keyspace === undefined ? '' : `@${keyspace}`}`
    const file = directory && `${directory}/${name}.mirror`
    const copy = new Copy(prefix, this.client.mirror(prefix, { file, from, token, tls, onProblem }))
    return copy
  }

  private async follow(copy: Copy, onComplete = () => {}): Promise<void> {
    const onKey = (key: string, exists: boolean) => {
      this.raise(Topic.key(key), exists)
      this.raise(Topic.mirror(copy.prefix))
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

  /** A key's record is part of the answers about that key. */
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
    this.raise(Topic.mirror(copy.prefix))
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
