import type { CassioClient } from '@cassiopeia/client'
import {
  CELL_STAMP_AT,
  ConsistencyLevel,
  cellBytes,
  cellValue,
  isSerial,
  isTombstone,
  keyHash,
  NEVER,
  NO_STAMP,
  STAMP_BYTES,
  ValueKind,
  WriteMode,
  writeCell,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { byTier, deepOnly } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { readAsSerial } from '../../../src/replication/coordinator/plain-operations'
import { advance } from '../../../src/replication/paxos/operations/advance'
import { askReplica, Step as PaxosStep, StepKind } from '../../../src/replication/paxos/steps/step'
import { isWeakCell, markStrength } from '../../../src/replication/replica/weak-writes'
import { connectClient, withCluster } from '../../node/support'
import { type Internal, partsOf } from '../transactions/internals'

type Step = (client: CassioClient, cluster: SimulatedCluster) => Promise<unknown>

const KEY = Buffer.from('k')
const NO_HINTS = { hintBytesMax: 0 }

interface Stages {
  readonly old?: { readonly value: string; readonly ttlMs?: number } | null
  readonly write?: Step
  readonly read?: Step
  readonly node?: { readonly hintBytesMax?: number; readonly repairLagMs?: number }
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
  { old = { value: 'old' }, write = setAtOne, read = readLater, node }: Stages = {},
): Promise<unknown> {
  let value: unknown
  await withCluster(
    { nodes: 3, seed: 7, node: { partitionBits: byTier(10, 12), ...node } },
    async (cluster) => {
      const client = await connectClient(cluster)
      if (old)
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
        partsOf(cluster, 0).serial.lookUpCell(KEY, Number.POSITIVE_INFINITY),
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

  // Otherwise the coordinator's own hint would save the write, whatever the replica does.
  test('the round changes nothing, and repair comes without hints: the write stays', async () => {
    const read: Step = async (client, cluster) => {
      await cluster.advance(5_000)
      await cluster.run(client.repair())
      return readLater(client, cluster)
    }
    expect(await valueAfter(round(), { read, node: NO_HINTS })).toBe('new')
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
          partsOf(cluster, 0).serial.lookUpCell(KEY, Number.POSITIVE_INFINITY),
        )
        expect(isTombstone(cell, 0)).toBe(true)
      }
      const old = { value: 'x'.repeat(bytes), ttlMs: 18_000 }
      expect(await valueAfter(meanwhile, { old })).toBe('new')
    },
  )

  const change = { tokens: [NO_STAMP], mayRepeat: true, run: () => ({ next: null, result: null }) }
  test.each<[string, Internal[], Stages]>([
    ['round', [], { node: NO_HINTS }],
    ['change', [change], {}],
  ])('an undecided %s has replaced its only copy: it stays', async (_, tasks, stages) => {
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
    expect(await valueAfter(round(), { ...stages, write, read: readAtAll })).toBe('new')
  })

  test('a read at ALL comes first: it returns the write', async () => {
    const read: Step = (client, cluster) => {
      const { replica } = partsOf(cluster, 2).serial.steps.parts
      // No round learns of the write by its prepare.
      replica.prepare = () => {}
      return readAtAll(client, cluster)
    }
    expect(await valueAfter(round(), { read: beforeRescue(read), node: NO_HINTS })).toBe('new')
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
      expect(await valueAfter(round(), { write, read: beforeRescue(list), node: NO_HINTS })).toBe(
        'none',
      )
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

describe('write at ONE: a failed write has replaced its only copy', () => {
  /** Stores a plain write on one node alone. */
  async function storeAlone(
    cluster: SimulatedCluster,
    text: string,
    isWeak: boolean,
    node = 2,
  ): Promise<unknown> {
    const { serial, stamper, local } = partsOf(cluster, node)
    const cell = Buffer.alloc(cellBytes(KEY.length, text.length))
    writeCell(cell, 0, KEY, Buffer.from(text), 0, ValueKind.text)
    while (!stamper.stamp(cell, CELL_STAMP_AT))
      await new Promise((resolve) => stamper.whenReady(resolve))
    markStrength(cell, 0, isWeak)
    const place = [serial.partitionOf(KEY), keyHash(KEY, 0, KEY.length)]
    return new Promise((onWritten) =>
      local.write(WriteMode.write, cell, 0, ...place, { onWritten, onWriteFailed: onWritten }, 0),
    )
  }
  const fail: Step = (_, cluster) => cluster.run(storeAlone(cluster, 'failed', false))
  const overtakenTwice: Step = (client, cluster) => {
    const { local } = partsOf(cluster, 2)
    const write = local.write.bind(local)
    let overtakes = 2
    local.write = (mode: WriteMode, cell: Buffer, at: number, ...rest: unknown[]) => {
      if (isWeakCell(cell, at) && overtakes-- > 0) void storeAlone(cluster, 'failed', false)
      return write(mode, cell, at, ...rest)
    }
    return setAtOne(client, cluster)
  }
  const pause: Step = (_, cluster) => cluster.advance(5_000)
  const inTurn =
    (...steps: Step[]): Step =>
    async (client, cluster) => {
      let last: unknown
      for (const step of steps) last = await step(client, cluster)
      return last
    }

  test.each<[string, Step]>([
    ['after it was stored', inTurn(setAtOne, pause, fail)],
    ['before it was stored', overtakenTwice],
  ])('%s: a round does not undo it', async (_, write) => {
    expect(await valueAfter(round(), { write, read: readAtAll })).toBe('new')
  })

  test('a read at ALL becomes a round before the hints arrive: it waits for them', async () => {
    const read: Step = async (_, cluster) => {
      const { carrier, hints } = partsOf(cluster, 2)
      const delay = jest.spyOn(carrier, 'isLive').mockReturnValue(false)
      await cluster.advance(5_000)
      const { serial, time } = partsOf(cluster, 0)
      const found = new Promise((resolve, onFailed) => {
        const onFound = (_: number, cell: Buffer) => resolve(String(cellValue(cell, 0)))
        const requester = { onFound, onFailed } as Internal
        readAsSerial(serial, KEY, requester, 0, time.refresh() + 2_000, ConsistencyLevel.ALL)
      })
      await cluster.advance(100)
      delay.mockRestore()
      hints.wake()
      return cluster.run(found)
    }
    expect(await valueAfter(round(), { write: inTurn(setAtOne, fail), read })).toBe('new')
  })

  /** Holds back the hints of node 2, except for the nodes in `open`, while `step` runs. */
  function beforeHints(step: (open: Set<number>) => Step): Step {
    return async (client, cluster) => {
      const { carrier } = partsOf(cluster, 2)
      const open = new Set<number>()
      const delay = jest
        .spyOn(carrier, 'isLive')
        .mockImplementation((id) => open.has(cluster.contactPoints.indexOf(carrier.addressOf(id))))
      await inTurn(pause, step(open))(client, cluster)
      delay.mockRestore()
      return readAtAll(client, cluster)
    }
  }
  const repair: Step = (client, cluster) => cluster.run(client.repair())

  test('failed writes dominate its hints, and rounds undo these too: it stays', async () => {
    const read = beforeHints((open) => async (client, cluster) => {
      for (const node of [0, 1]) {
        await cluster.run(storeAlone(cluster, 'failed', false, node))
        open.add(node)
        await inTurn(pause, pause)(client, cluster)
        const { replica } = partsOf(cluster, node).serial.steps.parts
        const silence = jest.spyOn(replica, 'prepare').mockImplementation(() => {})
        await inTurn(round(), pause)(client, cluster)
        silence.mockRestore()
      }
    })
    const node = { repairLagMs: 600_000 }
    expect(await valueAfter(round(), { write: inTurn(setAtOne, fail), read, node })).toBe('new')
  })

  test.each([
    ['has an older value', {}],
    ['is new', { old: null }],
  ])('repair overtakes its hints, and the key %s: it stays', async (_, stages) => {
    const read = beforeHints(() => repair)
    const write = inTurn(setAtOne, fail, pause)
    expect(await valueAfter(round(), { ...stages, write, read })).toBe('new')
  })

  test('a later delete is purged before its hints arrive: it does not return', async () => {
    const purge: Step = async (client, cluster) => {
      await cluster.run(client.del('k', { consistency: 'ALL' }))
      await inTurn(pause, pause, pause, repair, pause)(client, cluster)
      for (const node of [0, 1, 2]) await cluster.run(partsOf(cluster, node).store.compact())
      const { cell } = await cluster.run<Internal>(
        partsOf(cluster, 0).serial.lookUpCell(KEY, Number.POSITIVE_INFINITY),
      )
      expect(cell).toBeUndefined()
    }
    const read = inTurn(
      beforeHints(() => purge),
      readLater,
    )
    expect(await valueAfter(pause, { read })).toBeUndefined()
  })

  test.each([
    ['is still on its way to the others', 0],
    ['has reached the others after a round', 500],
  ])('it %s: a read at ALL returns it', (_, ms) =>
    withCluster({ nodes: 3, seed: 7, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster)
      const redis = await RespClient.dial(cluster, 2)
      await cluster.run(client.set('k', 'old', { consistency: 'ALL' }))
      await cluster.run(redis.ask('CASSIO.CONSISTENCY', 'ONE'))
      const delayed: (() => void)[] = []
      for (const node of [0, 1]) {
        const { local } = partsOf(cluster, node)
        const write = local.write.bind(local)
        local.write = (mode: WriteMode, cell: Buffer, at: number, ...rest: unknown[]) => {
          if (mode !== WriteMode.write || isSerial(cell, at)) return write(mode, cell, at, ...rest)
          const copy = Buffer.from(cell)
          return void delayed.push(() => write(mode, copy, at, ...rest))
        }
      }
      await cluster.run(redis.ask('SET', 'k', 'new'))
      await fail(client, cluster)
      const { replica } = partsOf(cluster, 2).serial.steps.parts
      jest.spyOn(replica, 'prepare').mockImplementationOnce(() => {})
      await round()(client, cluster)
      if (ms > 0) for (const arrive of delayed) arrive()
      await cluster.advance(ms)
      expect(await readAtAll(client, cluster)).toBe('new')
      await cluster.run(client.disconnect())
    }),
  )

  test('the majority deletes the key: it does not return', async () => {
    const stages = { write: inTurn(setAtOne, fail) }
    expect(await valueAfter(round({ next: null }), stages)).toBeUndefined()
  })

  const cutOff: Step = async (client, cluster) => {
    await cluster.advance(100)
    cluster.partition([
      [0, 1],
      [2, 'client'],
    ])
    await pause(client, cluster)
  }
  const slowOthers: Step = async (_, cluster) => {
    for (const node of [0, 1]) {
      const { local } = partsOf(cluster, node)
      const write = local.write.bind(local)
      local.write = (mode: WriteMode, cell: Buffer, at: number, ...rest: unknown[]) =>
        isWeakCell(cell, at) ? undefined : write(mode, cell, at, ...rest)
    }
    const { replica } = partsOf(cluster, 2).serial.steps.parts
    replica.serve = () => {}
  }
  const overwrite: Step = (client, cluster) =>
    cluster.run(client.set('k', 'newer', { consistency: 'ALL' }))
  const stallReads: Step = async (_, cluster) => {
    for (const node of [0, 1, 2])
      partsOf(cluster, node).serial.read = () => Promise.reject(new Error('timed out'))
  }
  test.each<[string, unknown[], Step]>([
    [
      'a failed write, and reads stall',
      ['unknown', expect.stringMatching(/old|failed/)],
      inTurn(fail, slowOthers, stallReads),
    ],
    ['an acknowledged write, and reads stall', [true, 'newer'], inTurn(overwrite, stallReads)],
    ['a failed write', [false, 'new'], inTurn(fail, slowOthers)],
    ['an acknowledged write', [true, 'newer'], overwrite],
    ['a failed write on a node that is cut off', [true, 'failed'], inTurn(cutOff, fail)],
    [
      'a change on a node that is cut off',
      [true, undefined],
      inTurn(round({ next: null }), cutOff),
    ],
    [
      'a round on a node that is cut off and has no hints',
      ['unknown', 'old'],
      inTurn(round(), cutOff),
    ],
  ])('its timestamp is below %s: the receipt fits the value', async (_, expected, stage) => {
    const node = { partitionBits: 10, ...NO_HINTS }
    await withCluster({ nodes: 3, seed: 7, node }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', 'old', { consistency: 'ONE' }))
      await cluster.advance(100)
      const timestamp = Math.floor(cluster.clientPorts().clock.wallMs()) - 50
      await stage(client, cluster)
      const receipt = await cluster.run(
        client.set('k', 'new', { timestamp, consistency: 'ONE' }).then(
          ({ superseded }) => superseded,
          ({ applied }) => applied,
        ),
      )
      const consistency = receipt === false ? 'QUORUM' : 'ONE'
      expect([receipt, await cluster.run(client.get('k', { consistency }))]).toEqual(expected)
      await cluster.run(client.disconnect())
    })
  })

  test('its timestamp is below a round on a node that is cut off: it survives a power cut', () =>
    withCluster({ nodes: 3, seed: 7, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', 'old'))
      await cluster.advance(100)
      const timestamp = Math.floor(cluster.clientPorts().clock.wallMs()) - 50
      await inTurn(round(), cutOff)(client, cluster)
      const receipt = await cluster.run(client.set('k', 'new', { timestamp, consistency: 'ONE' }))
      cluster.powerCut(2)
      await cluster.run(cluster.restart(2))
      cluster.heal()
      await pause(client, cluster)
      expect([receipt.superseded, await readAtAll(client, cluster)]).toEqual([false, 'new'])
      await cluster.run(client.disconnect())
    }))

  test('a write at QUORUM that the failed write supersedes never appears', async () => {
    const node = { partitionBits: 10, ...NO_HINTS }
    await withCluster({ nodes: 3, seed: 7, node }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', 'old'))
      cluster.kill(0)
      await pause(client, cluster)
      const timestamp = Math.floor(cluster.clientPorts().clock.wallMs()) - 50
      await fail(client, cluster)
      const { superseded } = await cluster.run(client.set('k', 'new', { timestamp }))
      // A round would supersede later writes with a timestamp.
      const { serial } = partsOf(cluster, 1)
      const { cell } = serial.sole.find(KEY, serial.partitionOf(KEY), keyHash(KEY, 0, KEY.length))
      expect(isSerial(cell, 0)).toBe(false)
      cluster.kill(2)
      await cluster.run(cluster.restart(0))
      await pause(client, cluster)
      expect([superseded, await cluster.run(client.get('k'))]).toEqual([true, 'failed'])
      await cluster.run(client.disconnect())
    })
  })
})

test('write at ONE: failing writes replace others on a cut-off node: unrelated keys do not wait', () =>
  withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const { simulation } = cluster
    simulation.setLink({ latencyMinMs: 0.2, latencyMaxMs: 0.3, tailProbability: 0 })
    const [client, other] = [await connectClient(cluster), await connectClient(cluster)]
    for (const node of [1, 2]) simulation.cut('client', cluster.machine(node))
    await cluster.advance(12_000)
    cluster.partition([
      [0, 'client'],
      [1, 2],
    ])
    const { clock } = cluster.clientPorts()
    const keys = Array.from({ length: 150 }, (_, i) => `k${i}`)
    const timeSet = async (key: string) => {
      const begunMs = clock.monotonicMs()
      await client.set(key, 'one', { consistency: 'ONE' })
      return clock.monotonicMs() - begunMs
    }
    await cluster.run(async () => {
      await Promise.all(keys.map(timeSet))
      const failing = Promise.allSettled(keys.map((key) => other.set(key, 0, { timeoutMs: 1_000 })))
      const times: Promise<number>[] = []
      for (const key of keys) {
        times.push(timeSet(`unrelated ${key}`))
        await simulation.sleep(2)
      }
      expect((await Promise.all(times)).sort((a, b) => b - a)[1]).toBeLessThan(20)
      expect((await failing).filter(({ status }) => status === 'fulfilled')).toEqual([])
      await Promise.all([client.disconnect(), other.disconnect()])
    })
  }))

test.each([
  ['silent', 0],
  ['down', 15_000],
])('write at ONE: its replica has promised a round, and the others are %s: it succeeds', (_, ms) =>
  withCluster({ nodes: 3, seed: 7, node: { partitionBits: 10 } }, async (cluster) => {
    const redis = await RespClient.dial(cluster, 2)
    await cluster.run(redis.ask('CASSIO.CONSISTENCY', 'ONE'))
    cluster.partition([[0, 1], [2]])
    await cluster.advance(ms)
    const { serial } = partsOf(cluster, 2)
    const prepare = new PaxosStep(StepKind.prepare, 1, serial.partitionOf(KEY), KEY)
    prepare.ballot = Buffer.from(serial.newToken(), 'hex')
    await cluster.run(askReplica(serial.steps, prepare))
    expect(await cluster.run(redis.ask('SET', 'k', 'new'))).toBe('OK')
    expect(String(await cluster.run(redis.ask('GET', 'k')))).toBe('new')
  }),
)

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

describe('write at QUORUM with a timestamp: a round has found it on node 0', () => {
  test.each([
    ['set', [1, 2], 'new'],
    ['del', [0, 2], undefined],
  ])('nodes answer a %s in the order %j: it is not superseded', async (_, order, value) => {
    const node = { partitionBits: 10, ...NO_HINTS }
    await withCluster({ nodes: 3, seed: 7, node }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', 'old', { consistency: 'ALL' }))
      await cluster.advance(1_000)
      const delayed = new Map<number, () => void>()
      for (const node of [0, 1, 2]) {
        const { local, serial } = partsOf(cluster, node)
        const { coordinator } = insideOf(cluster.node(node))
        const write = local.write.bind(local)
        local.write = (mode: WriteMode, cell: Buffer, at: number, ...rest: Internal[]) => {
          if (isSerial(cell, at) || delayed.has(node)) return write(mode, cell, at, ...rest)
          const [copy, partition, hash, sink, token] = [Buffer.from(cell), ...rest]
          if (node === 0) write(mode, cell, at, partition, hash, { onWritten() {} }, 0)
          delayed.set(node, () =>
            node === 0 ? sink.onWritten(token, undefined, 0) : write(mode, copy, at, ...rest),
          )
          return undefined
        }
        // Reads become atomic, as they do on a busy key.
        coordinator.reads.get = (...[requester, token, level, deadlineMs]: Internal[]) =>
          readAsSerial(serial, KEY, requester, token, deadlineMs, level)
      }
      const options = { timestamp: Math.floor(cluster.clientPorts().clock.wallMs()) - 50 }
      const receipt = value ? client.set('k', value, options) : client.del('k', options)
      await cluster.advance(20)
      await round()(client, cluster)
      await cluster.advance(10)
      for (const node of order) delayed.get(node)!()
      const { superseded } = await cluster.run(receipt)
      expect([superseded, await cluster.run(client.get('k'))]).toEqual([false, value])
      await cluster.run(client.disconnect())
    })
  })
})
