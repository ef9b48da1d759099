import type { CassioClient } from '@cassiopeia/client'
import {
  CassioError,
  DEFAULT_KEYSPACE,
  FeatureLevel,
  featureLevelOf,
  type KeyspaceInfo,
  type KeyspaceSettings,
} from '@cassiopeia/protocol'
import { FenceWriter } from '../contents/fence-writer'
import type { Counts } from './changes'
import { creationOf, type Replicas, type Route } from './plan-keyspaces'
import type { Target } from './target'

/** The keyspace of the cluster into which one of the point is restored. */
export interface Destination extends Route {
  readonly client: CassioClient
  /** Undefined if the fences are left out. */
  readonly fences: FenceWriter | undefined
  /** The keyspace as the run has found it; undefined if the run creates it. */
  readonly found: Pick<KeyspaceInfo, 'id' | 'level' | 'ttlMs' | 'quotaBytes'> | undefined
  /** Undefined until it exists. */
  id: number | undefined
}

export interface KeyspaceTerms {
  readonly replicas: Replicas | undefined
  readonly skipsFences: boolean
  /** Whether keyspaces that exist keep their settings, as in a restore of some keys. */
  readonly keepsSettings: boolean
  /** Whether an earlier run may have created keyspaces, which then lack their quotas. */
  readonly isContinued: boolean
}

const DEFAULT_INFO = Object.freeze({ id: 0, level: null, ttlMs: null, quotaBytes: null })

/**
 * Prepares the cluster's keyspaces for a restore. They are matched by name.
 *
 * 1. `create` adds those that are missing, without their quotas.
 * 2. `liftQuotas` does the same for the others, since a quota would refuse restored keys.
 * 3. After the keys, `finish` sets level, time to live and quota as the point has them.
 *
 * The replicas and hash tags of a keyspace that exists never change. No step needs state from an
 * earlier run, so the run may be killed between any two.
 */
export class RestoredKeyspaces {
  /** By the ids in the point. */
  readonly all: ReadonlyMap<number, Destination>

  /** @param serving The cluster's keyspaces. @throws as `creationOf`. */
  constructor(
    private readonly target: Target,
    routes: readonly Route[],
    serving: readonly KeyspaceInfo[],
    private readonly terms: KeyspaceTerms,
  ) {
    const destinations = routes.map((route): Destination => {
      const { name } = route
      const client = target.clientIn(name)
      const fences = terms.skipsFences ? undefined : new FenceWriter(client, target.pause)
      const found =
        name === DEFAULT_KEYSPACE ? DEFAULT_INFO : serving.find((each) => each.name === name)
      return { ...route, client, fences, found, id: found?.id }
    })
    this.all = new Map(destinations.map((each) => [each.saved?.id ?? 0, each]))
    for (const each of this.missing) this.creationOf(each)
  }

  /** The keyspaces that the cluster lacked when the run began. */
  get missing(): Destination[] {
    return [...this.all.values()].filter(({ found }) => found === undefined)
  }

  get counts(): Counts {
    const others = [...this.all.values()].filter(({ id }) => id !== 0)
    const added = this.missing.length
    const changed = others.filter((each) => each.found && this.differs(each)).length
    return { added, changed, deleted: 0, unchanged: others.length - added - changed }
  }

  /** Whether any step changes the cluster map, which needs the grant `members`. */
  get changesMap(): boolean {
    const { added, changed } = this.counts
    return added + changed + this.withQuota.length > 0
  }

  async create(): Promise<void> {
    const { target } = this
    const { signal } = target.request
    for (const each of this.missing) {
      const options = { ...this.creationOf(each), signal }
      each.id = await target.retried(async () => {
        // An attempt whose answer was lost may have created it.
        const known = (await servingKeyspaces(target)).find(({ name }) => name === each.name)
        return (known ?? (await target.client.keyspaces.create(each.name, options)).keyspace!).id
      })
    }
  }

  async liftQuotas(): Promise<void> {
    for (const { name } of this.withQuota) await this.change(name, { quotaBytes: null })
  }

  /** @throws CassioError CASSIO_NO_KEYSPACE if a keyspace was replaced, and has lost keys. */
  async finish(): Promise<void> {
    const others = [...this.all.values()].filter(({ id }) => id !== 0)
    if (others.length === 0) return
    const serving = await this.target.retried(() => servingKeyspaces(this.target))
    for (const each of others) {
      const now = serving.find(({ id }) => id === each.id)
      if (now?.name !== each.name) {
        const message = `the keyspace ${each.name} was dropped during the restore`
        const advice = 'Begin again after: cassio restore --cancel'
        throw new CassioError('CASSIO_NO_KEYSPACE', message, { advice })
      }
      if (this.differs(each, now)) await this.change(each.name, this.settingsOf(each)!)
    }
  }

  private get withQuota(): Destination[] {
    const hasQuota = (each: Destination) => each.found?.quotaBytes && this.settingsOf(each)
    return this.terms.keepsSettings ? [] : [...this.all.values()].filter(hasQuota)
  }

  /** The settings that a keyspace is to have afterwards; undefined if it keeps its own. */
  private settingsOf({ saved, found }: Destination) {
    if (found?.id === 0) return undefined
    const { level = null, ttlMs = null, quotaBytes = null } = saved ?? {}
    if (found === undefined) return { level, ttlMs, quotaBytes }
    if (!this.terms.keepsSettings) return saved && { level, ttlMs, quotaBytes }
    const lacksQuota = this.terms.isContinued && found.quotaBytes === null
    return lacksQuota ? { level: found.level, ttlMs: found.ttlMs, quotaBytes } : undefined
  }

  private differs(destination: Destination, now = destination.found!): boolean {
    const wanted = this.settingsOf(destination) ?? now
    return (['level', 'ttlMs', 'quotaBytes'] as const).some((name) => wanted[name] !== now[name])
  }

  private creationOf(route: Route) {
    return creationOf(route, this.target.client.clusterMap(), this.terms.replicas)
  }

  private async change(name: string, settings: KeyspaceSettings): Promise<void> {
    const { client, request } = this.target
    const options = { ...settings, signal: request.signal }
    await this.target.retried(() => client.keyspaces.change(name, options))
  }
}

/** The cluster's keyspaces that are not dropped, without the default one. Makes one attempt. */
export async function servingKeyspaces({ client, request }: Target): Promise<KeyspaceInfo[]> {
  if (featureLevelOf(client.clusterMap()) < FeatureLevel.keyspaces) return []
  const all = await client.keyspaces.list({ signal: request.signal })
  return all.filter(({ id, isDropped }) => id !== 0 && !isDropped)
}
