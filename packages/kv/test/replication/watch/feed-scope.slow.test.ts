import type { CassioClient } from '@cassiopeia/client'
import { sleep } from '@cassiopeia/env'
import { partitionOf } from '@cassiopeia/placement'
import {
  type ClusterMap,
  cellValue,
  FEATURE_LEVEL_MAX,
  KEY_BYTES_MAX,
  keyHash,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { replace } from '../../../../../test/sim/planted/planted-bug'
import { byTier, deepTest } from '../../../../../test/tiers'
import { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { applyChange } from '../../../src/cluster/topology/map-change'
import { ChangeJournal } from '../../../src/replication/watch/change-journal'
import { decodeCursor, encodeCursor, withWholeIds } from '../../../src/replication/watch/cursor'
import type { Feed, FeedPorts } from '../../../src/replication/watch/feed'
import { FeedScope, rowOfKey } from '../../../src/replication/watch/feed-scope'
import { ANSWER_BYTES_MAX } from '../../../src/replication/watch/recorder'
import type { Watcher } from '../../../src/replication/watch/watcher'
import { BITS, makeMap } from '../../cluster/members/support'
import { connectClient, withCluster } from '../../node/support'

afterEach(() => jest.restoreAllMocks())

/** A factor at which one lost journal is no gap. Each further replica moves all rows once more. */
const SAFE_FACTOR = byTier(2, 3)

/** The weights of `Scene.move` leave 3 % of the partitions on other nodes. */
class KeyNotMoved extends Error {}

/** A watch of one key through one node, which is not one of the key's replicas. */
class Scene {
  readonly events: string[] = []
  cursor = ''
  watcher: Watcher | undefined

  constructor(
    readonly cluster: SimulatedCluster,
    readonly client: CassioClient,
    readonly key: string,
    private readonly isPrefix: boolean,
  ) {}

  get replicas(): number[] {
    const { view } = this.cluster.node(0).context
    const { holders } = rowOfKey(view, Buffer.from(this.key))
    return holders.map((seat) => this.cluster.contactPoints.indexOf(view.addressOf(seat)))
  }

  async watch(node: number, from?: string): Promise<void> {
    const { watches } = this.cluster.node(node)
    const cursor = from === undefined ? undefined : decodeCursor(from)
    const key = Buffer.from(this.key)
    const filter = this.isPrefix ? { prefix: key } : { key }
    const watcher = await this.cluster.run(watches.open(filter, { from: cursor }))
    const take = () => {
      if (watcher.isClosed) return
      const { events, cursor } = watcher.take()
      this.cursor = watches.textOf(cursor)
      for (const event of events) {
        this.events.push(event.type === 'gap' ? 'gap' : `${cellValue(event.cell, 0)}`)
      }
      watcher.whenReady(take)
    }
    this.watcher = watcher
    take()
  }

  stop(): void {
    this.watcher!.close()
  }

  async set(value: string): Promise<void> {
    await this.cluster.run(this.client.set(this.key, value))
  }

  /** Moves the key's only replica. By default it goes to the third of the three nodes. */
  async move(to = 3 - this.replicas[0]!): Promise<void> {
    const weights = this.cluster.contactPoints.map((node, i) => ({
      node,
      weight: i === to ? 64 : 1,
    }))
    await this.cluster.run(this.cluster.members.change({ weights }))
    if (this.replicas[0] !== to) throw new KeyNotMoved()
  }

  async setFactor(replicationFactor: number): Promise<void> {
    await this.cluster.run(this.cluster.members.change({ replicationFactor, acceptLoss: true }))
  }

  /** Hides new maps from node 0's feed. @returns a function that gives it the latest one. */
  delayMaps(): () => void {
    const { watches, context } = this.cluster.node(0)
    const [feed] = Reflect.get(watches, 'feeds') as [Feed]
    const spies = [
      jest.spyOn(feed, 'setView').mockImplementation(() => {}),
      jest.spyOn(Reflect.get(feed, 'ports') as FeedPorts, 'view').mockReturnValue(context.view),
    ]
    return () => {
      for (const spy of spies) spy.mockRestore()
      feed.setView(this.cluster.node(0).context.view)
    }
  }

  /** Keeps a node's answers to polls back. @returns a function that lets them go. */
  delayPolls(node: number): () => void {
    const { journals } = this.cluster.node(node).watches
    const poll = journals.poll.bind(journals)
    const changes = journals.changes.bind(journals)
    let release!: () => void
    const released = new Promise<void>((resolve) => {
      release = resolve
    })
    const delayed = async <Answer>(answer: Promise<Answer>) =>
      (await Promise.all([answer, released]))[0]
    jest.spyOn(journals, 'poll').mockImplementation((params) => delayed(poll(params)))
    jest.spyOn(journals, 'changes').mockImplementation((params) => delayed(changes(params)))
    return release
  }
}

/** @returns the events of the scene's watch, once all is quiet. */
async function play(
  replicationFactor: number,
  body: (scene: Scene) => Promise<void>,
  { isPrefix = false, skippedKeys = 0 } = {},
): Promise<string[]> {
  const node = { replicationFactor, partitionBits: 10 }
  const options = { nodes: replicationFactor + 2, node }
  let events: string[] | undefined
  await withCluster({ ...options, seed: 'feed scope' }, async (cluster) => {
    const client = await connectClient(cluster)
    const scenes = Array.from(
      { length: 100 },
      (_, i) => new Scene(cluster, client, `key ${i}`, isPrefix),
    )
    const scene = scenes.filter(({ replicas }) => !replicas.includes(0))[skippedKeys]!
    await scene.watch(0)
    try {
      await body(scene)
    } catch (error) {
      if (error instanceof KeyNotMoved && skippedKeys < 3) return
      throw error
    }
    await cluster.advance(17_000)
    events = scene.events
  })
  const again = { isPrefix, skippedKeys: skippedKeys + 1 }
  return events ?? play(replicationFactor, body, again)
}

/** The scenes, what the watch must report in each, and a bug that changes that. */
const SCENES: readonly (readonly [string, () => Promise<string[]>, string[], () => () => void])[] =
  [
    [
      'the only replica shows a change after the key has moved: reported before later ones',
      () =>
        play(1, async (scene) => {
          const release = scene.delayPolls(scene.replicas[0]!)
          await scene.set('before')
          await scene.move()
          await scene.set('after')
          await scene.cluster.advance(300)
          release()
        }),
      ['before', 'after'],
      () => replace(FeedScope, 'formerHolders', () => () => undefined),
    ],
    [
      'the only replica leaves the cluster with a change that it has not shown: a gap',
      () =>
        play(1, async (scene) => {
          scene.delayPolls(scene.replicas[0]!)
          await scene.set('before')
          await scene.cluster.run(scene.cluster.drain(scene.replicas[0]!))
          await scene.set('after')
        }),
      ['gap', 'after'],
      () => replace(FeedScope, 'drain', () => () => undefined),
    ],
    [
      'the key moves away and back while a cursor is kept: a gap',
      () =>
        play(1, async (scene) => {
          const [first] = scene.replicas
          scene.stop()
          await scene.move()
          await scene.set('elsewhere')
          await scene.move(first)
          await scene.watch(0, scene.cursor)
          await scene.set('back')
        }),
      ['gap', 'back'],
      () => replace(ChangeJournal, 'forgetFilters', () => () => {}),
    ],
  ]

describe('watch of one key', () => {
  deepTest(
    'watch of one key: a replica is replaced while a cursor is kept: no gap on another node',
    async () => {
      const events = await play(SAFE_FACTOR, async (scene) => {
        scene.stop()
        await scene.set('before')
        const heir = await scene.cluster.run(scene.cluster.replace(scene.replicas[0]!))
        await scene.set('after')
        await scene.watch(heir, scene.cursor)
      })
      expect(events).toEqual(['before', 'after'])
    },
  )

  test('watch of a prefix: a journal that its cursor leaves out is lost: a gap', async () => {
    const events = await play(1, async (scene) => {
      const { cluster, client, key } = scene
      const { watches } = cluster.node(0)
      const filter = { prefix: Buffer.from(key) }
      const first = await cluster.run(watches.open(filter))
      const cursor = watches.textOf(first.take().cursor)
      expect(cursor).toHaveLength(28)
      await cluster.run(client.set(key, 'lost'))
      await cluster.run(cluster.restart(scene.replicas[0]!))
      const second = await cluster.run(watches.open(filter, { from: decodeCursor(cursor) }))
      await cluster.advance(1_000)
      expect(second.take().events).toMatchObject([{ type: 'gap' }])
    })
    expect(events).toEqual(['lost', 'gap'])
  })

  test('watch of one key: another has a prefix that members would refuse: only that one fails', async () => {
    const events = await play(1, async (scene) => {
      const { cluster } = scene
      const opened = cluster.node(0).watches.open({ prefix: Buffer.alloc(KEY_BYTES_MAX + 1) })
      const failure = opened.catch((error) => error)
      await scene.set('seen')
      await cluster.advance(100)
      expect(scene.events).toEqual(['seen'])
      expect(await cluster.run(failure)).toMatchObject({ code: 'CASSIO_KEY_TOO_LARGE' })
    })
    expect(events).toEqual(['seen'])
  })

  test.each(SCENES)('watch of one key: %s', async (_, run, expected) => {
    expect(await run()).toEqual(expected)
  })

  deepTest.each(SCENES)(
    'watch of one key: planted bug: %s: found',
    async (_, run, expected, plant) => {
      const takeOut = plant()
      try {
        expect(await run()).not.toEqual(expected)
      } finally {
        takeOut()
      }
    },
  )
})

describe('watch of a prefix', () => {
  const terms = { isPrefix: true }

  test(`the former replica is late, also after a cursor: no change is skipped`, async () => {
    const all = ['first', 'before', 'after']
    const body = async (scene: Scene) => {
      const { cluster, cursor } = scene
      const [former] = scene.replicas as [number]
      let release = scene.delayPolls(former)
      await scene.set('first')
      await scene.set('before')
      await scene.move()
      await scene.set('after')
      await cluster.advance(300)
      release()
      await cluster.advance(1_000)
      expect(scene.events).toEqual(all)

      scene.stop()
      jest.restoreAllMocks()
      release = scene.delayPolls(former)
      cluster.node(0).timers.after(100, release)
      await scene.watch(0, cursor)
    }
    expect(await play(1, body, terms)).toEqual([...all, ...all])
  })

  test.each([
    ['has shown all: no gap', false, ['before', 'after']],
    ['has not shown a change: a gap', true, ['gap', 'after']],
  ])(`the only replica leaves the cluster, and %s`, async (_, isLate, expected) => {
    const body = async (scene: Scene) => {
      if (isLate) scene.delayPolls(scene.replicas[0]!)
      await scene.cluster.advance(2_100)
      await scene.set('before')
      await scene.cluster.run(scene.cluster.drain(scene.replicas[0]!))
      await scene.set('after')
    }
    expect(await play(1, body, terms)).toEqual(expected)
  })

  test.each<readonly [number, string]>([
    [1, 'gap'],
    [SAFE_FACTOR, 'missed'],
  ])(`one of %d replicas leaves after a cursor: the events are '%s'`, async (factor, events) => {
    const body = async (scene: Scene) => {
      await scene.cluster.advance(2_100)
      scene.stop()
      await scene.set('missed')
      await scene.cluster.run(scene.cluster.drain(scene.replicas[0]!))
      await scene.watch(0, scene.cursor)
      await scene.cluster.advance(5_000)
      // The next cursor knows of the departure.
      const next = scene.cluster.node(0).watches.textOf(scene.watcher!.take().cursor)
      scene.stop()
      await scene.watch(0, next)
    }
    expect(await play(factor, body, terms)).toEqual(events.split(' '))
  })
})

describe('watch of one key: it moves, and then the feature level rises', () => {
  const key = Buffer.from('k')
  const map = { ...makeMap('abc', 1), featureLevel: 1 }
  const viewOf = (each: ClusterMap) => new ClusterView(each, map.seats[0]!, new Map())
  const [former] = rowOfKey(viewOf(map), key).holders as [number]
  const row = { holders: [(former + 1) % 3], factor: 1 }
  const rows = [[partitionOf(keyHash(key, 0, key.length), BITS), row] as const]
  const moved = applyChange(map, { epoch: map.epoch, rows })
  const raised = applyChange(moved, { epoch: moved.epoch, featureLevel: FEATURE_LEVEL_MAX })

  test('a cursor from before: the former holder is drained', () => {
    const nodes = new Map(map.seats.map((id) => [id, { journal: '12345678', number: 0 }]))
    const scope = new FeedScope({ key }, { sinceMs: 0, nodes })
    scope.setView(viewOf(raised), 0)
    expect(scope.ids).toContain(map.seats[former])
    expect(scope.coversWrites((id) => id !== map.seats[former])).toBe(false)
  })
})

describe('watch of a prefix: maps that the feed has not seen', () => {
  const map = { ...makeMap('abc', 1), featureLevel: 2 }
  const viewOf = (each: ClusterMap) => new ClusterView(each, map.seats[0]!, new Map())

  deepTest.each<readonly [string, boolean, string]>([
    ['no journal is lost', false, 'missed'],
    ['the first replica restarts', true, 'gap'],
  ])('the factor rises after a cursor, and %s: the change or a gap', async (_, isLost, event) => {
    const body = async (scene: Scene) => {
      const [first] = scene.replicas as [number]
      scene.stop()
      await scene.set('missed')
      await scene.setFactor(SAFE_FACTOR)
      if (isLost) await scene.cluster.run(scene.cluster.restart(first))
      await scene.watch(0, scene.cursor)
    }
    expect(await play(1, body, { isPrefix: true })).toEqual([event])
  })

  deepTest.each<readonly [string, boolean, string]>([
    ['no journal is lost', false, 'missed'],
    ['the only replica restarts', true, 'gap'],
  ])('the factor falls and rises after a cursor, and %s', async (_, isLost, event) => {
    const body = async (scene: Scene) => {
      scene.stop()
      await scene.setFactor(1)
      const [only] = scene.replicas as [number]
      await scene.set('missed')
      await scene.setFactor(SAFE_FACTOR)
      if (isLost) await scene.cluster.run(scene.cluster.restart(only))
      await scene.watch(0, scene.cursor)
    }
    expect(await play(SAFE_FACTOR, body, { isPrefix: true })).toEqual([event])
  })

  const portsOf = ({ cluster }: Scene) =>
    Reflect.get(cluster.node(0).watches, 'feedPorts') as FeedPorts

  deepTest('a node with an old map continues a watch whose change is lost: a gap', async () => {
    const body = async (scene: Scene) => {
      const { cluster } = scene
      const { context, watches } = cluster.node(0)
      const old = context.view
      scene.stop()
      await scene.setFactor(1)
      const [only] = scene.replicas as [number]
      await scene.set('missed')
      await scene.setFactor(SAFE_FACTOR)
      await cluster.run(cluster.restart(only))
      const stale = jest.spyOn(portsOf(scene), 'view').mockReturnValue(old)
      portsOf(scene).timers.after(600, () => {
        stale.mockImplementation(() => context.view)
        for (const feed of Reflect.get(watches, 'feeds') as Feed[]) feed.setView(context.view)
      })
      await scene.watch(0, scene.cursor)
    }
    expect(await play(SAFE_FACTOR, body, { isPrefix: true })).toEqual(['gap'])
  })

  deepTest.each<readonly [string, boolean]>([
    ['the same feed', false],
    ['a feed from its cursor', true],
  ])('a former replica restarts after a part of its journal: %s has a gap', async (_, isNew) => {
    const body = async (scene: Scene) => {
      const { cluster } = scene
      const [only] = scene.replicas as [number]
      const [onlySeat] = rowOfKey(cluster.node(0).context.view, Buffer.from(scene.key)).holders
      scene.stop()
      const bytes = 1_000
      for (let i = 0; i <= ANSWER_BYTES_MAX / bytes; i += 1) await scene.set('x'.repeat(bytes))
      await scene.set('missed')
      await scene.setFactor(SAFE_FACTOR)
      const ports = portsOf(scene)
      const { ask } = ports
      let pages = 0
      const slow = jest.spyOn(ports, 'ask').mockImplementation(async (seat, params) => {
        if (seat === onlySeat && pages++ > 0) await sleep(ports.timers, 8_000)
        return ask(seat, params)
      })
      await scene.watch(0, scene.cursor)
      await cluster.advance(4_000)
      expect(scene.events).not.toContain('gap')
      const cursor = cluster.node(0).watches.textOf(scene.watcher!.take().cursor)
      if (isNew) scene.stop()
      slow.mockImplementation(ask)
      await cluster.run(cluster.restart(only))
      if (isNew) await scene.watch(0, cursor)
    }
    const events = await play(1, body, { isPrefix: true })
    expect(events.filter((event) => !event.startsWith('x'))).toEqual(['gap'])
  })

  deepTest('a cursor names each member, the factor rises and one restarts: a gap', async () => {
    const body = async (scene: Scene) => {
      const [first] = scene.replicas as [number]
      // Cursors of a prefix have this form while datacenters change.
      const cursor = { ...scene.watcher!.take().cursor, scope: 'key' } as const
      scene.stop()
      await scene.set('missed')
      await scene.setFactor(SAFE_FACTOR)
      await scene.cluster.run(scene.cluster.restart(first))
      await scene.watch(0, scene.cluster.node(0).watches.textOf(cursor))
    }
    expect(await play(1, body, { isPrefix: true })).toEqual(['gap'])
  })

  test('rows move after a cursor: any two of five members count as a lost quorum', () => {
    const five = { ...makeMap('abcde', 3), featureLevel: 2 }
    const row = { holders: [0, 1, 2], factor: 3 }
    const rows = Array.from(five.versions, (_, partition) => [partition, row] as const)
    const moved = applyChange(five, { epoch: five.epoch, rows })
    const lostAfter = (earlier: ClusterMap) => {
      const filter = { prefix: Buffer.from('k') }
      const first = new FeedScope(filter, undefined)
      first.setView(viewOf(earlier), 0)
      const { membership } = first
      const next = new FeedScope(filter, { sinceMs: 0, nodes: new Map(), scope: 'all', membership })
      next.setView(viewOf(moved), 0)
      return [next.hasLostQuorum(1), next.hasLostQuorum(2)]
    }
    expect(lostAfter(five)).toEqual([false, true])
    expect(lostAfter(moved)).toEqual([false, false])
  })

  test('the factor rises: cursors keep the earlier epoch until its writes are seen', () => {
    const row = { holders: [0, 1, 2], factor: 3 }
    const rows = Array.from(map.versions, (_, partition) => [partition, row] as const)
    const scope = new FeedScope({ prefix: Buffer.from('k') }, undefined)
    scope.setView(viewOf(map), 0)
    scope.setView(viewOf(applyChange(map, { epoch: map.epoch, rows })), 1)
    expect(scope.membership?.epoch).toBe(map.epoch)
    scope.drain(1, 2)
    expect(scope.membership?.epoch).toBe(map.epoch + 1)
  })

  deepTest('the key moves away and back before the maps come: no change is skipped', async () => {
    const terms = { isPrefix: true }
    const body = async (scene: Scene) => {
      const [first] = scene.replicas as [number]
      const releasePolls = scene.delayPolls(3 - first)
      await scene.cluster.advance(2_100)
      const releaseMaps = scene.delayMaps()
      await scene.move()
      await scene.set('elsewhere')
      await scene.move(first)
      await scene.set('back')
      await scene.cluster.advance(300)
      releaseMaps()
      releasePolls()
    }
    expect(await play(1, body, terms)).toEqual(['elsewhere', 'back'])
  })

  deepTest(
    'the factor falls and rises, and the only replica restarts before the maps come: a gap',
    async () => {
      const body = async (scene: Scene) => {
        const { cluster } = scene
        const releaseMaps = scene.delayMaps()
        await scene.setFactor(1)
        const [only] = scene.replicas as [number]
        scene.delayPolls(only)
        await cluster.advance(2_100)
        await scene.set('missed')
        await scene.setFactor(2)
        await cluster.run(cluster.restart(only))
        await cluster.advance(1_000)
        releaseMaps()
      }
      expect(await play(2, body, { isPrefix: true })).toEqual(['gap'])
    },
  )

  test('a row moves away and back between two views: it counts as moved', () => {
    const [first] = viewOf(map).rowOf(0).holders as [number]
    const moveTo = (from: ClusterMap, seat: number) =>
      applyChange(from, { epoch: from.epoch, rows: [[0, { holders: [seat], factor: 1 }]] })
    const scope = new FeedScope({ prefix: Buffer.from('k') }, undefined)
    scope.setView(viewOf(map), 0)
    scope.setView(viewOf(moveTo(moveTo(map, (first + 1) % 3), first)), 1)
    expect(scope.movedAfterEpoch(() => true)).toBe(map.epoch)
  })
})

describe('watch: a cursor from feature level 1', () => {
  const terms = { isPrefix: true }
  /** The same position as a feed wrote it at that level: without a scope. */
  const earlyCursorOf = ({ cluster, cursor }: Scene): string => {
    const ids = cluster.node(0).context.view.map.members.map(({ id }) => id)
    return encodeCursor({ ...withWholeIds(decodeCursor(cursor), ids), scope: undefined })
  }

  deepTest('the factor rises, and the first replica restarts: a gap', async () => {
    const body = async (scene: Scene) => {
      const [first] = scene.replicas as [number]
      const cursor = earlyCursorOf(scene)
      scene.stop()
      await scene.set('missed')
      await scene.setFactor(2)
      await scene.cluster.run(scene.cluster.restart(first))
      await scene.watch(0, cursor)
    }
    expect(await play(1, body, terms)).toEqual(['gap'])
  })

  deepTest('a node joins, takes a change and leaves: a gap', async () => {
    const body = async (scene: Scene) => {
      const { cluster } = scene
      const cursor = earlyCursorOf(scene)
      scene.stop()
      await cluster.run(cluster.add())
      await scene.move(3)
      await scene.set('missed')
      await cluster.run(cluster.drain(3))
      await scene.watch(0, cursor)
    }
    expect(await play(1, body, terms)).toEqual(['gap'])
  })
})

deepTest.each([
  ['one key', {}],
  ['a prefix', { isPrefix: true }],
])(
  'watch of %s: a cursor lies between two restarts that lose a change: a gap',
  async (_, terms) => {
    const body = async (scene: Scene) => {
      const { cluster } = scene
      const [first, second] = scene.replicas as [number, number]
      scene.delayPolls(first)
      scene.delayPolls(second)
      await cluster.advance(2_100)
      await scene.set('missed')
      await cluster.run(cluster.restart(first))
      await cluster.advance(5_000)
      const cursor = cluster.node(0).watches.textOf(scene.watcher!.take().cursor)
      scene.stop()
      expect(scene.events).toEqual([])
      await cluster.run(cluster.restart(second))
      await scene.watch(0, cursor)
    }
    expect(new Set(await play(2, body, terms))).toEqual(new Set(['gap']))
  },
)
