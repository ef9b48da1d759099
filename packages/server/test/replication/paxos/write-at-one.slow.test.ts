import type { CassioClient } from '@cassiopeia/client'
import {
  isSerial,
  isTombstone,
  keyHash,
  NEVER,
  NO_STAMP,
  STAMP_BYTES,
  WriteMode,
} from '@cassiopeia/protocol'
import { byTier, deepOnly } from '../../../../../test/tiers'
import type { SimulatedCluster } from '../../../src'
import { advance } from '../../../src/replication/paxos/operations/advance'
import { connectClient, withCluster } from '../../node/support'
import { RespClient } from '../../protocols/redis/resp-client'
import { type Internal, partsOf } from '../transactions/internals'

type Step = (client: CassioClient, cluster: SimulatedCluster) => Promise<unknown>

const KEY = Buffer.from('k')

interface Stages {
  readonly old?: { readonly value: string; readonly ttlMs?: number }
  readonly write?: Step
  readonly read?: Step
}

const readAtAll: Step = (client, cluster) => cluster.run(client.get('k', { consistency: 'ALL' }))
const readLater: Step = async (client, cluster) => {
  await cluster.advance(10_000)
  return cluster.run(client.get('k', { consistency: 'SERIAL' }))
}
const setAtOne: Step = (client, cluster) =>
  cluster.run(client.set('k', 'new', { consistency: 'ONE' }))

/** Returns what is left of a write that only node 2 had while the others served `meanwhile`. */
async function valueAfter(
  meanwhile: Step,
  { old = { value: 'old' }, write = setAtOne, read = readLater }: Stages = {},
): Promise<unknown> {
  let value: unknown
  await withCluster(
    { nodes: 3, seed: 7, node: { partitionBits: byTier(10, 12) } },
    async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', old.value, { consistency: 'ALL', ttlMs: old.ttlMs }))
      cluster.partition([
        [0, 1],
        [2, 'client'],
      ])
      await cluster.advance(6_000)
      await write(client, cluster)
      cluster.heal()
      cluster.partition([[0, 1], [2]])
      await cluster.advance(6_000)
      await meanwhile(client, cluster)
      cluster.heal()
      value = await read(client, cluster)
      await cluster.run(client.disconnect())
    },
  )
  return value
}

/** Runs a round with this effect through node 0. */
function round(effect: object = {}): Step {
  return (_, cluster) => {
    const { serial, time } = partsOf(cluster, 0)
    const options = { mayRepeat: true, seesLocks: true, comesBack: false }
    return cluster.run(
      serial.run(KEY, () => ({ result: null, ...effect }), time.refresh() + 5_000, options),
    )
  }
}

/** Runs `step` while no replica begins a round for the write. */
function beforeRescue(step: Step): Step {
  return async (client, cluster) => {
    for (const node of [0, 1, 2]) partsOf(cluster, node).local.weakGuard.rescue = () => {}
    await cluster.advance(5_000)
    return step(client, cluster)
  }
}

function byRedis(...words: string[]): Step {
  return async (_, cluster) => cluster.run((await RespClient.dial(cluster)).ask(...words))
}

test.each<[string, Step]>([
  ['ifAbsent', (client, cluster) => cluster.run(client.set('k', 'other', { ifAbsent: true }))],
  ...deepOnly<[string, Step]>([
    'ifStamp',
    (client, cluster) => cluster.run(client.del('k', { ifStamp: '1' })),
  ]),
  ['SERIAL', (client, cluster) => cluster.run(client.get('k', { consistency: 'SERIAL' }))],
  ['SET NX', byRedis('SET', 'k', 'other', 'NX')],
  ...deepOnly<[string, Step]>(['SETNX', byRedis('SETNX', 'k', 'other')]),
  ['LPOP of a string', byRedis('LPOP', 'k')],
])(
  'write at ONE: the majority has missed it, and %s changes nothing: no round is needed',
  async (_, step) => {
    const meanwhile: Step = async (client, cluster) => {
      await step(client, cluster)
      const { cell } = await cluster.run<{ cell: Buffer }>(
        partsOf(cluster, 0).serial.lookUpCell(KEY),
      )
      expect(isSerial(cell, 0)).toBe(false)
    }
    expect(await valueAfter(meanwhile, { read: readAtAll })).toBe('new')
  },
)

describe('write at ONE: a round has missed it', () => {
  test('the round changes nothing: the write stays', async () => {
    expect(await valueAfter(byRedis('INCR', 'k'))).toBe('new')
  })

  test('the round changes the key: the change wins', async () => {
    expect(await valueAfter(byRedis('APPEND', 'k', 'er'))).toBe('older')
  })

  test('a delete with a timestamp, and its replica restarts: it stays', async () => {
    const write: Step = async (client, cluster) => {
      const timestamp = Math.floor(cluster.clientPorts().clock.wallMs())
      await cluster.run(client.del('k', { consistency: 'ONE', timestamp }))
      await cluster.run(cluster.restart(2))
    }
    expect(await valueAfter(round(), { write })).toBeUndefined()
  })

  test('its replica must read the key from disk: it stays', async () => {
    const write: Step = (client, cluster) => {
      partsOf(cluster, 2).store.readNow = () => false
      return setAtOne(client, cluster)
    }
    expect(await valueAfter(round(), { write })).toBe('new')
  })

  test.each([3, 1_000_000])(
    'the older value of %d bytes expires and is compacted: it stays',
    async (bytes) => {
      const meanwhile: Step = async (client, cluster) => {
        await round()(client, cluster)
        for (const ms of [0, 10_000]) {
          await cluster.advance(ms)
          for (const node of [0, 1]) await cluster.run(partsOf(cluster, node).store.compact())
        }
        const { cell } = await cluster.run<{ cell: Buffer }>(
          partsOf(cluster, 0).serial.lookUpCell(KEY),
        )
        expect(isTombstone(cell, 0)).toBe(true)
      }
      const old = { value: 'x'.repeat(bytes), ttlMs: 18_000 }
      expect(await valueAfter(meanwhile, { old })).toBe('new')
    },
  )

  const change = { tokens: [NO_STAMP], mayRepeat: true, run: () => ({ next: null, result: null }) }
  test.each<[string, Internal[]]>([
    ['round', []],
    ['change', [change]],
  ])('an undecided %s has replaced its only copy: it stays', async (_, tasks) => {
    const write: Step = async (client, cluster) => {
      await setAtOne(client, cluster)
      const { serial, stamper, local, time } = partsOf(cluster, 2)
      const [partition, hash] = [serial.partitionOf(KEY), keyHash(KEY, 0, KEY.length)]
      const ballot = Buffer.alloc(STAMP_BYTES)
      stamper.stamp(ballot, 0)
      const newest = serial.sole.find(KEY, partition, hash).cell
      const { cell } = advance({
        key: KEY,
        newest,
        forgotten: NEVER,
        ballot,
        tasks,
        wallMs: time.wallMs,
      })
      expect(
        local.write(WriteMode.write, cell, 0, partition, hash, { onWritten() {} }, 0),
      ).toBeUndefined()
    }
    expect(await valueAfter(round(), { write })).toBe('new')
  })

  test('a read at ALL comes first: it returns the write', async () => {
    const read: Step = (client, cluster) => {
      const { replica } = partsOf(cluster, 2).serial.steps.parts
      // No round learns of the write by its prepare.
      replica.prepare = () => {}
      return readAtAll(client, cluster)
    }
    expect(await valueAfter(round(), { read: beforeRescue(read) })).toBe('new')
  })

  test.each(['scan', 'keys'] as const)(
    '%s at ALL comes first: a deleted key is absent',
    async (method) => {
      const write: Step = (client, cluster) => cluster.run(client.del('k', { consistency: 'ONE' }))
      const list: Step = (client, cluster) =>
        cluster.run(async () => {
          const options = { consistency: 'ALL' } as const
          const listed = method === 'scan' ? client.scan(options) : client.keys(options)
          for await (const found of listed) return found
          return 'none'
        })
      expect(await valueAfter(round(), { write, read: beforeRescue(list) })).toBe('none')
    },
  )

  test('the round has locked the key, and the majority now needs its replica: it is unlocked', async () => {
    const lock = { transaction: '1'.repeat(32), recordKey: Buffer.from('record') }
    const read: Step = async (client, cluster) => {
      for (const node of [0, 1, 2]) partsOf(cluster, node).serial.onLocked = () => {}
      cluster.partition([[0, 2, 'client'], [1]])
      await cluster.advance(5_000)
      await round({ lock: null })(client, cluster)
      return cluster.run(client.get('k'))
    }
    expect(await valueAfter(round({ lock }), { read })).toBe('new')
  })
})

test('write at QUORUM: it has failed, and a round has missed it: it never appears', async () => {
  await withCluster({ nodes: 3, seed: 7, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const redis = await RespClient.dial(cluster, 2)
    await cluster.run(client.set('k', 'old', { consistency: 'ALL' }))
    cluster.partition([[0, 1], [2]])
    await cluster.run(redis.ask('SET', 'k', 'new'))
    expect(String(partsOf(cluster, 2).serial.readAtHand(KEY, 0).value.bytes)).toBe('new')
    await round()(client, cluster)
    cluster.heal()
    expect(await readLater(client, cluster)).toBe('old')
    await cluster.run(client.disconnect())
  })
})
