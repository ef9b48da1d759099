import type { CassioClient } from '@cassiopeia/client'
import {
  CELL_STAMP_AT,
  cellBytes,
  cellKey,
  cellValue,
  isLocked,
  keyHash,
  type PackedScanPage,
  packedCellsFault,
  unpackCells,
  ValueKind,
  WriteMode,
  writeCell,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier } from '../../../../../test/tiers'
import { encodeRequest, RespClient } from '../../../../redis/test/resp-client'
import { HintWriter as Hints } from '../../../src/replication/hints/hint-writer'
import type { SerialReplica } from '../../../src/replication/paxos/acceptor/serial-replica'
import { markStrength } from '../../../src/replication/replica/weak-writes'
import type { WatchCursor } from '../../../src/replication/watch/cursor'
import { connectClient, withCluster } from '../../node/support'
import { interceptSteps } from '../paxos/steps/steps'
import { partsOf } from '../transactions/internals'

const NODES = [0, 1, 2]
const SEATS = byTier(40, 150)
const ALL_KEYS = { prefix: Buffer.alloc(0) }

afterEach(() => jest.restoreAllMocks())

/** Follows all keys through one node. Each event is `key=value`, `key=` for a delete, or `gap`. */
async function follow(
  cluster: SimulatedCluster,
  node: number,
  from?: WatchCursor,
): Promise<string[]> {
  const watcher = await cluster.run(cluster.node(node).watches.open(ALL_KEYS, { from }))
  const events: string[] = []
  const take = () => {
    if (watcher.isClosed) return
    for (const event of watcher.take().events) {
      if (event.type === 'gap') events.push('gap')
      else events.push(`${cellKey(event.cell, 0)}=${cellValue(event.cell, 0)}`)
    }
    watcher.whenReady(take)
  }
  take()
  return events
}

function hideJournal(cluster: SimulatedCluster, node: number): void {
  const { journals } = cluster.node(node).watches
  jest.spyOn(journals, 'changes').mockRejectedValue(new Error('unreachable'))
  jest.spyOn(journals, 'poll').mockRejectedValue(new Error('unreachable'))
}

/** The first replica that is asked takes a round's cell. The others refuse it after `delay`. */
function loseNextAccepts(delay = new Promise<void>(() => {}), isMeant = (_: Buffer) => true): void {
  let first: Buffer | undefined
  interceptSteps(['accept'], ({ cell }, serve) => {
    if (first?.equals(cell!)) return delay.then(() => ({ above: Buffer.alloc(16) }))
    if (isMeant(cell!)) first ??= cell
    return serve()
  })
}

async function deleteAtomically(client: CassioClient): Promise<void> {
  const { stamp } = (await client.getEntry('k'))!
  await client.del('k', { ifStamp: stamp })
}

async function scanned(client: CassioClient): Promise<string[]> {
  const entries: string[] = []
  for await (const { key, value } of client.scan()) entries.push(`${key}=${value}`)
  return entries
}

test('watch: SET NX competes through three nodes: only winners are shown', async () => {
  await withCluster({ seed: 1 }, async (cluster) => {
    const { simulation } = cluster
    const mirror = (await connectClient(cluster)).mirror('seat:')
    await cluster.run(mirror.ready)
    const events = await follow(cluster, 0)
    const guests: RespClient[] = []
    for (const node of NODES) guests.push(await RespClient.dial(cluster, node))
    const random = simulation.random('guests')
    const winners: string[] = []
    await cluster.run(async () => {
      for (let seat = 0; seat < SEATS; seat += 1) {
        const claims = guests.map(async (redis, guest) => {
          await simulation.sleep(random.unit() * 6)
          const answer = await redis.ask('SET', `seat:${seat}`, guest, 'NX')
          if (answer === 'OK') winners.push(`seat:${seat}=${guest}`)
        })
        await Promise.all(claims)
      }
    })
    await cluster.advance(5_000)
    expect(winners).toHaveLength(SEATS)
    expect(events.sort()).toEqual(winners.sort())
    expect([...mirror].map((entry) => entry.join('=')).sort()).toEqual(winners)
  })
})

test('watch: the coordinator of a busy key cannot be reached: each change is reported', async () => {
  await withCluster({ seed: 'unreachable' }, async (cluster) => {
    const events = await follow(cluster, 2)
    const redis = await RespClient.dial(cluster, 0)
    const client = await connectClient(cluster)
    const isLed = (key: string) =>
      client.where(key).replicas[0]!.address === cluster.contactPoints[0]
    const key = Array.from({ length: 100 }, (_, i) => `count:${i}`).find(isLed)!
    // Node 2 is the spare replica, and gets only some versions. So node 1 alone shows the others.
    hideJournal(cluster, 0)
    await cluster.advance(3_000)
    await cluster.run(async () => {
      for (let i = 0; i < 200; i += 1) await redis.ask('INCR', key)
    })
    await cluster.advance(10_000)
    expect(events).toEqual(Array.from({ length: 200 }, (_, i) => `${key}=${i + 1}`))
  })
})

test('watch: only one replica of a decided version can be reached: it is reported', async () => {
  await withCluster({ seed: 'one witness' }, async (cluster) => {
    const events = await follow(cluster, 0)
    const redis = await RespClient.dial(cluster, 1)
    // Node 0 misses the write, and the journal of node 2 cannot be reached.
    hideJournal(cluster, 2)
    await cluster.advance(3_000)
    cluster.partition([[0], [1, 2]])
    expect(await cluster.run(redis.ask('SET', 'seat', 'ann', 'NX'))).toBe('OK')
    cluster.heal()
    await cluster.advance(5_000)
    expect(events).toEqual(['seat=ann'])
  })
})

test.each([
  ['a write', ['SET', 'seat', 'bob', 'XX']],
  ['a delete', ['GETDEL', 'seat']],
])('scan: %s has reached one replica and is not decided: it is not shown', async (_, command) => {
  await withCluster({ seed: 'proposal' }, async (cluster) => {
    const client = await connectClient(cluster)
    await cluster.run(client.set('seat', 'ann'))
    const redis = await RespClient.dial(cluster, 0)
    loseNextAccepts()
    redis.write(encodeRequest(command))
    await cluster.advance(100)
    for (let i = 0; i < 10; i += 1) expect(await cluster.run(scanned(client))).toEqual(['seat=ann'])
  })
})

test.each([
  ['a new key', ['SET', 'other', 'bob', 'NX']],
  ['a delete', ['GETDEL', 'seat']],
])(
  'scan: only keys; %s has reached one replica, undecided: it is not shown',
  async (_, command) => {
    await withCluster({ seed: 'proposal' }, async (cluster) => {
      await cluster.run((await connectClient(cluster)).set('seat', 'ann'))
      const others = await Promise.all(NODES.map((node) => RespClient.dial(cluster, node)))
      const redis = await RespClient.dial(cluster, 0)
      loseNextAccepts()
      redis.write(encodeRequest(command))
      await cluster.advance(100)
      const shown = []
      for (const other of others) shown.push(await cluster.run(other.ask('KEYS', '*')))
      expect(shown).toEqual([['seat'], ['seat'], ['seat']])
    })
  },
)

test.each(['partition', 'key'] as const)(
  'scan: only keys, by %s; one replica lacks a key, and another has its undecided delete: later reads agree',
  async (order) => {
    jest.spyOn(Hints.prototype, 'keep').mockImplementation((() => {}) as never)
    await withCluster({ seed: 'p', node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster, { contactPoints: [cluster.contactPoints[0]!] })
      cluster.kill(1)
      await cluster.advance(3_000)
      await cluster.run(client.set('seat', 'ann'))
      await cluster.run(cluster.restart(1))
      await cluster.advance(1_500)
      const redis = await RespClient.dial(cluster, 0)
      loseNextAccepts()
      redis.write(encodeRequest(['GETDEL', 'seat']))
      await cluster.advance(100)
      const { context } = cluster.node(1)
      const scan = { partition: 0, limit: 10, level: 'QUORUM', keysOnly: true, packed: true }
      const method = order === 'key' ? 'scan-by-key' : 'scan'
      const page = context.call(method, scan, context.nowMs() + 5_000, context.access.own)
      const { cells } = (await cluster.run(page)) as PackedScanPage
      expect(packedCellsFault(cells)).toBeUndefined()
      // The scan's read may decide the delete. Either way, its answer must outlast the replica.
      cluster.kill(0)
      await cluster.advance(3_000)
      const later = await cluster.run((await RespClient.dial(cluster, 2)).ask('EXISTS', 'seat'))
      expect(unpackCells(cells).length).toBe(later)
    })
  },
)

test('scan: a replica has missed many atomic writes: each key is returned once', async () => {
  await withCluster({ seed: 'missed' }, async (cluster) => {
    const client = await connectClient(cluster)
    const keys = Array.from({ length: 400 }, (_, i) => `seat:${i}`)
    let absent: SerialReplica | undefined
    interceptSteps(['accept'], async (_, serve, replica) => {
      absent ??= replica
      return absent === replica ? { above: Buffer.alloc(16) } : serve()
    })
    await cluster.run(Promise.all(keys.map((key) => client.set(key, 1, { ifAbsent: true }))))
    jest.restoreAllMocks()
    for (let i = 0; i < 3; i += 1) {
      expect((await cluster.run(scanned(client))).sort()).toEqual(
        keys.map((key) => `${key}=1`).sort(),
      )
    }
  })
})

test('watch: a write is proposed before the watch begins, and decided afterwards: it is reported', async () => {
  await withCluster({ seed: 'proposal' }, async (cluster) => {
    const redis = await RespClient.dial(cluster, 0)
    loseNextAccepts(cluster.simulation.sleep(300))
    const answer = redis.ask('SET', 'seat', 'ann', 'NX')
    await cluster.advance(50)
    // A scan may miss it now, so a mirror that begins depends on its watch.
    const events = await follow(cluster, 1)
    expect(await cluster.run(answer)).toBe('OK')
    await cluster.advance(5_000)
    expect(events).toEqual(['seat=ann'])
  })
})

test('watch: a transaction unlocks a key before the watch begins, on one replica: it is reported', async () => {
  await withCluster({ seed: 'proposal' }, async (cluster) => {
    const redis = await RespClient.dial(cluster, 0)
    const isUnlocked = (cell: Buffer) => `${cellKey(cell, 0)}` === 'seat' && !isLocked(cell, 0)
    loseNextAccepts(cluster.simulation.sleep(300), isUnlocked)
    const answer = redis.ask('MSETNX', 'seat', 'ann', 'hall', 'full')
    await cluster.advance(100)
    const events = await follow(cluster, 1)
    expect(await cluster.run(answer)).toBe(1)
    await cluster.advance(5_000)
    expect(events).toEqual(['seat=ann'])
  })
})

test.each([
  ['a round undoes it', true, 'old'],
  ['it stays', false, 'new'],
])(
  'mirror: only one replica takes a plain write, and %s: equals the cluster',
  async (_, isUndone, value) => {
    await withCluster({ seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', 'old', { consistency: 'ALL' }))
      // Journals leave out rounds that keep a version of this age.
      await cluster.advance(70_000)
      const mirror = client.mirror('k')
      await cluster.run(mirror.ready)
      await cluster.advance(5_000)
      const cell = Buffer.alloc(cellBytes(1, 3))
      const key = Buffer.from('k')
      writeCell(cell, 0, key, Buffer.from('new'), 0, ValueKind.text)
      cell.writeUIntBE(Math.floor(cluster.clientPorts().clock.wallMs()) - 1, CELL_STAMP_AT, 6)
      markStrength(cell, 0, false)
      // The write reaches its replica while the others decide without it.
      const { local, serial } = partsOf(cluster, 2)
      const refuse = () => Promise.resolve({ above: Buffer.alloc(16), forgottenMs: 0 })
      interceptSteps(['prepare', 'accept'], (_, serve, replica) =>
        Reflect.get(replica, 'parts').local === local ? refuse() : serve(),
      )
      if (isUndone) {
        const deadlineMs = Number.MAX_SAFE_INTEGER
        await cluster.run(partsOf(cluster, 0).serial.run(key, () => ({ result: null }), deadlineMs))
      }
      jest.restoreAllMocks()
      const sink = { onWritten() {}, onWriteFailed() {} }
      local.write(WriteMode.write, cell, 0, serial.partitionOf(key), keyHash(key, 0, 1), sink, 0)
      await cluster.advance(5_000)
      expect(mirror.get('k')).toBe(value)
      expect(await cluster.run(client.get('k', { consistency: 'ALL' }))).toBe(value)
      await cluster.run(client.disconnect())
    })
  },
)

test.each<[string, string, (client: CassioClient) => Promise<unknown>]>([
  ['a delete', 'k=', (client) => client.del('k')],
  ['a value that expires', 'k=new', (client) => client.set('k', 'new', { ttlMs: 100 })],
  ['an atomic delete', 'gap', deleteAtomically],
])('watch: one journal has %s, which is purged by now: reports "%s"', async (_, event, change) => {
  const node = { partitionBits: 10, replicationFactor: 2 }
  await withCluster({ nodes: 2, seed: 1, node }, async (cluster) => {
    const client = await connectClient(cluster)
    await cluster.run(client.set('k', 'old'))
    const watcher = await cluster.run(cluster.node(0).watches.open(ALL_KEYS))
    const { cursor } = watcher.take()
    watcher.close()
    await cluster.run(change(client))
    await cluster.run(cluster.restart(1))
    await cluster.advance(20_000)
    await cluster.run(client.repair(), 600_000)
    await cluster.advance(5_000)
    for (const index of [0, 1]) {
      const { store } = partsOf(cluster, index)
      await cluster.run(store.compact())
      expect(store.stats().tombstonesPurged).toBeGreaterThan(0)
    }
    const events = await follow(cluster, 0, cursor)
    await cluster.advance(5_000)
    expect(events).toEqual([event])
    await cluster.run(client.disconnect())
  })
})

test.each([
  ['seconds', 5_000],
  ['a minute', 61_000],
])(
  'watch: a round applies a write whose timestamp is %s older than the watch: it is reported',
  async (_, ageMs) => {
    await withCluster(
      { seed: 'timestamp', node: { partitionBits: 10, antiEntropy: false } },
      async (cluster) => {
        const client = await connectClient(cluster)
        await cluster.run(client.set('seat', 'ann', { ifAbsent: true }))
        await cluster.advance(100)
        const timestamp = Math.floor(cluster.clientPorts('clock').clock.wallMs())
        await cluster.advance(ageMs)
        // A round that changes nothing stores the value again, under a later ballot.
        const { serial } = partsOf(cluster, 0)
        const deadlineMs = cluster.node(0).context.nowMs() + 5_000
        await cluster.run(serial.run(Buffer.from('seat'), () => ({ result: 0 }), deadlineMs))
        await cluster.advance(100)
        const events = await follow(cluster, 0)
        await cluster.run(client.set('seat', 'bob', { timestamp, consistency: 'ONE' }))
        await cluster.advance(3_000)
        expect(await cluster.run(client.get('seat'))).toBe('bob')
        expect(events).toEqual(['seat=bob'])
      },
    )
  },
)
