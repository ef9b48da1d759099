import {
  HOSTS_PREFIX,
  type Host,
  isHealthy,
  parseHost,
  parseService,
  SERVICES_PREFIX,
  type Service,
  serviceNameIn,
} from './records'

export type CatalogChange =
  | { readonly type: 'service'; readonly before?: Service; readonly after?: Service }
  | { readonly type: 'host'; readonly before?: Host; readonly after?: Host }

interface Group {
  readonly byKey: Map<string, Service>
  /** Sorted on demand, and cached until the next change. */
  sorted?: readonly Service[] | undefined
}

/**
 * The valid records among the keys of `services/` and `hosts/`, grouped by name. Names of services
 * are compared without letter case, as in DNS; keys and records keep their spelling. Pure.
 */
export class Catalog {
  /** The keys whose records are not valid, each with the reason. */
  readonly invalid = new Map<string, string>()
  private readonly groups = new Map<string, Group>()
  private readonly hostsByName = new Map<string, Host>()

  static of(entries: Iterable<readonly [string, unknown]>): Catalog {
    const catalog = new Catalog()
    for (const [key, value] of entries) catalog.apply(key, value ?? null)
    return catalog
  }

  /**
   * Applies a key's new value; undefined means that the key was deleted. An invalid record removes
   * the key's previous record from the catalog.
   * @returns the change, or undefined if the valid records are the same as before.
   */
  apply(key: string, value: unknown): CatalogChange | undefined {
    if (key.startsWith(SERVICES_PREFIX)) return this.applyService(key, value)
    return key.startsWith(HOSTS_PREFIX) ? this.applyHost(key, value) : undefined
  }

  /** The sorted names of all services, healthy or not, each spelled as in its first instance. */
  names(): string[] {
    return [...this.groups.keys()].map((name) => this.all(name)[0]!.name).sort()
  }

  has(name: string): boolean {
    return this.groups.has(name.toLowerCase())
  }

  /** All instances of a service, sorted by key, so that all hosts have the same order. */
  all(name: string): readonly Service[] {
    const group = this.groups.get(name.toLowerCase())
    if (group === undefined) return []
    group.sorted ??= [...group.byKey.keys()].sort().map((key) => group.byKey.get(key)!)
    return group.sorted
  }

  /** The instances that should get requests, in the order of `all`. */
  healthy(name: string): readonly Service[] {
    return this.all(name).filter(isHealthy)
  }

  host(name: string): Host | undefined {
    return this.hostsByName.get(name)
  }

  /** The hosts that run an agent, sorted by name. */
  hosts(): Host[] {
    return [...this.hostsByName.keys()].sort().map((name) => this.hostsByName.get(name)!)
  }

  private applyService(key: string, value: unknown): CatalogChange | undefined {
    const name = serviceNameIn(key)!
    const group: Group = this.groups.get(name) ?? { byKey: new Map() }
    const before = group.byKey.get(key)
    const after = this.valid(key, value === undefined ? undefined : parseService(key, value))
    if (JSON.stringify(before) === JSON.stringify(after)) return undefined
    if (after === undefined) group.byKey.delete(key)
    else group.byKey.set(key, after)
    group.sorted = undefined
    if (group.byKey.size === 0) this.groups.delete(name)
    else this.groups.set(name, group)
    return { type: 'service', ...(before && { before }), ...(after && { after }) }
  }

  private applyHost(key: string, value: unknown): CatalogChange | undefined {
    const name = key.slice(HOSTS_PREFIX.length)
    const before = this.hostsByName.get(name)
    const after = this.valid(key, value === undefined ? undefined : parseHost(key, value))
    if (JSON.stringify(before) === JSON.stringify(after)) return undefined
    if (after === undefined) this.hostsByName.delete(name)
    else this.hostsByName.set(name, after)
    return { type: 'host', ...(before && { before }), ...(after && { after }) }
  }

  private valid<T extends object>(key: string, parsed: T | string | undefined): T | undefined {
    if (typeof parsed !== 'string') {
      this.invalid.delete(key)
      return parsed
    }
    this.invalid.set(key, parsed)
    return undefined
  }
}
