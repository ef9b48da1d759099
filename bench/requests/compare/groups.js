/**
 * What is measured: groups of workloads, each with the systems that it compares, ours first. The
 * titles of workloads name rows of the tables.
 */
const { withCheckout } = require('./systems')

const KIB = 1_024
const HALF_AND_HALF = 'half gets, half sets'
const HALF_OF_PEAK = 'half gets, half sets, at half of peak'
const SOAK_SLICES = 15
/** A few percent of what a node answers: what delays them is the other work. */
const SMALL_GETS_RATE = 2_000
const SMALL_GETS_SLOWED = 'p99 of the gets, beside sets over alone'
const SIZES = { '64 KiB': 64 * KIB, '1 MiB': KIB * KIB, '8 MiB': 8 * KIB * KIB }
/** 256 calls with values of 8 MiB would be 2 GB on their way. */
const SIZES_IN_FLIGHT = 8

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))

const GROUPS = [
  {
    name: 'start',
    title: 'Start, and then at rest',
    showsMemory: true,
    systems: [
      'cassio',
      'redis',
      'etcd',
      'ceiling',
      'cassio x3',
      'redis x3',
      'etcd x3',
      'ceiling x3',
    ],
    async run(session) {
      await pause(session.settings.idleMs)
      session.report('from start to first answer', { ms: session.running.startMs })
      session.report('resident memory of all nodes, idle', { memoryMb: session.residentMb() })
    },
  },
  {
    name: 'one-node',
    title: 'One node, redis-benchmark -c 50 -d 100 -r 100000',
    systems: ['cassio', 'redis', 'ceiling'],
    byRedisBenchmark: true,
    run: pipelines,
  },
  {
    name: 'values',
    title: 'One node, larger values, redis-benchmark -c 50 -P 16 -r 10000',
    systems: ['cassio', 'redis', 'ceiling'],
    byRedisBenchmark: true,
    /** Or they would come to 1 GB, which is another thing to measure. */
    keysMax: 10_000,
    async run(session) {
      for (const kib of [1, 10]) {
        const valueBytes = kib * KIB
        await session.fillByRedisBenchmark(valueBytes)
        for (const command of ['set', 'get']) {
          const title = `${command.toUpperCase()}, ${kib} KiB`
          await session.measureByRedisBenchmark(title, { command, depth: 16, valueBytes })
        }
      }
    },
  },
  {
    name: 'three-nodes',
    title: 'Three nodes, redis-benchmark -c 50 -d 100 -r 100000, all through one of them',
    systems: ['cassio x3', 'ceiling x3', 'redis x3'],
    byRedisBenchmark: true,
    run: pipelines,
  },
  {
    name: 'sdk-one',
    title: 'One node, through its Node client',
    systems: ['cassio', 'redis', 'etcd', 'ceiling'],
    async run(session) {
      await session.connect()
      await session.closedLoop('set', { reads: 0 })
      await session.closedLoop('get', { reads: 1 })
      await session.closedLoop(HALF_AND_HALF, { reads: 0.5 })
      await session.closedLoop('95 % gets', { reads: 0.95 })
      await session.closedLoop('95 % gets, Zipfian', { reads: 0.95, choice: 'zipfian' })
      await session.disconnect()
    },
  },
  {
    name: 'sdk-three',
    title: 'Three nodes, through their Node client',
    systems: [
      ...['cassio x3 group', 'redis x3 WAIT', 'redis x3 WAIT gathered'],
      ...['etcd x3', 'cassandra x3'],
    ],
    async run(session) {
      await session.connect()
      await session.closedLoop('set', { reads: 0 })
      await session.closedLoop('get', { reads: 1 })
      const { rate } = await session.closedLoop(HALF_AND_HALF, { reads: 0.5 })
      await session.openLoop(HALF_OF_PEAK, { reads: 0.5, rate: rate / 2 })
      await session.disconnect()
      if (!session.hasLevels) return
      for (const consistency of ['ALL', 'ONE']) {
        await session.connect({ consistency })
        await session.closedLoop(`set, ${consistency}`, { reads: 0 })
        await session.closedLoop(`get, ${consistency}`, { reads: 1 })
        await session.disconnect()
      }
      await session.connect()
      await session.closedLoop('set, QUORUM after ONE', { reads: 0 })
      await session.disconnect()
    },
  },
  {
    name: 'sdk-values',
    title: 'Three nodes, values of 10 KiB, through their Node client',
    systems: ['cassio x3 group', 'redis x3 WAIT', 'etcd x3', 'cassandra x3'],
    /** 100 MB on each node, and what is set again until tables are merged. */
    keysMax: 10_000,
    everyRound: true,
    async run(session) {
      await session.connect({ valueBytes: 10 * KIB })
      await session.closedLoop('set', { reads: 0 })
      await session.closedLoop('get', { reads: 1 })
      await session.closedLoop(HALF_AND_HALF, { reads: 0.5 })
      await session.disconnect()
    },
  },
  {
    name: 'beside',
    title: 'One node, small gets at a fixed rate, alone and beside sets of 10 KiB',
    systems: ['cassio', 'redis'],
    keysMax: 10_000,
    async run(session) {
      // So long that tables are flushed and merged meanwhile, and that more than a few calls are slower than p99.
      const ms = 4 * session.settings.measureMs
      const gets = { reads: 1, rate: SMALL_GETS_RATE, ms }
      await session.connect()
      const alone = await session.openLoop('gets of 100 bytes, alone', gets)
      const other = session.another()
      await other.connect({ valueBytes: 10 * KIB })
      // As long: the first second goes to memory alone, and half of that may be more than disks take for long.
      const { rate } = await other.closedLoop('sets of 10 KiB, at peak', { reads: 0, ms })
      const sets = { reads: 0, rate: rate / 2, ms: 1.5 * ms, isShared: true }
      const getsBeside = async () => {
        await pause(ms / 4)
        return session.openLoop('gets of 100 bytes, beside sets', { ...gets, isShared: true })
      }
      const [beside] = await Promise.all([
        getsBeside(),
        other.openLoop('sets of 10 KiB, at half of peak', sets),
      ])
      session.report(SMALL_GETS_SLOWED, { ratio: beside.p99 / alone.p99 })
      await other.disconnect()
      await session.disconnect()
    },
  },
  {
    name: 'sizes',
    title: `One node, values of 64 KiB to 8 MiB, ${SIZES_IN_FLIGHT} calls in flight, through its Node client`,
    systems: ['cassio 16 MiB', 'redis'],
    async run(session) {
      for (const [size, valueBytes] of Object.entries(SIZES)) {
        const keys = Math.ceil(session.settings.sizeBytes / valueBytes)
        await session.connect({ valueBytes, keys, inFlight: SIZES_IN_FLIGHT })
        await session.closedLoop(`set, ${size}`, { reads: 0 })
        await session.closedLoop(`get, ${size}`, { reads: 1 })
        await session.disconnect()
      }
    },
  },
  {
    name: 'atomic',
    title: 'Three nodes, what a majority decides on, through their Node client',
    systems: ['cassio x3 group', 'etcd x3', 'cassandra x3'],
    keysMax: 10_000,
    async run(session) {
      const ofKeys = session.settings.keys
      await session.connect()
      await session.atomic('increments, many keys', { call: 'increment', ofKeys })
      await session.atomic('increments, one key', { call: 'increment', ofKeys: 1, inFlight: 16 })
      await session.atomic('locks taken and given back, many', { call: 'lock', ofKeys })
      await session.atomic('locks taken and given back, one', {
        ...{ call: 'lock', ofKeys: 1, inFlight: 1 },
      })
      await session.disconnect()
    },
  },
  {
    name: 'transactions',
    title: 'Three nodes, transactions that read and change two keys, through their Node client',
    systems: ['cassio x3 group', 'etcd x3'],
    keysMax: 10_000,
    async run(session) {
      const ofKeys = session.settings.keys
      await session.connect()
      await session.atomic('transfers, one at a time', { call: 'transfer', ofKeys, inFlight: 1 })
      await session.atomic('transfers, many keys', { call: 'transfer', ofKeys })
      await session.atomic('transfers, two keys', { call: 'transfer', ofKeys: 2, inFlight: 16 })
      await session.disconnect()
    },
  },
  {
    name: 'compaction',
    title: 'Three nodes, values of 1 KiB, while tables are flushed and merged',
    systems: ['cassio x3 group'],
    async run(session) {
      await session.connect({ valueBytes: KIB })
      const { rate } = await session.closedLoop(HALF_AND_HALF, { reads: 0.5 })
      const merged = session.watchTables()
      const ms = session.settings.compactionMs
      let count = 0
      try {
        await session.openLoop(HALF_OF_PEAK, { reads: 0.5, rate: rate / 2, ms })
      } finally {
        count = merged()
      }
      session.report('tables merged away meanwhile', { count })
      await session.disconnect()
    },
  },
  {
    name: 'soak',
    title: 'Three nodes, half gets and half sets for long',
    systems: ['cassio x3 group'],
    once: true,
    showsMemory: true,
    async run(session) {
      const ms = (session.settings.soakMinutes * 60_000) / SOAK_SLICES
      await session.connect()
      for (let slice = 1; slice <= SOAK_SLICES; slice += 1) {
        await session.closedLoop(soakTitle(slice), { reads: 0.5, ms })
      }
      await session.disconnect()
    },
  },
].map((group) => ({ ...group, systems: withCheckout(group.systems) }))

async function pipelines(session) {
  await session.fillByRedisBenchmark(100)
  for (const depth of [1, 16, 64]) {
    for (const command of ['set', 'get']) {
      const title = `${command.toUpperCase()}, depth ${depth}`
      await session.measureByRedisBenchmark(title, { command, depth, valueBytes: 100 })
    }
  }
}

const soakTitle = (slice) => `slice ${slice} of ${SOAK_SLICES}`

module.exports = { GROUPS }
