import { listedBytesOf } from '@cassiopeia/collections'
import { sleep, type Timers } from '@cassiopeia/env'
import { CassioError, ConsistencyLevel, HEADER_KIND } from '@cassiopeia/protocol'
import { byTier } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import type { SimulatedCluster } from '../../../../server/src/testing/simulated-cluster'
import type { SerialService } from '../../../src/replication/paxos/serial-service'
import { TwoPhaseCommit } from '../../../src/replication/transactions/two-phase-commit'
import { withCluster } from '../../node/support'

const KEY = 'hash'
const LONG = 'x'.repeat(10_000)
type Words = readonly (string | number)[]

/** A cluster in which every collection is large, and a test can delay slices and mutations. */
class Scene {
  private readonly timers: Timers

  constructor(
    readonly cluster: SimulatedCluster,
    readonly clients: RespClient[],
  ) {
    this.timers = cluster.clientPorts('pauses').timers
  }

  ask(node: number, ...words: Words) {
    return this.cluster.run(this.clients[node]!.ask(...words))
  }

  serial(node: number) {
    return this.cluster.node(node).coordinator.shared.serial as SerialService
  }

  /** Sets fields, and gives their cells the time to be written. */
  async set(node: number, ...words: Words) {
    expect(await this.ask(node, 'HSET', KEY, ...words)).toEqual(expect.any(Number))
    await this.cluster.advance(50)
  }

  async all(node: number) {
    const words = (await this.ask(node, 'HGETALL', KEY)) as string[]
    expect(await this.ask(node, 'HLEN', KEY)).toBe(words.length / 2)
    return Object.fromEntries(
      words.flatMap((word, i) => (i % 2 === 0 ? [[word, words[i + 1]]] : [])),
    )
  }

  async stored(node: number) {
    const { keyService } = this.cluster.node(node).context
    return (await this.cluster.run(keyService.read(Buffer.from(KEY), ConsistencyLevel.QUORUM)))!
  }

  /**
   * Repeats a command through a node, with short pauses.
   * @returns a function that stops, and returns the replies.
   */
  async repeat(node: number, wordsOf: (turn: number) => Words, pauseMs = 20) {
    const client = await RespClient.dial(this.cluster, node)
    const replies: unknown[] = []
    let isRunning = true
    const counted = (async () => {
      while (isRunning) {
        replies.push(await client.ask(...wordsOf(replies.length)))
        await sleep(this.timers, pauseMs)
      }
      return replies
    })()
    return () => {
      isRunning = false
      return this.cluster.run(counted)
    }
  }

  /** Otherwise the nodes soon agree on one of them for all further changes of a contended key. */
  stopForwarding() {
    for (let i = 0; i < this.clients.length; i += 1) {
      this.serial(i).noteContended = () => {}
    }
  }

  /** Records a call for each long scan of a node. */
  countScans(node: number) {
    return jest.spyOn(this.serial(node).headers.scanLimit, 'run')
  }

  /** Delays all slices of a node. */
  slowSlices(node: number, ms: number) {
    const { partitions } = this.cluster.node(node).coordinator
    const slice = partitions.slice.bind(partitions)
    partitions.slice = (...given) => sleep(this.timers, ms).then(() => slice(...given))
  }

  /** Delays all atomic reads of a node. */
  slowReads(node: number, ms: number) {
    const serial = this.serial(node)
    const read = serial.read.bind(serial)
    serial.read = (...given) => sleep(this.timers, ms).then(() => read(...given))
  }

  /** Replaces a node's next call. */
  once(node: number, name: 'slice' | 'mutate', instead: (call: () => Promise<never>) => unknown) {
    const partitions = this.cluster.node(node).coordinator.partitions
    const original = partitions[name] as (...given: unknown[]) => Promise<never>
    Object.assign(partitions, {
      [name]: (...given: unknown[]) => {
        Object.assign(partitions, { [name]: original })
        return instead(() => original.apply(partitions, given))
      },
    })
  }

  /** Holds a node's next call, or its answer. @returns a function that lets it go on. */
  hold(node: number, name: 'slice' | 'mutate', what: 'call' | 'answer' = 'call') {
    let release!: () => void
    const released = new Promise<void>((resolve) => {
      release = resolve
    })
    this.once(node, name, (call) =>
      what === 'call' ? released.then(call) : call().then((answer) => released.then(() => answer)),
    )
    return async () => {
      release()
      await this.cluster.advance(50)
    }
  }
}

function scenario(
  name: string,
  options: Parameters<typeof withCluster>[0],
  run: (scene: Scene) => Promise<void>,
) {
  const node = { smallCollectionBytesMax: 0, hintBytesMax: 0, partitionBits: 10, ...options.node }
  test(`large collections: ${name}`, () =>
    withCluster({ seed: 1, nodes: 3, ...options, node }, async (cluster) => {
      const clients: RespClient[] = []
      for (let i = 0; i < cluster.contactPoints.length; i += 1) {
        clients.push(await RespClient.dial(cluster, i))
      }
      const scene = new Scene(cluster, clients)
      await scene.set(0, 'first', 0)
      await run(scene)
    }))
}

scenario('a coordinator dies before it writes the cells: the next one does', {}, async (scene) => {
  scene.hold(0, 'mutate')
  await scene.set(0, 'a', 1)
  scene.cluster.kill(0)
  await scene.set(1, 'b', 2)
  await scene.set(1, 'c', 3)
  expect(await scene.all(2)).toEqual({ first: '0', a: '1', b: '2', c: '3' })
})

scenario('a mutation reaches one replica: its changes stay listed', {}, async (scene) => {
  const { cluster } = scene
  const release = scene.hold(0, 'mutate')
  await scene.set(0, 'a', 1)
  cluster.kill(1)
  cluster.kill(2)
  await release()
  await cluster.run(Promise.all([cluster.restart(1), cluster.restart(2)]))
  await cluster.advance(1_500)
  await scene.set(0, 'b', 2)
  cluster.kill(0)
  scene.clients[1] = await RespClient.dial(cluster, 1)
  expect(await scene.all(1)).toEqual({ first: '0', a: '1', b: '2' })
})

scenario('a mutation arrives after later ones: it overwrites nothing', {}, async (scene) => {
  scene.once(0, 'mutate', () => Promise.reject(new CassioError('CASSIO_TIMEOUT', 'late')))
  await scene.set(0, 'a', 1)
  await scene.set(1, 'a', 2)
  await scene.set(1, 'b', 3)
  await scene.cluster.advance(500)
  expect(await scene.all(2)).toEqual({ first: '0', a: '2', b: '3' })
})

scenario('changes get new stamps while a script runs: it runs again', {}, async (scene) => {
  scene.once(0, 'mutate', () => Promise.reject(new CassioError('CASSIO_STAMP_OLD', 'refused')))
  await scene.set(0, 'a', LONG)
  const release = scene.hold(1, 'slice')
  const script = "redis.call('HGET', KEYS[1], 'first') return redis.call('HSET', KEYS[1], 'a', 2)"
  const answer = scene.clients[1]!.ask('EVAL', script, 1, KEY)
  await scene.cluster.advance(400)
  await release()
  expect(await scene.cluster.run(answer)).toBe(0)
  await scene.cluster.advance(50)
  await scene.set(1, 'b', 3)
  expect(await scene.all(2)).toEqual({ first: '0', a: '2', b: '3' })
})

scenario(
  'a listed change is older than the repair cutoff: the next change renews it',
  { node: { repairLagMs: 200, repairIntervalMs: 1_000 } },
  async (scene) => {
    scene.hold(0, 'mutate')
    await scene.set(0, 'a', 1)
    await scene.cluster.advance(5_000)
    await scene.set(1, 'b', LONG)
    await scene.cluster.advance(300)
    expect(listedBytesOf((await scene.stored(1)).bytes)).toBe(0)
    expect(await scene.all(2)).toEqual({ first: '0', a: '1', b: LONG })
  },
)

scenario(
  'cells are written during a slice: the node remembers the later ones',
  {},
  async (scene) => {
    await scene.set(0, 'a', 1)
    await scene.set(0, 'b', 1)
    const write = scene.hold(1, 'mutate')
    await scene.set(1, 'a', 2)
    const answer = scene.hold(1, 'slice', 'answer')
    const read = scene.clients[1]!.ask('EVAL', "return #redis.call('HKEYS', KEYS[1])", 1, KEY)
    await scene.cluster.advance(50)
    await write()
    await answer()
    expect(await scene.cluster.run(read)).toBe(3)
    expect(await scene.ask(1, 'HINCRBY', KEY, 'a', 1)).toBe(3)
  },
)

scenario(
  'a collection changes between header and elements: the read begins again',
  {},
  async (scene) => {
    await scene.set(0, 'b', 1)
    await scene.set(0, 'a', 1)
    const release = scene.hold(1, 'slice')
    const answer = scene.clients[1]!.ask('HMGET', KEY, 'a', 'b')
    await scene.cluster.advance(50)
    await scene.set(0, 'a', 2, 'b', 2)
    await release()
    expect(await scene.cluster.run(answer)).toEqual(['2', '2'])
  },
)

scenario('a command fails before its header is decided: it leaves no cell', {}, async (scene) => {
  await scene.set(0, 'b', 1)
  scene.once(1, 'slice', () => Promise.reject(new CassioError('CASSIO_UNAVAILABLE', 'down')))
  expect(await scene.ask(1, 'HINCRBY', KEY, 'first', 1)).toBeInstanceOf(Error)
  await scene.cluster.advance(50)
  expect(await scene.all(2)).toEqual({ first: '0', b: '1' })
})

scenario("a node writes another collection's cells: this one's stay listed", {}, async (scene) => {
  scene.hold(1, 'mutate')
  await scene.set(1, 'a', 1)
  await scene.ask(0, 'HSET', 'other', 'x', 1)
  await scene.cluster.advance(50)
  await scene.set(0, 'b', 2)
  expect(await scene.all(2)).toEqual({ first: '0', a: '1', b: '2' })
})

scenario("a node's clock is behind: its changes are the newest all the same", {}, async (scene) => {
  const { headers } = scene.serial(1)
  const earlierMs = headers.stampTimeMs() - 500
  headers.stampTimeMs = () => earlierMs
  await scene.set(1, 'first', 1)
  await scene.set(1, 'b', 2)
  expect(await scene.all(2)).toEqual({ first: '1', b: '2' })
})

scenario('a replica has missed cells: its guesses are corrected', {}, async (scene) => {
  const { cluster } = scene
  cluster.kill(2)
  await scene.set(0, 'first', 5)
  await scene.set(0, 'b', 1)
  await cluster.run(cluster.restart(2))
  scene.clients[2] = await RespClient.dial(cluster, 2)
  expect(await scene.ask(2, 'HINCRBY', KEY, 'first', 1)).toBe(6)
})

scenario('another node has written cells: the remembered ones are forgotten', {}, async (scene) => {
  await scene.set(1, 'first', 5)
  await scene.set(1, 'b', 1)
  expect(await scene.ask(0, 'HINCRBY', KEY, 'first', 1)).toBe(6)
})

scenario('a key is deleted and made again: no element comes back', {}, async (scene) => {
  await scene.ask(0, 'DEL', KEY)
  await scene.set(1, 'a', 1)
  await scene.set(1, 'b', 2)
  expect(await scene.ask(2, 'HSET', KEY, 'first', 3)).toBe(1)
  expect(await scene.all(2)).toEqual({ a: '1', b: '2', first: '3' })
})

scenario('a key rests: its header becomes short, and keeps its version', {}, async (scene) => {
  await scene.set(0, 'a', LONG)
  const before = await scene.stored(1)
  expect(listedBytesOf(before.bytes)).toBeGreaterThan(LONG.length)
  await scene.cluster.advance(300)
  const after = await scene.stored(1)
  expect(after).toMatchObject({ kind: HEADER_KIND, stamp: before.stamp })
  expect(listedBytesOf(after.bytes)).toBe(0)
  expect((await scene.all(2)).a).toBe(LONG)
})

scenario(
  'a header lists too much: commands wait for its cells',
  { tuning: { 'collections.waiting-bytes': 1_000 } },
  async (scene) => {
    const release = scene.hold(0, 'mutate')
    await scene.set(0, 'a', LONG)
    let reply: unknown
    void scene.clients[0]!.ask('HSET', KEY, 'b', 1).then((answer) => {
      reply = answer
    })
    await scene.cluster.advance(500)
    expect(reply).toBeUndefined()
    await release()
    expect(reply).toBe(1)
  },
)

scenario("one replica's disk is full: the others have the elements", {}, async (scene) => {
  scene.cluster.machine(2).disk.faults.quotaBytes = 1
  for (let i = 0; i < 4; i += 1) await scene.set(i % 2, i, LONG)
  expect(Object.keys(await scene.all(2))).toEqual(['0', '1', '2', '3', 'first'])
})

scenario('a sole replica finds listed changes: it writes them too', { nodes: 1 }, async (scene) => {
  const { headers } = scene.serial(0)
  Object.assign(headers, { writesTogether: false })
  scene.hold(0, 'mutate')
  await scene.set(0, 'a', 1)
  Object.assign(headers, { writesTogether: true })
  await scene.set(0, 'b', 2)
  expect(listedBytesOf((await scene.stored(0)).bytes)).toBe(0)
  expect(await scene.all(0)).toEqual({ first: '0', a: '1', b: '2' })
})

scenario(
  'a sole replica is killed during a write: it has all of it or nothing',
  { nodes: 1 },
  async (scene) => {
    const { cluster } = scene
    for (let step = 0; step < 12; step += 1) {
      const { counters } = cluster.node(0)
      const before = counters.cellsTaken
      void scene.clients[0]!.ask('HSET', KEY, step, step)
      await cluster.simulation.runUntil(() => counters.cellsTaken > before, 5_000)
      await cluster.advance(step / 8)
      cluster.kill(0)
      await cluster.run(cluster.restart(0))
      scene.clients[0] = await RespClient.dial(cluster, 0)
      await scene.all(0)
    }
  },
)

const counting = (replies: readonly unknown[]) => replies.map((_, i) => i + 1)
const LONG_SCANS = { tuning: { 'collections.short-scan': 0, 'transactions.patience-ms': 400 } }
/** They fill several pages of a scan. */
const ITEMS = Array.from({ length: 5_000 }, (_, i) => `item${i}`)

scenario(
  'another node keeps writing: a change with a slow slice gets its turn',
  {},
  async (scene) => {
    await scene.set(0, 'b', 1)
    scene.stopForwarding()
    const stop = await scene.repeat(0, () => ['HINCRBY', KEY, 'a', 1])
    scene.slowSlices(1, 100)
    await scene.cluster.advance(20)
    expect(await scene.ask(1, 'HINCRBY', KEY, 'b', 1)).toBe(2)
    const replies = await stop()
    expect(replies).toEqual(counting(replies))
  },
)

scenario('another node keeps writing: a long read ends', LONG_SCANS, async (scene) => {
  await scene.set(0, ...ITEMS.flatMap((item) => [item, 0]))
  await scene.cluster.advance(300)
  scene.slowSlices(1, 300)
  const stop = await scene.repeat(0, (turn) => ['HINCRBY', KEY, ITEMS[turn]!, 1])
  expect(await scene.ask(1, 'HKEYS', KEY)).toHaveLength(1 + ITEMS.length)
  expect(new Set(await stop())).toEqual(new Set([1]))
})

scenario(
  'another node keeps writing: a script with a long scan keeps its lock',
  LONG_SCANS,
  async (scene) => {
    await scene.set(0, ...ITEMS.flatMap((item) => [item, 0]))
    await scene.cluster.advance(300)
    scene.slowSlices(1, 300)
    scene.stopForwarding()
    const stop = await scene.repeat(0, () => ['HINCRBY', KEY, 'first', 1])
    const script = "return redis.call('HINCRBY', KEYS[1], 'count', #redis.call('HKEYS', KEYS[1]))"
    const scans = [0, 1, 2].map((node) => scene.countScans(node))
    expect(await scene.ask(1, 'EVAL', script, 1, KEY)).toBe(1 + ITEMS.length)
    expect(scans.map(({ mock }) => mock.calls.length)).toEqual([0, 2, 0])
    const replies = await stop()
    expect(replies).toEqual(counting(replies))
  },
)

/** A slice answers with one of these fields, so reading them all takes longer than others wait. */
const WIDE_FIELDS = ITEMS.slice(0, 8)
const SMALL_SLICES = { 'replica.slice-bytes': 1_024, 'transactions.patience-ms': 400 }

for (const [what, tuning, words] of [
  ['HDEL', SMALL_SLICES, ['HDEL', KEY, ...WIDE_FIELDS]],
  [
    'a page of a long scan',
    { ...SMALL_SLICES, 'collections.short-scan': -1, 'transactions.hasty-attempts': 0 },
    [
      'EVAL',
      "return #redis.call('HMGET', KEYS[1], unpack(ARGV)) - 1024",
      1,
      KEY,
      ...ITEMS.slice(0, 1_032),
    ],
  ],
] as const) {
  scenario(
    `another node keeps writing: ${what} takes many slices, and keeps its lock`,
    { tuning },
    async (scene) => {
      await scene.set(0, ...WIDE_FIELDS.flatMap((field) => [field, 'x'.repeat(2_000)]))
      await scene.cluster.advance(300)
      scene.slowSlices(1, 100)
      scene.stopForwarding()
      const stop = await scene.repeat(0, () => ['HINCRBY', KEY, 'first', 1])
      const holds = jest.spyOn(TwoPhaseCommit.prototype, 'hold')
      expect(await scene.ask(1, ...words)).toBe(WIDE_FIELDS.length)
      expect(holds).toHaveBeenCalledTimes(1)
      holds.mockRestore()
      const replies = await stop()
      expect(replies).toEqual(counting(replies))
    },
  )
}

scenario(
  'another node keeps writing: a script reads key after key, and keeps its lock',
  {
    tuning: {
      'transactions.patience-ms': 400,
      'transactions.hasty-attempts': 0,
      'transactions.read-at-hand': false,
    },
  },
  async (scene) => {
    await scene.ask(0, 'MSET', ...ITEMS.slice(0, 10).flatMap((item, i) => [item, ITEMS[i + 1]!]))
    scene.slowReads(1, 100)
    scene.stopForwarding()
    const stop = await scene.repeat(0, () => ['HINCRBY', KEY, 'first', 1])
    const script = `local key, links = 'item0', -1
      while key do key, links = redis.call('GET', key), links + 1 end
      return redis.call('HINCRBY', KEYS[1], 'links', links)`
    const holds = jest.spyOn(TwoPhaseCommit.prototype, 'hold')
    expect(await scene.ask(1, 'EVAL', script, 1, KEY)).toBe(10)
    expect(holds).toHaveBeenCalledTimes(1)
    holds.mockRestore()
    const replies = await stop()
    expect(replies).toEqual(counting(replies))
  },
)

scenario(
  'commands with long scans wait together: each scans once',
  { nodes: 1, ...LONG_SCANS },
  async (scene) => {
    await scene.ask(0, 'RPUSH', 'list', ...ITEMS)
    const scans = scene.countScans(0)
    const removed = ITEMS.slice(-4).map((item) => scene.clients[0]!.ask('LREM', 'list', 0, item))
    expect(await scene.cluster.run(Promise.all(removed))).toEqual([1, 1, 1, 1])
    expect(scans).toHaveBeenCalledTimes(4)
  },
)

scenario(
  'the replication factor falls to 1 and rises again: no change is lost',
  {},
  async (scene) => {
    const { cluster } = scene
    const stops = [
      await scene.repeat(0, () => ['HINCRBY', KEY, 'a', 1], 100),
      await scene.repeat(1, () => ['HINCRBY', KEY, 'b', 1], 100),
      await scene.repeat(2, (turn) => ['HSET', KEY, `field${turn}`, turn], 100),
    ]
    for (const replicationFactor of [1, byTier(2, 3)]) {
      await cluster.run(cluster.members.change({ replicationFactor }))
      await cluster.advance(200)
    }
    const [a, b, fields] = [await stops[0]!(), await stops[1]!(), await stops[2]!()]
    expect([a, b, fields]).toEqual([counting(a), counting(b), fields.map(() => 1)])
    const all = await scene.all(0)
    expect(all).toMatchObject({ a: `${a.length}`, b: `${b.length}` })
    expect(Object.keys(all)).toHaveLength(3 + fields.length)
  },
)

scenario('a replica is replaced: the new one has all elements', {}, async (scene) => {
  const { cluster } = scene
  scene.hold(1, 'mutate')
  await scene.set(1, 'listed', 1)
  const stop = await scene.repeat(0, (turn) => ['HSET', KEY, `field${turn}`, turn], 100)
  const heir = await cluster.run(cluster.replace(1))
  const fields = await stop()
  expect(fields).toEqual(fields.map(() => 1))
  cluster.kill(0)
  scene.clients[0] = await RespClient.dial(cluster, heir)
  expect(Object.keys(await scene.all(0))).toHaveLength(2 + fields.length)
})
