import { isUtf8 } from 'node:buffer'
import type { Mirror } from '@cassiopeia/client'
import type { Logger } from '@cassiopeia/env'
import { Catalog } from '../catalog/catalog'
import { followCatalog } from '../catalog/follow'
import { HOSTS_PREFIX, hostKey, quoted, SERVICES_PREFIX, serviceKey } from '../catalog/records'
import { fingerprint, partsOf, type Reading, type Source } from './data'

/** A node accepts 4,096 different watches, so each template may cause only a few. */
export const PREFIXES_MAX = 16

export type SourceMirror = Pick<Mirror, 'changes' | 'getEntry' | 'keys' | 'staleMs' | 'close'>

export interface SourcesOptions {
  readonly mirror: (prefix: string) => SourceMirror
  /** Prefixes to follow in place of the common ones. */
  readonly follow: readonly string[]
  readonly logger: Logger
  /** Called when something has changed that was read since `begin`. */
  readonly onChange: (key: string) => void
  /** Called when a mirror has become complete, or has failed. */
  readonly onSettled: () => void
}

/** Thrown by `read` while the source's mirror does not have all keys. */
export class Incomplete extends Error {
  constructor(
    prefix: string,
    /** Why the mirror has failed. Without it, the mirror is still loading. */
    readonly failure?: Error,
  ) {
    const why =
      failure === undefined ? 'have not arrived yet' : `cannot be read: ${failure.message}`
    super(`the keys of ${quoted(prefix)} ${why}`)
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

/** Reads sources from mirrors, which it opens on demand, and reports changes of what was read. */
export class Sources {
  private readonly followed = new Map<string, Followed>()
  private readonly keysRead = new Set<string>()
  private readonly prefixesRead = new Set<string>()

  constructor(private readonly options: SourcesOptions) {}

  /** The age of the oldest mirror that was read. */
  get staleMs(): number {
    const used = [...this.followed.values()].filter((each) => each.isUsed && each.isReady)
    return Math.max(0, ...used.map(({ mirror }) => mirror.staleMs))
  }

  /** Forgets what was read. */
  begin(): void {
    this.keysRead.clear()
    this.prefixesRead.clear()
    for (const each of this.followed.values()) each.isUsed = false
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
    if (kind === 'host') {
      this.keysRead.add(hostKey(name))
      const value = this.ready(HOSTS_PREFIX).catalog.host(name)
      return { value, versions: value ? [[hostKey(name), fingerprint(JSON.stringify(value))]] : [] }
    }
    this.prefixesRead.add(kind === 'names' ? SERVICES_PREFIX : `${SERVICES_PREFIX}${name}/`)
    const { catalog } = this.ready(SERVICES_PREFIX)
    if (kind === 'names') return { value: catalog.names(), versions: [] }
    const value = catalog.healthy(name)
    // Stamps would not do: they also change with the status.
    const versionOf = (each: object) => fingerprint(JSON.stringify({ ...each, status: 0 }))
    return { value, versions: value.map((each) => [serviceKey(each), versionOf(each)]) }
  }

  private readKey(key: string): Reading {
    this.keysRead.add(key)
    const entry = this.ready(key).mirror.getEntry(key)
    if (entry === undefined) return { versions: [] }
    return { value: plainValue(entry), versions: [[key, entry.stamp]] }
  }

  private readPrefix(prefix: string): Reading {
    this.prefixesRead.add(prefix)
    const { mirror } = this.ready(prefix)
    const keys = [...mirror.keys()].filter((key) => key.startsWith(prefix)).sort()
    const entries = keys.flatMap((key) => mirror.getEntry(key) ?? [])
    return {
      value: entries.map((entry) => {
        return { key: entry.key, name: entry.key.slice(prefix.length), value: plainValue(entry) }
      }),
      versions: entries.map(({ key, stamp }) => [key, stamp]),
    }
  }

  /** Finds the mirror of a key or prefix: that of its first part, which other hosts follow, too. */
  private ready(name: string): Followed {
    if (name === '') throw new Error('a key or prefix cannot be empty')
    const chosen = this.options.follow.find((each) => name.startsWith(each))
    const prefix = chosen ?? /^[^/:]*[/:]?/.exec(name)![0]
    const followed = this.followed.get(prefix) ?? this.open(prefix)
    followed.isUsed = true
    if (!followed.isReady) throw new Incomplete(prefix, followed.failure)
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
    const options = { logger: this.options.logger, onReady: () => settle() }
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
    for (const prefix of this.prefixesRead) if (key.startsWith(prefix)) return true
    return false
  }

  private closeWhere(isMeant: (followed: Followed) => boolean): void {
    for (const [prefix, followed] of this.followed) {
      if (!isMeant(followed)) continue
      this.followed.delete(prefix)
      // An agent's copy stays open.
      void followed.changes.return?.()
      void followed.mirror.close()
    }
  }
}

/** Turns a value into JSON data, which has no methods and is the same after it was saved. */
function plainValue({ key, value, error }: NonNullable<ReturnType<SourceMirror['getEntry']>>) {
  if (error !== undefined) throw new Error(`${quoted(key)} cannot be read: ${error.message}`)
  const json = JSON.stringify(value ?? null, function (this: Record<string, unknown>, name, each) {
    const original = this[name]
    if (original instanceof Uint8Array) {
      if (isUtf8(original)) return Buffer.from(original).toString()
      throw new Error(`${quoted(key)} has bytes that are not text`)
    }
    if (original instanceof Map) return Object.fromEntries(original)
    if (original instanceof Set) return [...original]
    return typeof each === 'bigint' ? String(each) : each
  })
  return JSON.parse(json) as unknown
}
