import { KeyedRandom } from '@cassiopeia/env'
import type { CassioError, ClusterMap, KeyspaceEdit, MembersRequest } from '@cassiopeia/protocol'
import { clientName, type Direction, type MemberKind, nodeName, type SiteChange } from '../faults'
import { both, Operator } from '../members/operator'
import { drawLayout } from './draw-datacenters'
import {
  factorIn,
  type Layout,
  layoutOfScheme,
  majorityOf,
  type PlannedSites,
  RUN_KEYSPACE,
} from './layout'
import { newClient } from './new-client'

const RETRY_MS = 300
const FACTOR_MAX = 3
/** Without faults, a write has reached every datacenter after this time. */
const ARRIVAL_MS = 1_500
/** A key that is written in a datacenter after it was cut off for good. */
const DOOMED_KEY = 'doomed'
const CALL_MS = 5_000

/** An operator who also adds, changes, removes and loses whole datacenters. */
export class SiteOperator extends Operator {
  private isDoomedWritten = false

  /** Starts the spare datacenter, and creates the clients' keyspace. */
  async prepare(): Promise<void> {
    const { spare, keyspace } = this.sites
    const nodes = await Promise.all(
      Array.from({ length: spare?.nodes ?? 0 }, () => this.newcomer(spare!.name)),
    )
    // Like the founders, these nodes get clients only when they report that they are ready.
    const { cluster } = this.parts
    const isReady = (node: number) =>
      cluster.isRunning(node) && cluster.node(node).unreadiness('ONE') === undefined
    await this.until(() => nodes.every(isReady))
    if (keyspace === undefined) return
    const factors = this.withZeros(keyspace.factors)
    await this.edit({ action: 'create', name: RUN_KEYSPACE, factors, home: keyspace.home })
  }

  /** Whether a datacenter has members. */
  hasNodesIn(name: string | undefined): boolean {
    return this.map.members.some(({ datacenter }) => datacenter === name)
  }

  override async checkCells(): Promise<void> {
    await super.checkCells()
    if (!this.isDoomedWritten) return
    const found = await this.withClient(undefined, (client) =>
      client.get(DOOMED_KEY, { consistency: 'ALL' }),
    )
    if (found === undefined) return
    this.incident('lost-data-returns', 'a write that only the lost datacenter had has come back')
  }

  protected override perform(
    change: MemberKind | SiteChange,
    draws: readonly number[],
    forMs: number,
  ): Promise<unknown> {
    const random = new KeyedRandom(this.parts.plan.seed, 'operator', draws.join())
    switch (change) {
      case 'home':
        return this.moveHome(random, forMs)
      case 'siteFactor':
        return this.changeSiteFactor(random)
      case 'keyspaceLayout':
        return this.changeLayout(drawLayout(random, this.nodeCounts(), 0.3), true)
      case 'addSite':
        return this.addSite(this.sites.spare!.name, random)
      case 'drainSite':
        return this.drainSite(random)
      case 'loseSite':
      case 'loseSpareSite':
        return this.loseSite(random, forMs, change === 'loseSite')
      case 'lateMap':
        return this.delayMap(random, forMs)
      default:
        return super.perform(change, draws, forMs)
    }
  }

  /** A lost node must not take a datacenter's only copy of a local write with it. */
  protected override mayLose(): boolean {
    const { scheme, keyspaces = [], rows } = this.map
    const schemes = [scheme, ...[...keyspaces, ...rows.values()].map((each) => each.scheme)]
    const next = [...rows.values()].map(({ move }) => move?.scheme)
    const parts = [...schemes, ...next].flatMap((each) => each ?? [])
    return super.mayLose() && parts.every(({ factor }) => factor > 1)
  }

  /** Half of the time it moves back, often before it has arrived. */
  private async moveHome(random: KeyedRandom, forMs: number): Promise<void> {
    const { factors, home } = this.layout
    const draw = () => drawLayout(random, factors).home
    const next = [draw(), draw(), draw()].find((each) => each.join() !== home.join())
    if (next === undefined) return
    await this.changeLayout({ home: next })
    if (random.chance(0.5)) return
    await this.sleep(forMs)
    await this.changeLayout({ home })
  }

  /** A factor of 0 makes the home serve the datacenter's clients. */
  private async changeSiteFactor(random: KeyedRandom): Promise<void> {
    const [name, nodes] = pick(random, Object.entries(this.nodeCounts()))
    const least = this.layout.home.includes(name) ? 1 : 0
    const factor = least + random.below(Math.min(FACTOR_MAX, nodes) + 1 - least)
    await this.changeLayout({ factors: { [name]: factor } })
  }

  private async addSite(name: string, random: KeyedRandom): Promise<void> {
    const inside = () => this.map.members.filter(({ datacenter }) => datacenter === name)
    const most = Math.min(FACTOR_MAX, inside().length)
    const factors = { [name]: random.chance(0.7) ? most : 1 + random.below(most) }
    const hasShare = () => inside().every(({ phase }) => phase !== 'joined')
    const request = { add: [name], factors, ...keptHome(this.defaultLayout, factors) }
    const isAdded = await this.wish(request, hasShare, true)
    if (isAdded && this.sites.keyspace !== undefined) await this.changeLayout({ factors })
  }

  private async drainSite(random: KeyedRandom): Promise<void> {
    const homes = [...this.layout.home, ...this.defaultLayout.home]
    const names = Object.keys(this.nodeCounts()).filter((name) => !homes.includes(name))
    if (names.length === 0) return
    const name = pick(random, names)
    const factors = { [name]: 0 }
    if (this.sites.keyspace !== undefined) await this.changeLayout({ factors })
    const inside = () => this.map.members.filter(({ datacenter }) => datacenter === name)
    const added = inside().filter(({ id }) => !this.leaving.has(id))
    for (const { id } of added) this.leaving.add(id)
    const isDraining = () => inside().every(({ phase }) => phase === 'draining')
    const isAccepted = await this.wish({ drain: [name], factors }, isDraining)
    // After the faults have ended, a request without an answer is not repeated, and may have won.
    if (!isAccepted && !this.healed && !inside().some(({ phase }) => phase === 'draining')) {
      for (const { id } of added) this.leaving.delete(id)
      return
    }
    // The drain also removes the nodes that have joined while the request was under way.
    for (const node of this.parts.cluster.nodesIn(name)) {
      const id = this.ids[node]
      if (id !== undefined) this.leaving.add(id)
    }
  }

  /**
   * A datacenter is cut off, goes on for a while, and loses its power. The others give it up. Its
   * nodes often return with their disks, and are added again.
   */
  private async loseSite(random: KeyedRandom, forMs: number, mayLoseData: boolean): Promise<void> {
    const { layout, defaultLayout } = this
    const isSpare = (name: string) =>
      !layout.home.includes(name) ||
      layout.factors[name]! < majorityOf(factorIn(layout, layout.home))
    const names = Object.keys(layout.factors).filter((name) => mayLoseData || isSpare(name))
    if (names.length === 0) return
    const name = pick(random, mayLoseData && random.chance(0.5) ? layout.home : names)
    const nodes = await this.destroy(name, random.chance(0.3) ? 0 : forMs / 4)
    const left = defaultLayout.home.filter((each) => each !== name)
    const others = Object.keys(defaultLayout.factors).filter((each) => each !== name)
    const home = left.length > 0 ? left : [pick(random, others)]
    const request = { lost: [name], home, acceptLoss: true }
    await this.wish(request, () => !this.hasNodesIn(name), true)
    const { history } = this.parts
    if (layout.home.join() === name && this.layout.home.length === 1) {
      history.loss = { ...history.loss!, heir: this.layout.home[0] }
    }
    if (random.chance(0.4)) return
    await this.sleep(random.between(0, forMs))
    await Promise.all(nodes.map((node) => this.bringBack(node, name)))
    await this.addSite(name, random)
  }

  /** @returns the nodes of the datacenter. */
  private async destroy(name: string, aloneMs: number): Promise<number[]> {
    const { plan, cluster, lives, links, history } = this.parts
    const nodes = cluster.nodesIn(name)
    const pairs = this.linksOf(name).flatMap(([inside, outside]) => both(inside, outside))
    const isUndisturbed = plan.kinds.length === 1 && !plan.buggify
    const arrivedMs = isUndisturbed ? this.nowMs - ARRIVAL_MS : 0
    this.note(`${name} is cut off`)
    links.cut(pairs)
    const options = {
      consistency: 'LOCAL_ONE',
      timeoutMs: Math.max(1, Math.round(aloneMs)),
    } as const
    const dooming = this.withClient(name, async (client) => {
      await client.set(DOOMED_KEY, 'lost', options)
      this.isDoomedWritten = !this.healed
    }).catch(() => {})
    await this.sleep(aloneMs)
    this.note(`${name} is lost`)
    history.loss = { datacenter: name, atMs: this.nowMs, arrivedMs }
    for (const node of nodes) {
      this.leaving.add(this.ids[node]!)
      lives.bury(node)
    }
    // The bytes that wait behind the cut are lost too.
    for (const [from, to] of pairs) cluster.simulation.resetConnections(from, to)
    links.mend(pairs)
    await dooming
    return nodes
  }

  /**
   * Starts a former member on its old disk, until it has erased it and joined again. Clients stay
   * away meanwhile: until it has reached a member, it cannot know that it was given up.
   */
  private async bringBack(node: number, name: string): Promise<void> {
    const { cluster, lives, links } = this.parts
    const others = this.map.members.filter(({ datacenter }) => datacenter !== name)
    const seeds = others.map(({ address }) => address)
    this.machines.joinAgain(node, seeds, true)
    const names = cluster.simulation.processes.map((process) => process.name)
    const clients = names.filter((each) => !each.startsWith('node-'))
    this.note(`${nodeName(node)} returns`)
    const pairs = clients.flatMap((client) => both(client, nodeName(node)))
    links.bar(pairs)
    while (this.memberAt(node) === undefined) {
      lives.revive(node)
      await this.sleep(RETRY_MS)
    }
    links.unbar(pairs)
  }

  /** The next change of the map reaches one datacenter late, and its clients go on meanwhile. */
  private async delayMap(random: KeyedRandom, forMs: number): Promise<void> {
    const { cluster, links } = this.parts
    const { epoch } = this.map
    await this.until(() => this.healed || this.map.epoch > epoch, 2)
    const isBehind = (node: number) =>
      cluster.isRunning(node) && cluster.node(node).epoch < this.map.epoch
    const names = Object.keys(this.nodeCounts()).filter((name) =>
      cluster.nodesIn(name).every(isBehind),
    )
    if (this.healed || names.length === 0) return
    const name = pick(random, names)
    const pairs = this.linksOf(name).map(([inside, outside]): Direction => [outside, inside])
    this.note(`${name} does not get epoch ${this.map.epoch} for ${forMs} ms`)
    links.cut(pairs)
    this.after(forMs, () => links.mend(pairs))
  }

  /**
   * Changes the replicas of the clients' keyspace.
   * @param isWhole Whether the datacenters that `factors` lacks are to have no replicas.
   */
  private async changeLayout(given: Partial<Layout>, isWhole = false): Promise<void> {
    await this.until(() => this.healed || this.isLossNoticed())
    const isImplied =
      Object.keys(this.defaultLayout.factors).length === this.defaultLayout.home.length
    const change = { ...(isImplied && keptHome(this.layout, given.factors)), ...given }
    if (this.sites.keyspace !== undefined) {
      const factors = isWhole ? this.withZeros(change.factors!) : change.factors
      const edit = { action: 'change', name: RUN_KEYSPACE, factors, home: change.home } as const
      await this.edit(edit).catch((error: Error) => this.note(error.message))
      return
    }
    const isDone = () => {
      const { factors, home } = this.layout
      const hasFactor = ([name, factor]: [string, number]) => (factors[name] ?? 0) === factor
      const isHome = [...(change.home ?? home)].sort().join() === home.join()
      return isHome && Object.entries(change.factors ?? {}).every(hasFactor)
    }
    await this.wish(change satisfies MembersRequest, isDone)
  }

  /** Repeats a change of a keyspace until it is made. @throws CassioError CASSIO_REFUSED */
  private async edit(edit: KeyspaceEdit): Promise<void> {
    for (;;) {
      try {
        const { epoch } = (await this.call('keyspaces', edit)) as { epoch: number }
        this.note(`done: ${JSON.stringify(edit)}`)
        return await this.until(() => this.map.epoch >= epoch)
      } catch (error) {
        if ((error as CassioError).code === 'CASSIO_REFUSED' || this.healed) throw error
        await this.sleep(RETRY_MS)
      }
    }
  }

  private async withClient<T>(
    datacenter: string | undefined,
    use: (client: ReturnType<typeof newClient>) => Promise<T>,
  ): Promise<T> {
    const { cluster } = this.parts
    const inside = datacenter === undefined ? this.parts.lives.alive : cluster.nodesIn(datacenter)
    const contactPoints = inside.map((node) => this.addressOf(node))
    const ports = cluster.clientPorts(`operator-${datacenter ?? 'anywhere'}`, datacenter)
    const options = { contactPoints, ports, timeoutMs: CALL_MS, connectTimeoutMs: CALL_MS }
    const client = newClient(options, this.sites, datacenter)
    return use(client).finally(() => client.disconnect())
  }

  /** The links from the nodes and clients of a datacenter to all others. */
  private linksOf(name: string): Direction[] {
    const { cluster } = this.parts
    const inside = [
      ...cluster.nodesIn(name).map(nodeName),
      ...this.sites.clients.flatMap((site, client) => (site === name ? [clientName(client)] : [])),
      `operator-${name}`,
    ]
    const all = cluster.simulation.processes.map((process) => process.name)
    const outside = all.filter((each) => !inside.includes(each))
    return inside.flatMap((from) => outside.map((to): Direction => [from, to]))
  }

  /** The number of members with a share of the data, by datacenter. */
  private nodeCounts(): Record<string, number> {
    const counts: Record<string, number> = {}
    for (const { datacenter, phase } of this.map.members) {
      if (phase === undefined) counts[datacenter] = (counts[datacenter] ?? 0) + 1
    }
    return counts
  }

  /** Names every datacenter, since a change keeps the factors that it does not name. */
  private withZeros(factors: Layout['factors']): Layout['factors'] {
    const zeros = Object.keys(this.nodeCounts()).map((name) => [name, 0])
    return { ...Object.fromEntries(zeros), ...factors }
  }

  /** The present target of the clients' keyspace. */
  private get layout(): Layout {
    const scheme = this.map.keyspaces?.find(({ name }) => name === RUN_KEYSPACE)?.scheme
    return scheme === undefined ? this.defaultLayout : layoutOfScheme(scheme)
  }

  private get defaultLayout(): Layout {
    const { scheme } = this.map
    return scheme === undefined ? this.sites.layout : layoutOfScheme(scheme)
  }

  private get sites(): PlannedSites {
    return this.parts.plan.sites!
  }

  private get map(): ClusterMap {
    return this.watch.latest!
  }
}

/**
 * Keeps a lone datacenter the only home when `factors` adds another. One that is added to several
 * homes is left to the default, and becomes a home too.
 */
function keptHome({ factors: present, home }: Layout, factors: Layout['factors'] = {}) {
  const isAdded = Object.entries(factors).some(([name, factor]) => factor > 0 && !present[name])
  return isAdded && Object.keys(present).length === 1 ? { home } : {}
}

function pick<T>(random: KeyedRandom, items: readonly T[]): T {
  return items[random.below(items.length)]!
}
