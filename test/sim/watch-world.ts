import type { CassioClient, WatchEvent, WatchOptions } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { byTier } from '../tiers'
import { clientOf, cutLink, DATACENTERS, type Sites } from './follower-sites'

const KEYS = 6
const WRITERS = 4
const WATCHERS = 2
const LIFE_MS = byTier(15_000, 40_000)
const SETTLE_MS = byTier(10_000, 20_000)
/** Within this time after a restart, feeds have covered the node's loss, and cursors say so. */
const COVERED_MS = 3_000
/** One silent node suffices for this gap: see rule 7 of `KeyVersions` (seed 350278855). */
const UNPROVEN = /whether an overwritten change took effect/
const KEYSPACE = 'run'
/** With datacenters, the keys with an even number have this hash tag. */
const TAGGED = 'k{even}'

/** A write of one value that no other write has; deletions are not told apart, and have none. */
interface Written {
  readonly key: string
  readonly value: string | undefined
  readonly beginMs: number
  /** When it was acknowledged; undefined: nobody knows whether it took place. */
  readonly endMs: number | undefined
  readonly stamp: string | undefined
}

type Filter = { readonly key: string } | { readonly prefix: string }

export interface WatchWorld {
  readonly writes: readonly Written[]
  /** The events of each watcher, and when they came. */
  readonly told: readonly (readonly (readonly [ms: number, event: WatchEvent])[])[]
  /** The keys of each watcher. */
  readonly filters: readonly Filter[]
  /** Whether each watcher may get gaps. It must not while one node at a time is away. */
  readonly mayHaveGaps: readonly boolean[]
  /** The times at which all may get one, because two nodes have restarted within seconds. */
  readonly gapSpans: readonly (readonly [fromMs: number, toMs: number])[]
}

/** A world in which the members change. Each key has a watcher of its own, too. */
export interface Moves {
  readonly replicationFactor: 1 | 3
  /** Whether nodes fail and links are slow during the changes, instead of between them. */
  readonly isHard: boolean
}

/**
 * Writers and watchers of a few keys, while nodes crash, are cut off and stand still.
 * @param sites With them the keys are in a keyspace with hash tags, and the link is cut too.
 */
export async function runWatchWorld(
  seed: number,
  moves?: Moves,
  sites?: Sites,
): Promise<WatchWorld> {
  const random = new KeyedRandom(seed, 'watch world')
  const moreNodes = random.below(3)
  const nodes = 3 + byTier(0, moreNodes) + (moves?.replicationFactor === 3 ? 1 : 0)
  const isHard = moves?.isHard ?? random.chance(0.3)
  const node = moves
    ? { replicationFactor: moves.replicationFactor, partitionBits: 10 }
    : byTier({ partitionBits: 10 }, {})
  const layout = sites
    ? {
        datacenters: DATACENTERS,
        latencyMs: sites.latencyMs,
        node: { partitionBits: 10, home: 'east' },
      }
    : { nodes, node }
  const cluster = await startCluster({ ...layout, simulated: true, seed: `watch ${seed}` })
  const keyAt = (i: number) => `${sites && i % 2 === 0 ? TAGGED : 'k'}${i}`
  const filters: Filter[] = [
    ...Array.from({ length: WATCHERS }, () => ({ prefix: 'k' })),
    ...Array.from({ length: moves ? KEYS : 0 }, (_, i) => ({ key: keyAt(i) })),
    ...(sites ? [{ prefix: TAGGED }, { prefix: TAGGED }, { key: 'k1' }, { key: 'k3' }] : []),
  ]
  const isResumed = (watcher: number) => (moves ?? sites) !== undefined && watcher % 2 === 1
  const { simulation } = cluster
  const writes: Written[] = []
  const told: [number, WatchEvent][][] = []
  const gapSpans: [number, number][] = []
  let restartedMs = Number.NEGATIVE_INFINITY
  let isOver = false

  const connect = async (name: string, index: number) => {
    const client = clientOf(cluster, name, sites, index, sites && { keyspace: KEYSPACE })
    await client.connect()
    return client
  }
  const write = async (client: CassioClient, key: string, value: string | undefined) => {
    const beginMs = simulation.nowMs
    try {
      const done = value === undefined ? client.del(key) : client.set(key, value)
      const { stamp } = await done
      writes.push({ key, value, beginMs, endMs: simulation.nowMs, stamp })
    } catch {
      writes.push({ key, value, beginMs, endMs: undefined, stamp: undefined })
    }
  }
  const pause = (client: string, ms: number) =>
    new Promise<void>((resolve) => cluster.clientPorts(client).timers.after(ms, resolve))

  try {
    await cluster.run(async () => {
      const admin = sites && (await connect('admin', 0))
      await admin?.keyspaces.create(KEYSPACE, { hashTags: true, timeoutMs: 30_000 })
      for (const [i, filter] of filters.entries()) {
        const client = await connect(`watcher-${i}`, i + seed)
        const events: [number, WatchEvent][] = []
        told.push(events)
        const resumes = isResumed(i) ? new KeyedRandom(seed, 'resumes', `${i}`) : undefined
        const options = { ...filter, consistency: sites?.level, timeoutMs: 120_000 }
        await follow(client, options, (event) => events.push([simulation.nowMs, event]), resumes)
      }
      const writers = Array.from({ length: WRITERS }, async (_, i) => {
        const draws = new KeyedRandom(seed, 'writer', String(i))
        const client = await connect(`writer-${i}`, i)
        for (let n = 0; !isOver; n += 1) {
          const value = draws.chance(0.1) ? undefined : `${i}:${n}`
          await write(client, keyAt(draws.below(KEYS)), value)
          await pause(`writer-${i}`, draws.below(sites ? 800 : 200))
        }
      })
      const untilMs = simulation.nowMs + LIFE_MS
      const rest = (ms: number) => pause('nemesis', ms)
      if (moves !== undefined) await changeMembers(cluster, moves, random, rest)
      if (sites?.movesHome) {
        await rest(3_000)
        await admin!.keyspaces.change(KEYSPACE, { home: ['west'], timeoutMs: 30_000 })
      }
      while (moves === undefined && simulation.nowMs < untilMs) {
        await rest(500 + random.below(3_000))
        const fromMs = simulation.nowMs
        if (sites && random.chance(0.5)) await cutLink(cluster, random, rest)
        else if (await harm(cluster, isHard ? 2 : 1, random, rest)) {
          const isClose = fromMs < restartedMs + COVERED_MS
          restartedMs = simulation.nowMs
          if (isClose) gapSpans.push([fromMs, restartedMs + COVERED_MS])
        }
      }
      isOver = true
      await Promise.all(writers)
      await pause('nemesis', SETTLE_MS)
    })
  } finally {
    await cluster.close()
  }
  // A new node may hold data before a watch of a prefix has reached it. A cursor from before a move
  // does not cover the key's only replica after it.
  const isExposed = (filter: Filter, i: number) =>
    moves !== undefined && ('prefix' in filter || (moves.replicationFactor === 1 && isResumed(i)))
  // After a change of the replication, one silent node gives a gap to a watch of many partitions
  // that continues from a cursor, as all do after a cut. The manual says so (seed 179444919).
  const spansMove = (filter: Filter) =>
    sites?.movesHome === true && 'prefix' in filter && filter.prefix !== TAGGED
  const mayHaveGaps = filters.map((each, i) => isHard || isExposed(each, i) || spansMove(each))
  return { writes, told, filters, mayHaveGaps, gapSpans }
}

function matches(filter: Filter, key: string): boolean {
  return 'key' in filter ? key === filter.key : key.startsWith(filter.prefix)
}

/**
 * Watches in the background. Resolves when the watch has begun.
 * @param resumes Decides when the watch is ended, and continued from its cursor through any node.
 */
async function follow(
  client: CassioClient,
  options: WatchOptions & Filter,
  onEvent: (event: WatchEvent) => void,
  resumes?: KeyedRandom,
): Promise<void> {
  let watch = client.watch(options)
  await watch.started
  /** The latest stamp of each key, now and when the watch was last continued. */
  const latest = new Map<string, string>()
  let repeated = new Map<string, string>()
  void (async () => {
    for (let next = await watch.next(); !next.done; next = await watch.next()) {
      const event = next.value
      if (event.type !== 'gap') {
        // A watch that continues may repeat the latest changes.
        if (sortableStamp(event.stamp) <= (repeated.get(event.key) ?? '')) continue
        latest.set(event.key, sortableStamp(event.stamp))
      }
      onEvent(event)
      if (!resumes?.chance('key' in options ? 0.2 : 0.02)) continue
      await watch.return()
      repeated = new Map(latest)
      watch = client.watch({ ...options, from: event.cursor })
    }
  })().catch(() => {})
}

/** Adds, drains and replaces nodes, each once, in any order. */
async function changeMembers(
  cluster: SimulatedCluster,
  { replicationFactor, isHard }: Moves,
  random: KeyedRandom,
  pause: (ms: number) => Promise<void>,
): Promise<void> {
  const anyNode = () => runningNodes(cluster)[random.below(runningNodes(cluster).length)]!
  const changes: (() => Promise<unknown>)[] = [() => cluster.add(), () => cluster.drain(anyNode())]
  // A key's only replica takes its last changes with it.
  if (replicationFactor > 1) changes.push(() => cluster.replace(anyNode()))
  while (changes.length > 0) {
    const [change] = changes.splice(random.below(changes.length), 1)
    await pause(1_000)
    if (isHard)
      await beside(
        () => change!().catch(() => untilMoved(cluster, pause)),
        () => cutOffFromOne(cluster, random, pause),
      )
    else await change!()
    if (replicationFactor === 1 || !random.chance(0.5)) continue
    await pause(3_000)
    await harm(cluster, 1, random, pause)
    await pause(3_000)
  }
}

/** A call about members may have been lost with the node that has left. The change goes on. */
async function untilMoved(
  cluster: SimulatedCluster,
  pause: (ms: number) => Promise<void>,
): Promise<void> {
  while ((await cluster.members.ask('progress').catch(() => undefined))?.move !== null)
    await pause(500)
}

/** Repeats a fault until the work is done. */
async function beside(work: () => Promise<unknown>, fault: () => Promise<void>): Promise<void> {
  let isDone = false
  const done = work().finally(() => {
    isDone = true
  })
  await Promise.all([
    done,
    (async () => {
      while (!isDone) await fault()
    })(),
  ])
}

/** One node gets nothing from another for a while, so its map and its journals lag. */
async function cutOffFromOne(
  cluster: SimulatedCluster,
  random: KeyedRandom,
  pause: (ms: number) => Promise<void>,
): Promise<void> {
  const running = runningNodes(cluster)
  const [from, to] = [0, 1].map(() =>
    cluster.machine(running.splice(random.below(running.length), 1)[0]!),
  )
  cluster.simulation.cut(from!, to!, 'one-way')
  await pause(200 + random.below(1_500))
  cluster.heal()
}

function runningNodes(cluster: SimulatedCluster): number[] {
  return [...cluster.contactPoints.keys()].filter((index) => cluster.isRunning(index))
}

/** Something happens to as many nodes, and ends. @returns whether they have restarted. */
async function harm(
  cluster: SimulatedCluster,
  count: number,
  random: KeyedRandom,
  pause: (ms: number) => Promise<void>,
): Promise<boolean> {
  const running = runningNodes(cluster)
  const first = random.below(running.length)
  const victims = Array.from({ length: count }, (_, i) => running[(first + i) % running.length]!)
  const others = running.filter((i) => !victims.includes(i))
  const kind = random.below(3)
  if (kind === 0) for (const victim of victims) cluster.kill(victim)
  else if (kind === 1) cluster.partition([victims, others])
  else for (const victim of victims) cluster.pause(victim)
  await pause(500 + random.below(8_000))
  if (kind === 0) await Promise.all(victims.map((victim) => cluster.restart(victim)))
  else if (kind === 1) cluster.heal()
  else for (const victim of victims) cluster.resume(victim)
  return kind === 0
}

/** What a watcher must not do. @returns what is wrong, in words; nothing when all is well. */
export function faultsOf(world: WatchWorld): string[] {
  const { writes, told, filters, mayHaveGaps, gapSpans } = world
  const isExcused = (ms: number, reason: string) =>
    UNPROVEN.test(reason) || gapSpans.some(([fromMs, toMs]) => fromMs <= ms && ms <= toMs)
  const faults: string[] = []
  const byValue = new Map(writes.map((write) => [write.value, write]))
  for (const [watcher, events] of told.entries()) {
    const last = new Map<string, string>()
    const seen = new Set<string>()
    const gaps = events.filter(([, event]) => event.type === 'gap').map(([ms]) => ms)
    const [, gap] =
      events.find(([ms, event]) => event.type === 'gap' && !isExcused(ms, event.reason)) ?? []
    if (gap !== undefined && !mayHaveGaps[watcher]) {
      faults.push(
        `watcher ${watcher}: a gap, though one node at a time was away: ${JSON.stringify(gap)}`,
      )
    }
    for (const [, event] of events) {
      if (event.type === 'gap') continue
      const { key, stamp } = event
      const sortable = sortableStamp(stamp)
      if (sortable <= (last.get(key) ?? '')) {
        faults.push(`watcher ${watcher}: ${key} went from ${last.get(key)} to ${sortable}`)
      }
      if (!matches(filters[watcher]!, key)) faults.push(`watcher ${watcher}: ${key} is not its key`)
      last.set(key, sortable)
      seen.add(`${key} ${stamp}`)
      if (event.type === 'set' && byValue.get(event.value as string)?.key !== key) {
        faults.push(`watcher ${watcher}: nobody wrote ${event.value} to ${key}`)
      }
    }
    for (const write of writes) {
      const { key, stamp, beginMs, endMs } = write
      if (endMs === undefined || seen.has(`${key} ${stamp}`)) continue
      if (!matches(filters[watcher]!, key)) continue
      if (gaps.some((ms) => ms >= beginMs)) continue
      // Only a write that was under way at the same time may have taken its place.
      const isOverlapped = writes.some(
        (other) =>
          other !== write &&
          other.key === key &&
          other.beginMs <= endMs &&
          (other.endMs ?? Number.POSITIVE_INFINITY) >= beginMs,
      )
      if (!isOverlapped) {
        faults.push(
          `watcher ${watcher}: never heard of ${key} = ${write.value}, written at ${beginMs}`,
        )
      }
    }
  }
  return faults
}

function sortableStamp(stamp: string): string {
  const [ms, counter, tag] = stamp.split('-')
  return `${ms!.padStart(15, '0')}-${counter!.padStart(5, '0')}-${tag}`
}
