import type { CassioClient } from '@cassiopeia/client'
import {
  CELL_STAMP_AT,
  cellBytes,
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
import { type Damage, damageFile } from '../../../../../test/sim/damage/damages'
import { byTier, deepOnly } from '../../../../../test/tiers'
import type { SimulatedCluster } from '../../../src'
import { readAsSerial } from '../../../src/replication/coordinator/plain-operations'
import { advance } from '../../../src/replication/paxos/operations/advance'
import { isWeakCell, markStrength } from '../../../src/replication/replica/weak-writes'
import { connectClient, withCluster } from '../../node/support'
import { RespClient } from '../../protocols/redis/resp-client'
import { type Internal, partsOf } from '../transactions/internals'

type Step = (client: CassioClient, cluster: SimulatedCluster) => Promise<unknown>

const KEY = Buffer.from('k')
const NO_HINTS = { hintBytesMax: 0 }

interface Stages {
  readonly old?: { readonly value: string; readonly ttlMs?: number }
  readonly write?: Step
  readonly read?: Step
  readonly node?: { readonly hintBytesMax: number }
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
    expect(await valueAfter(round(), { write, read: readAtAll, node: NO_HINTS })).toBe('new')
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

describe('write at ONE: a failed write has replaced its only copy, and there are no hints', () => {
  /** Stores a plain write on node 2 alone. */
  async function storeAlone(
    cluster: SimulatedCluster,
    text: string,
    isWeak: boolean,
  ): Promise<unknown> {
    const { serial, stamper, local } = partsOf(cluster, 2)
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
  const inOneBatch: Step = (_, cluster) =>
    cluster.run(
      Promise.all([storeAlone(cluster, 'new', true), storeAlone(cluster, 'failed', false)]),
    )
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
  const crash: Step = (_, cluster) => {
    cluster.kill(2)
    return cluster.run(cluster.restart(2))
  }
  const crashWith =
    (damage: Damage): Step =>
    (_, cluster) => {
      cluster.kill(2)
      damageFile(cluster.machine(2).disk, '/data/replaced', damage, new Map(), 0.3)
      return cluster.run(cluster.restart(2))
    }
  const pause: Step = (_, cluster) => cluster.advance(5_000)
  const blockRecord: Step = async (_, cluster) => {
    partsOf(cluster, 2).serial.parts.replacedRecord.write = () => Promise.reject(new Error('full'))
  }
  const inTurn =
    (...steps: Step[]): Step =>
    async (client, cluster) => {
      let last: unknown
      for (const step of steps) last = await step(client, cluster)
      return last
    }

  test.each<[string, Step]>([
    ['in the same batch', inOneBatch],
    ['after its coordinator has ended it', inTurn(setAtOne, pause, fail)],
    ['before it was stored', overtakenTwice],
    ['between two crashes', inTurn(setAtOne, crash, fail, crash)],
    ...deepOnly<[string, Step]>([
      'after the file `replaced` was damaged',
      inTurn(setAtOne, crashWith('flip'), fail),
    ]),
    ['after the file `replaced` was lost', inTurn(setAtOne, pause, crashWith('delete'), fail)],
    ['while the file `replaced` cannot be written', inTurn(setAtOne, blockRecord, fail, crash)],
  ])('%s: a round does not undo it', async (_, write) => {
    expect(await valueAfter(round(), { write, read: readAtAll, node: NO_HINTS })).toBe('new')
  })

  test('the majority deletes the key: it does not return', async () => {
    const stages = { write: inTurn(setAtOne, fail), node: NO_HINTS }
    expect(await valueAfter(round({ next: null }), stages)).toBeUndefined()
  })

  const repair: Step = (client, cluster) => cluster.run(client.repair(), 600_000)
  const endRefusals: Step = async (_, cluster) => {
    partsOf(cluster, 2).local.replaced.kept.get('k').missedMs = Number.NEGATIVE_INFINITY
  }
  /** Stores the round's cell on node 2 as well, so that all replicas agree on the older value. */
  const spread: Step = async (_, cluster) => {
    const place = [partsOf(cluster, 0).serial.partitionOf(KEY), keyHash(KEY, 0, KEY.length)]
    const { cell } = partsOf(cluster, 0).serial.sole.find(KEY, ...place)
    const { local } = partsOf(cluster, 2)
    await cluster.run(
      new Promise((onWritten) => local.write(WriteMode.write, cell, 0, ...place, { onWritten }, 0)),
    )
  }
  const scanAtAll: Step = (client, cluster) =>
    cluster.run(async () => {
      for await (const { value } of client.scan({ consistency: 'ALL' })) return value
      return undefined
    })
  test.each<[string, Step]>([
    ['a read at ALL', inTurn(endRefusals, readAtAll)],
    ['a read at ALL of equal replicas', inTurn(endRefusals, spread, readAtAll)],
    ['a scan at ALL', scanAtAll],
    ...deepOnly<[string, Step]>(['a repair', inTurn(repair, readLater)]),
  ])('%s comes before the replica settles it: it stays', async (_, read) => {
    const stopTimer: Step = async (_, cluster) => {
      const { replaced, weakGuard } = partsOf(cluster, 2).local
      replaced.timer?.cancel()
      weakGuard.rescue = () => {}
    }
    const stages = { write: inTurn(setAtOne, fail, stopTimer), read: inTurn(pause, read) }
    expect(await valueAfter(round(), { ...stages, node: NO_HINTS })).toBe('new')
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
    ['a round, and it cannot be kept', ['unknown', 'old'], inTurn(round(), cutOff, blockRecord)],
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

test.each<[string, unknown, object]>([
  ['nothing', 'new', {}],
  ...deepOnly<[string, unknown, object]>(['the key', undefined, { next: null }]),
])(
  'write at ONE: a round after its timestamp changed %s, and no majority answers: the receipt stays true',
  async (_, value, effect) => {
    const node = { partitionBits: 10, ...NO_HINTS }
    await withCluster({ nodes: 3, seed: 7, node }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', 'old'))
      await cluster.advance(100)
      const timestamp = Math.floor(cluster.clientPorts().clock.wallMs()) - 50
      await round(effect)(client, cluster)
      await cluster.advance(100)
      cluster.partition([
        [0, 1],
        [2, 'client'],
      ])
      await cluster.advance(6_000)
      const receipt = await cluster.run(client.set('k', 'new', { timestamp, consistency: 'ONE' }))
      cluster.kill(2)
      cluster.heal()
      await cluster.run(cluster.restart(2))
      expect([receipt.superseded, await readLater(client, cluster)]).toEqual([!value, value])
      await cluster.run(client.disconnect())
    })
  },
)

/** Makes node 2 miss the reports that a majority has accepted a write. */
function loseReports(cluster: SimulatedCluster): void {
  partsOf(cluster, 2).local.replaced.onChosen = () => {}
}

test('write at ONE, unreported: only a write at QUORUM of its key reads, and saves nothing', async () => {
  await withCluster({ nodes: 3, seed: 7, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const { store, local } = partsOf(cluster, 2)
    loseReports(cluster)
    const screenKey = jest.spyOn(local.replaced, 'screenKey')
    const { reads } = store.stats()
    for (const value of 'ab') {
      await setAtOne(client, cluster)
      await cluster.run(client.set('other', value, { consistency: 'ALL' }))
    }
    expect(store.stats().reads).toBe(reads)
    await cluster.run(client.set('k', 'c', { consistency: 'ALL' }))
    expect([screenKey.mock.calls.length, local.replaced.kept.size]).toEqual([1, 0])
    await cluster.run(client.disconnect())
  })
})

describe('writes at ONE: many are replaced', () => {
  const keys = Array.from({ length: 150 }, (_, i) => `k${i}`)
  type SetAll = (consistency: 'ONE' | 'ALL', some?: string[]) => Promise<unknown>
  const withWrites = (body: (cluster: SimulatedCluster, setAll: SetAll) => Promise<void>) =>
    withCluster({ nodes: 3, seed: 7, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster)
      await body(cluster, async (consistency, some = keys) => {
        const sets = some.map((key) => client.set(key, consistency, { consistency }))
        await cluster.run(Promise.all(sets))
      })
      await cluster.run(client.disconnect())
    })

  test('a majority has accepted them: no replica reads', () =>
    withWrites(async (cluster, setAll) => {
      await setAll('ONE')
      await cluster.advance(3_000)
      const reads = () => [0, 1, 2].map((node) => partsOf(cluster, node).store.stats().reads)
      const before = reads()
      await setAll('ALL')
      expect(reads()).toEqual(before)
    }))

  test('the replicas answer slowly: none is saved', () =>
    withWrites(async (cluster, setAll) => {
      loseReports(cluster)
      await setAll('ONE')
      await cluster.advance(100)
      const { replaced } = partsOf(cluster, 2).local
      const { serial } = replaced.parts
      const lookUpCell = serial.lookUpCell.bind(serial)
      // A busy replica answers the keys of a batch one after another.
      let turn: Promise<unknown> = Promise.resolve()
      const looks = jest.spyOn(serial, 'lookUpCell').mockImplementation((...call) => {
        turn = turn.then(() => cluster.simulation.sleep(0.5))
        return turn.then(() => lookUpCell(...call))
      })
      const keep = jest.spyOn(replaced, 'keep')
      await setAll('ALL')
      expect([looks.mock.calls.length, keep.mock.calls.length]).toEqual([keys.length, 0])
    }))

  test('the replicas are silent: only the first batch waits long for them', () =>
    withWrites(async (cluster, setAll) => {
      loseReports(cluster)
      await setAll('ONE')
      await cluster.advance(100)
      const { replaced } = partsOf(cluster, 2).local
      jest.spyOn(replaced.parts.serial, 'lookUpCell').mockReturnValue(new Promise(() => {}))
      const screenKey = jest.spyOn(replaced, 'screenKey')
      const longestWait = async (some: string[]) => {
        screenKey.mockClear()
        await setAll('ALL', some)
        return Math.max(...screenKey.mock.calls.map(([, lookMs]) => lookMs as number))
      }
      expect(await longestWait(keys.slice(0, 75))).toBeGreaterThan(10)
      expect(await longestWait(keys.slice(75))).toBe(10)
    }))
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
        const { coordinator } = (cluster.node(node) as Internal).services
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
