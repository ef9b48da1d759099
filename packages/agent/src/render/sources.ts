import type { Mirror } from '@cassiopeia/client'
import { Catalog } from '../catalog/catalog'
import { followCatalog } from '../catalog/follow'
import {
  HOSTS_PREFIX,
  hostKey,
  quoted,
  SERVICES_PREFIX,
  serviceKey,
  serviceNameIn,
} from '../catalog/records'
import { fingerprint, partsOf, plainValue, type Reading, type Source } from './data'
import { unmarkInteger } from './integers'
import { Query, type QueryPorts } from './query'

/** The most prefixes that a template may mirror. Each is a watch, and a node accepts only 4,096. */
export const PREFIXES_MAX = 16
/** The most SQL queries of one template. Each query is a subscription at a node. */
const QUERIES_MAX = 32

export type SourceMirror = Pick<Mirror, 'changes' | 'getEntry' | 'keys' | 'staleMs' | 'close'>

export interface SourcesOptions {
  readonly mirror: (prefix: string) => SourceMirror
  /** Prefixes to mirror. For any other key, the prefix ends at the key's first `/` or `:`. */
  readonly follow: readonly string[]
  readonly ports: QueryPorts
  /** Called for each change of a key or query that has been read since `Sources.begin`. */
  readonly onChange: (key: string) => void
  /** Called when a mirror has become complete, or has failed. */
  readonly onSettled: () => void
}

/** Thrown by `read` while the source's mirror does not have all keys. */
export class Incomplete extends Error {
  constructor(
    what: string,
    /** Why the mirror has failed. Undefined if the mirror is still loading. */
    readonly failure?: Error,
  ) {
    const why =
      failure === undefined ? 'have not arrived yet' : `cannot be read: ${failure.message}`
    super(`${what} ${why}`)
  }
}

interface Followed {
  readonly mirror: SourceMirror
  readonly changes: ReturnType<SourceMirror['changes']>
  readonly catalog: Catalog
  isReady: boolean
  isUsed: boolean
  failure?: Error
}

/** Reads a template's data from mirrors and queries, which it opens on demand. Reports changes. */
export class Sources {
  private readonly followed = new Map<string, Followed>()
  private readonly queries = new Map<string, Query>()
  private readonly keysRead = new Set<string>()
  private readonly prefixesRead = new Set<string>()
  private readonly servicesRead = new Set<string>()

  constructor(private readonly options: SourcesOptions) {}

  /** The staleness of the stalest mirror or query that was read. */
  get staleMs(): number {
    const used = [...this.followed.values()].filter((each) => each.isUsed && each.isReady)
    const queries = [...this.queries.values()].filter(({ isUsed }) => isUsed)
    return Math.max(0, ...[...used.map(({ mirror }) => mirror), ...queries].map((s) => s.staleMs))
  }

  /** Starts a new rendering: forgets which keys, prefixes and services were read. */
  begin(): void {
    this.keysRead.clear()
    this.prefixesRead.clear()
    this.servicesRead.clear()
    for (const each of [...this.followed.values(), ...this.queries.values()]) each.isUsed = false
  }

  /** Closes the mirrors that were not read since `begin`. */
  closeUnused(): void {
    this.closeWhere(({ isUsed }) => !isUsed)
  }

  /** Lets the next `read` try failed mirrors again. */
  forgetFailures(): void {
    this.closeWhere(({ failure }) => failure !== undefined)
  }

  close(): void {
    this.closeWhere(() => true)
  }

  /** @throws Incomplete; Error for a value that no template can use. */
  read(source: Source): Reading {
    const [kind, name] = partsOf(source)
    if (kind === 'key') return this.readKey(name)
    if (kind === 'prefix') return this.readPrefix(name)
    if (kind === 'sql') return this.readQuery(name)
    if (kind === 'host') {
      this.keysRead.add(hostKey(name))
      const value = this.ready(HOSTS_PREFIX).catalog.host(name)
      return { value, versions: value ? [[hostKey(name), fingerprint(JSON.stringify(value))]] : [] }
    }
    if (kind === 'names') this.prefixesRead.add(SERVICES_PREFIX)
    else this.servicesRead.add(name.toLowerCase())
    const { catalog } = this.ready(SERVICES_PREFIX)
    if (kind === 'names') return { value: catalog.names(), versions: [] }
    const value = catalog.healthy(name)
    // A change of status must not change the version, so the key's stamp cannot be the version.
    const versionOf = (each: object) => fingerprint(JSON.stringify({ ...each, status: 0 }))
    return { value, versions: value.map((each) => [serviceKey(each), versionOf(each)]) }
  }

  private readKey(key: string): Reading {
    this.keysRead.add(key)
    const entry = this.ready(key).mirror.getEntry(key)
    if (entry === undefined) return { versions: [] }
    return { value: valueIn(entry), versions: [[key, entry.stamp]] }
  }

  private readPrefix(prefix: string): Reading {
    this.prefixesRead.add(prefix)
    const { mirror } = this.ready(prefix)
    const keys = [...mirror.keys()].filter((key) => key.startsWith(prefix)).sort()
    const entries = keys.flatMap((key) => mirror.getEntry(key) ?? [])
    return {
      value: entries.map((entry) => {
        return { key: entry.key, name: entry.key.slice(prefix.length), value: valueIn(entry) }
      }),
      versions: entries.map(({ key, stamp }) => [key, stamp]),
    }
  }

  /** @param statement A JSON array of the SQL text and its parameters. */
  private readQuery(statement: string): Reading {
    const { queries, options } = this
    const parts = JSON.parse(statement) as unknown[]
    const [text, ...params] = parts.map(unmarkInteger) as [string, ...(string | bigint)[]]
    if (!queries.has(statement)) {
      if (queries.size >= QUERIES_MAX)
        this.closeWhere((each) => each instanceof Query && !each.isUsed)
      if (queries.size >= QUERIES_MAX) {
        throw new Error(`a template can run at most ${QUERIES_MAX} queries; use a JOIN, not a loop`)
      }
      const onChange = (isFirst: boolean) => (isFirst ? options.onSettled() : options.onChange(''))
      queries.set(statement, new Query(text, params, options.ports, onChange))
    }
    const query = queries.get(statement)!
    query.isUsed = true
    if (query.reading !== undefined && query.failure === undefined) return query.reading
    throw new Incomplete(`the rows of ${quoted(text)}`, query.failure)
  }

  /** Opens or finds the mirror for a key or prefix. @throws Incomplete until it has loaded. */
  private ready(name: string): Followed {
    if (name === '') throw new Error('a key or prefix cannot be empty')
    const chosen = this.options.follow.find((each) => name.startsWith(each))
    const prefix = chosen ?? /^[^/:]*[/:]?/.exec(name)![0]
    const followed = this.followed.get(prefix) ?? this.open(prefix)
    followed.isUsed = true
    if (!followed.isReady) throw new Incomplete(`the keys of ${quoted(prefix)}`, followed.failure)
    return followed
  }

  private open(prefix: string): Followed {
    if (this.followed.size >= PREFIXES_MAX) this.closeUnused()
    if (this.followed.size >= PREFIXES_MAX) {
      throw new Error(
        `a template can read at most ${PREFIXES_MAX} prefixes; ` +
          'give the keys a common one, such as config/, or name one with --follow',
      )
    }
    const mirror = this.options.mirror(prefix)
    const followed: Followed = {
      mirror,
      changes: mirror.changes(),
      catalog: new Catalog(),
      isReady: false,
      isUsed: true,
    }
    this.followed.set(prefix, followed)
    const settle = (failure?: Error) => {
      Object.assign(followed, { isReady: failure === undefined, failure })
      if (this.followed.get(prefix) === followed) this.options.onSettled()
    }
    const changes = () => this.reported(followed)
    const options = { logger: this.options.ports.logger, onReady: () => settle() }
    followCatalog({ changes }, followed.catalog, options).catch(settle)
    return followed
  }

  private async *reported(followed: Followed): ReturnType<SourceMirror['changes']> {
    for await (const event of followed.changes) {
      yield event
      if (event.type === 'ready' || !followed.isReady) continue
      if (this.wasRead(event.key)) this.options.onChange(event.key)
    }
  }

  private wasRead(key: string): boolean {
    if (this.keysRead.has(key)) return true
    if (this.servicesRead.has(serviceNameIn(key)!)) return true
    for (const prefix of this.prefixesRead) if (key.startsWith(prefix)) return true
    return false
  }

  private closeWhere(shouldClose: (each: Followed | Query) => boolean): void {
    for (const [statement, query] of this.queries) {
      if (shouldClose(query) && this.queries.delete(statement)) query.close()
    }
    for (const [prefix, followed] of this.followed) {
      if (!shouldClose(followed)) continue
      this.followed.delete(prefix)
      // End the iterator too: a mirror that is shared with the agent stays open.
      void followed.changes.return?.()
      void followed.mirror.close()
    }
  }
}

function valueIn({ key, value, error }: NonNullable<ReturnType<SourceMirror['getEntry']>>) {
  if (error !== undefined) throw new Error(`${quoted(key)} cannot be read: ${error.message}`)
  return plainValue(value, quoted(key))
}
