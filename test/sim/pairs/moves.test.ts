/** Self-repair beside moves, lanes, datacenters and full disks. */
import { partsOf } from '../../../packages/kv/test/replication/transactions/internals'
import { deepTest } from '../../tiers'
import { Stage } from './stage'

type Step = (stage: Stage) => Promise<unknown>

const moving = (stage: Stage, name: string) =>
  stage.until(() => [...stage.lanes.map.rows.values()].some(({ move }) => move?.stage === name))

async function beginRebuild(stage: Stage, machine: number, lane: number): Promise<void> {
  stage.load()
  await stage.lose(machine, lane, 'MANIFEST')
  await moving(stage, 'joining')
}

async function withCores(stage: Stage, machine: number, cores: number): Promise<void> {
  const { lanes } = stage
  await lanes.restart(machine, cores)
  await lanes.connected()
  // Damage is noticed only in files that are older than a second.
  await stage.sleep(2_000)
}

async function switchCores(stage: Stage, machine: number, cores: number): Promise<void> {
  await withCores(stage, machine, cores)
  await stage.change({ add: [stage.lanes.contactPoints[machine]!] })
}

/** The first machines are in the home, east. Each machine has a replica of every key. */
function inDatacenters(cores: number[], inEast = 2): Promise<Stage> {
  const replicas = `east=${inEast},west=${cores.length - inEast}`
  const optionsOf = (at: number) => ({
    datacenter: at < inEast ? 'east' : 'west',
    replicas,
    home: 'east',
  })
  return Stage.start({ cores, optionsOf })
}

async function newMachine({ lanes }: Stage): Promise<string> {
  const machine = await lanes.join(2)
  return lanes.contactPoints[machine]!
}

/** Each change concerns machine 0. It has the cores of the founders, and the step that begins it. */
const CHANGES = {
  split: [[1, 1, 1], (stage) => switchCores(stage, 0, 2)],
  merge: [[2, 1, 1], (stage) => switchCores(stage, 0, 1)],
  'split at RF 2': [[1, 1], (stage) => switchCores(stage, 0, 2)],
  'merge at RF 2': [[2, 1], (stage) => switchCores(stage, 0, 1)],
  join: [[2, 1, 1], async (stage) => stage.change({ add: [await newMachine(stage)] })],
  drain: [[2, 1, 1, 1], (stage) => stage.change({ drain: [stage.lanes.contactPoints[0]!] })],
  replacement: [
    [2, 1, 1],
    async (stage) =>
      stage.change({
        replace: [{ old: stage.lanes.contactPoints[0]!, by: await newMachine(stage) }],
      }),
  ],
  'higher factor': [[2, 1, 1, 1], (stage) => stage.change({ replicationFactor: 4 })],
  'lower factor': [[2, 1, 1], (stage) => stage.change({ replicationFactor: 2 })],
} satisfies Record<string, [number[], Step]>

async function badBlock(stage: Stage, machine: number, lane: number): Promise<void> {
  const { store } = partsOf(stage.lanes.cluster, stage.lanes.indexOf(machine, lane))
  const disk = stage.disk(machine, lane)
  await store.flush()
  for (const path of disk.paths()) if (path.endsWith('.table')) disk.flipBit(path, 800)
  await store.verify()
}

const DAMAGES = {
  'lane 0 loses its store': (stage) => stage.lose(0, 0, 'MANIFEST'),
  'lane 1 loses its store': (stage) => stage.lose(0, 1, 'MANIFEST'),
  'both lanes lose all records': (stage) =>
    Promise.all([
      stage.lose(0, 0, 'MANIFEST', 'raft', 'cluster-map'),
      stage.lose(0, 1, 'MANIFEST', 'cluster-map'),
    ]),
  'lane 0 has a bad block': (stage) => badBlock(stage, 0, 0),
  'lane 1 has a bad block': (stage) => badBlock(stage, 0, 1),
  'another machine loses its store': (stage) => stage.lose(1, 0, 'MANIFEST'),
} satisfies Record<string, Step>

const ALL = Object.keys(CHANGES).flatMap((change) =>
  Object.keys(DAMAGES)
    // Two machines have one voter, whose loss needs an operator.
    .filter((damage) => !(change.endsWith('RF 2') && damage.endsWith('records')))
    .map((damage) => [change, damage]),
) as [keyof typeof CHANGES, keyof typeof DAMAGES][]

deepTest.each(ALL)('lanes: during a %s, %s: both end', async (change, damage) => {
  const [cores, begin] = CHANGES[change]
  await using stage = await Stage.start({
    cores,
    node: { replicationFactor: Math.min(3, cores.length) },
  })
  await stage.run(async () => {
    stage.load()
    await Promise.all([begin(stage), moving(stage, 'joining')])
    await DAMAGES[damage](stage)
    await stage.expectWhole()
  })
})

test('moves: the target finds a bad block in what it has copied: it copies again', async () => {
  await using stage = await Stage.start({ cores: [1], node: { replicationFactor: 1 } })
  await stage.run(async () => {
    const machine = await stage.lanes.join(1)
    await stage.lanes.connected()
    const add = [stage.lanes.contactPoints[machine]!]
    await Promise.all([stage.change({ add, replicationFactor: 2 }), moving(stage, 'joining')])
    // The comparison waits for the other node until the block is damaged.
    stage.lanes.cluster.pause(0)
    await badBlock(stage, machine, 0)
    stage.lanes.cluster.resume(0)
    await stage.expectWhole()
  })
})

deepTest.each([
  [[1, 1, 1], 2],
  [[2, 1, 1], 1],
  [[1, 1], 2],
  [[2, 1], 1],
])(
  'lanes: the first of %j switches to %d cores during its rebuild: both end',
  async (cores, to) => {
    await using stage = await Stage.start({ cores, node: { replicationFactor: cores.length } })
    await stage.run(async () => {
      await withCores(stage, 0, to)
      await beginRebuild(stage, 0, 0)
      await stage.change({ add: [stage.lanes.contactPoints[0]!] })
      expect(stage.lanes.node(0).unreadiness()).toMatch('repairs itself')
      await stage.expectWhole()
    })
  },
)

deepTest('lanes: a machine gets a copy from before its split: lane 1 is replaced', async () => {
  await using stage = await Stage.start({ cores: [1, 1, 1] })
  const { lanes } = stage
  await stage.run(async () => {
    const copy = stage.copy(0)
    stage.load()
    await switchCores(stage, 0, 2)
    await stage.sleep(25_000)
    const old = lanes.node(0, 1).nodeId
    await stage.rollBack(0, [...copy, new Map()])
    await stage.change({ replace: [{ old, by: lanes.node(0, 1).nodeId }] })
    await stage.expectWhole()
  })
})

deepTest(
  'keyspaces: one is dropped, and one purged and its number reused, during a rebuild',
  async () => {
    await using stage = await Stage.start({ cores: [1, 1, 1] })
    const { client } = stage
    const patient = { timeoutMs: 20_000 }
    await stage.run(async () => {
      for (const name of ['purged', 'dropped']) {
        await client.keyspaces.create(name, patient)
        await client.keyspace(name).set('key', name)
      }
      await stage.sleep(2_000)
      await beginRebuild(stage, 0, 0)
      await client.keyspaces.drop('dropped', patient)
      await client.keyspaces.drop('purged', { purge: true, ...patient })
      await client.keyspaces.create('later', patient)
      await stage.expectWhole()
      await client.keyspaces.undrop('dropped', patient)
      const read = (name: string) => client.keyspace(name).get('key', { consistency: 'ALL' })
      expect([await read('dropped'), await read('later')]).toEqual(['dropped', undefined])
    })
  },
)

deepTest.each([
  ['nothing', undefined],
  ['a join', CHANGES.join[1]],
  ['a change of factor', CHANGES['lower factor'][1]],
  ['a merge of its lanes', CHANGES.merge[1]],
])('lanes: a machine gets a copy of its directory from before %s', async (_, begin) => {
  await using stage = await Stage.start({ cores: [2, 1, 1] })
  await stage.run(async () => {
    const copy = stage.copy(0)
    stage.load()
    await begin?.(stage)
    await stage.sleep(25_000)
    await stage.rollBack(0, copy).catch((error) => expect(error.message).toMatch('removed'))
    await stage.expectWhole()
  })
})

deepTest.each([
  ['the home', 0, { home: ['west'] }],
  ['the next home', 2, { home: ['west'] }],
  ['the home', 0, { factors: { east: 1 } }],
  ['the other datacenter', 2, { factors: { west: 1 } }],
  ['the other datacenter', 2, { factors: { east: 1 } }],
])('datacenters: a lane of %s (machine %d) rebuilds during %j', async (_, machine, change) => {
  await using stage = await inDatacenters([2, 1, 2, 1])
  await stage.run(async () => {
    await beginRebuild(stage, machine, 1)
    await stage.change(change)
    await stage.expectWhole()
  })
})

deepTest.each([{ home: ['west'] }, { factors: { east: 1 } }])(
  'datacenters: a machine in each of them splits during %j',
  async (change) => {
    await using stage = await inDatacenters([1, 1, 1, 1])
    await stage.run(async () => {
      for (const machine of [0, 2]) await withCores(stage, machine, 2)
      stage.load()
      const add = [0, 2].map((machine) => stage.lanes.contactPoints[machine]!)
      await Promise.all([stage.change({ add }), moving(stage, 'copying')])
      await stage.change(change)
      await stage.expectWhole()
    })
  },
)

deepTest.each([
  ['a split', 3, (stage: Stage) => switchCores(stage, 1, 2)],
  ['a rebuild', 3, (stage: Stage) => stage.lose(1, 0, 'MANIFEST')],
  ['a rebuild', 2, (stage: Stage) => stage.lose(1, 0, 'MANIFEST')],
])(
  'datacenters: the home is lost during %s in the other one, with %d replicas',
  async (_, factor, begin) => {
    await using stage = await inDatacenters(Array(1 + factor).fill(1), 1)
    await stage.run(async () => {
      await Promise.all([begin(stage), moving(stage, 'copying')])
      stage.lanes.kill(0)
      await stage.sleep(15_000)
      await stage.change({ lost: ['east'], home: ['west'], acceptLoss: true })
      if (factor === 2) {
        // Two of three replicas are gone, so an operator decides.
        stage.accept(1)
        await stage.lanes.startLane(1, 0)
        await stage.until(() => stage.lanes.map.rows.size === 0, 500)
        await stage.client.repair({ timeoutMs: 60_000 })
      }
      stage.load()
      await stage.expectWhole()
    })
  },
)

test('full disk: the files that were set aside leave no space for the rebuild: they are deleted', async () => {
  await using stage = await Stage.start({
    cores: [1, 1, 1],
    node: { diskReserveBytes: 2 ** 20, memtableBytes: 2 ** 20 },
  })
  await stage.run(async () => {
    const { random } = stage.lanes.cluster.clientPorts()
    for (let i = 0; i < 100; i += 1)
      await stage.client.set(`large-${i}`, Buffer.from(random.bytes(100_000)))
    await stage.sleep(2_000)
    const disk = stage.disk(0)
    disk.faults.quotaBytes = disk.usedBytes + 5 * 2 ** 20
    await stage.lose(0, 0, 'MANIFEST')
    await stage.expectWhole()
  })
})

deepTest.each(['promises', 'raft', 'cluster-map', 'MANIFEST'])(
  'full disk: a lane loses %s while no byte is free: it is whole once there is space',
  async (file) => {
    await using stage = await Stage.start({ cores: [2, 1, 1] })
    await stage.run(async () => {
      stage.load()
      const disk = stage.disk(0)
      disk.faults.quotaBytes = disk.usedBytes
      await stage.lose(0, 0, file)
      await stage.sleep(30_000)
      disk.faults.quotaBytes = Number.POSITIVE_INFINITY
      await stage.expectWhole()
    })
  },
)
