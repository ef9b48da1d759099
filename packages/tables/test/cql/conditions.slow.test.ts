import { CqlError, CqlErrorCode, CqlLevel, type CqlSession, Work } from '@cassiopeia/cql'
import { CassioError, CELL_STAMP_AT, stampMs } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { testSeeds } from '../../../../test/seed'
import { byTier, deepTest } from '../../../../test/tiers'
import { Coordination } from '../../../kv/src/replication/coordinator/coordination'
import { RemoteWrites } from '../../../kv/src/replication/coordinator/remote-writes'
import { ConditionRules } from '../../src/conditions/condition-rules'
import { HeaderStore } from '../../src/conditions/header-store'
import type { ConditionParts } from '../../src/conditions/parts'
import { RowStore } from '../../src/rows/row-store'
import { codeNameOf, type TableOptions, type TableWorld, withTables } from './cluster'
import { writeExpiringHeaders } from './expiring-batches'

const schema = [
  'CREATE TABLE t (k int, c int, v int, l list<int>, b blob, s int static, PRIMARY KEY (k, c))',
  'CREATE TABLE n (k int PRIMARY KEY, x counter)',
]
const QUORUM = { level: CqlLevel.QUORUM }
const SERIAL = { level: CqlLevel.SERIAL }
const APPLIED = [{ '[applied]': true }]
/** Raises two rows of a partition from one value to another. */
const STEP = `BEGIN BATCH
  UPDATE t SET v = ? WHERE k = ? AND c = 1 IF v = ?;
  UPDATE t SET v = ?, l = l + ? WHERE k = ? AND c = 2;
  APPLY BATCH`
/** Every node serves its own clients' conditions, so a partition has several leaders at once. */
const MANY_LEADERS = { shortcutsOff: ['paxos.leaders'] }

afterEach(() => jest.restoreAllMocks())

const stepOf = (k: number, from: number, id = 0) => [from + 1, k, from || null, from + 1, [id], k]
const partsOf = (store: HeaderStore) => (store as unknown as { parts: ConditionParts }).parts

function indexOf(cluster: SimulatedCluster, store: HeaderStore): number {
  const { view } = partsOf(store).node
  return cluster.contactPoints.indexOf(view.addressOf(view.ownIndex))
}

/** Expects a check to fail while a rule is broken, and to pass afterwards. */
async function expectFound(plant: () => jest.SpyInstance, check: () => Promise<void>) {
  const planted = plant()
  await expect(check()).rejects.toHaveProperty('matcherResult')
  planted.mockRestore()
  await check()
}

async function valuesIn(session: CqlSession, k: number, options: object = SERIAL) {
  const rows = await session.run('SELECT v FROM t WHERE k = ?', [k], options)
  return rows.map(({ v }) => v)
}

/**
 * Lets clients on all nodes raise one partition step by step, and add to one counter. Each step
 * appends its id to a list, so the list is the order in which the steps took effect.
 */
async function contend(world: TableWorld, k: number, steps: number, faults?: () => Promise<void>) {
  const { cluster } = world
  const { timers } = cluster.clientPorts()
  /** The position in the list that each step must have; 'none' if it must be absent. */
  const outcomes = new Map<number, { at: number; state: 'done' | 'unknown' | 'none' }>()
  const counted = { done: 0n, unknown: 0n }
  let acknowledged = 0
  const stateOf = async (work: Promise<Record<string, unknown>[]>) => {
    try {
      return (await work)[0]?.['[applied]'] === false ? 'none' : 'done'
    } catch (error) {
      await new Promise<void>((resolve) => timers.after(200, resolve))
      if (!(error instanceof CqlError)) return 'unknown'
      expect(['writeTimeout', 'unavailable', 'overloaded']).toContain(codeNameOf(error))
      return error.code === CqlErrorCode.writeTimeout ? 'unknown' : 'none'
    }
  }
  const client = async (number: number) => {
    const session = world.newSession([number % 3])
    for (let id = number * steps; id < (number + 1) * steps; id += 1) {
      const counter = await stateOf(session.run('UPDATE n SET x = x + 1 WHERE k = ?', [k], QUORUM))
      if (counter !== 'none') counted[counter] += 1n
      const before = acknowledged
      const values = await valuesIn(session, k).catch(() => undefined)
      if (values === undefined) continue
      const at = (values[0] ?? 0) as number
      expect(values[1]).toBe(values[0])
      expect(at).toBeGreaterThanOrEqual(before)
      const state = await stateOf(session.run(STEP, stepOf(k, at, id), QUORUM))
      outcomes.set(id, { at, state })
      acknowledged = Math.max(acknowledged, state === 'done' ? at + 1 : at)
    }
  }
  const all = await cluster.run(Promise.allSettled([...[0, 1, 2, 3, 4, 5].map(client), faults?.()]))
  for (const each of all) if (each.status === 'rejected') throw each.reason
  const last = { ...SERIAL, isIdempotent: true }
  const [row] = await world.run('SELECT l FROM t WHERE k = ? AND c = 2', [k], last)
  const order = row!.l as number[]
  for (const [at, id] of order.entries()) {
    expect(outcomes.get(id)).toEqual({ at, state: expect.stringMatching(/done|unknown/) })
  }
  for (const [id, { at, state }] of outcomes) if (state === 'done') expect(order[at]).toBe(id)
  const [total] = await world.run('SELECT x FROM n WHERE k = ?', [k], last)
  expect(total!.x).toBeGreaterThanOrEqual(counted.done)
  expect(total!.x).toBeLessThanOrEqual(counted.done + counted.unknown)
  return counted
}

test('conditions: additions from all nodes: none is lost, and their cost is limited', async () => {
  const sums = 'CREATE TABLE sums (k int PRIMARY KEY, v int, t text, l list<int>)'
  await withTables({ schema: [sums] }, async (world, cluster) => {
    const update = (assignments: string) => `UPDATE sums SET ${assignments} WHERE k = 1 IF EXISTS`
    await world.run("INSERT INTO sums (k, v, t, l) VALUES (1, 0, '', [5])", [], QUORUM)
    // The leader must not take the unset item of a forwarded statement for null.
    const add = update("v = v + 2, v = v + -1, t = t + 'a', l[0] = ?")
    const adding = Array.from({ length: 9 }, () => world.session.run(add, [undefined], QUORUM))
    expect(await cluster.run(Promise.all(adding))).toEqual(Array(9).fill(APPLIED))
    const copying = update(`t = t + ?${", t = t + 'b'".repeat(1000)}`)
    expect((await world.failure(copying, ['a'.repeat(200_000)])).message).toContain('128 MiB')
    expect(codeNameOf(await world.failure(update('v = v + null')))).toBe('invalid')
    const rows = await world.run('SELECT v, t, l FROM sums WHERE k = 1', [], SERIAL)
    expect(rows).toEqual([{ v: 9, t: 'a'.repeat(9), l: [5] }])
  })
})

test('conditions: three nodes: groups, timestamps, pages, sizes, TRUNCATE and levels', async () => {
  await withTables({ schema }, async (world, cluster) => {
    const { session } = world
    expect(await contend(world, 1, 2)).toEqual({ done: 12n, unknown: 0n })

    // Statements that wait together share a header, and each sees those before it.
    const replace = jest.spyOn(HeaderStore.prototype, 'replace')
    const times = <T>(count: number, run: (i: number) => Promise<T>) =>
      cluster.run(Promise.all(Array.from({ length: count }, (_, i) => run(i))))
    await times(60, () => session.run('UPDATE n SET x = x + 1 WHERE k = 2'))
    expect(await world.run('SELECT x FROM n WHERE k = 2', [], QUORUM)).toEqual([{ x: 60n }])
    expect(replace.mock.calls.length).toBeLessThan(10)
    // Dear statements get a round each, so that other work has its turns between them.
    replace.mockClear()
    const cost = jest.spyOn(Work.prototype, 'cost', 'get').mockReturnValue(100_000)
    await times(6, () => session.run('UPDATE n SET x = x + 1 WHERE k = 2'))
    cost.mockRestore()
    expect(replace).toHaveBeenCalledTimes(6)
    const headers = replace.mock.calls.map(([, , next]) => next)
    expect(headers.slice(1).map((next) => next.replacedLowest)).toEqual(
      headers.slice(0, -1).map((next) => next.timestamp),
    )
    const insert = 'INSERT INTO t (k, s) VALUES (2, ?) IF NOT EXISTS'
    const answers = (await times(12, (i) => session.run(insert, [i]))).flat()
    const winner = answers.findIndex((answer) => answer['[applied]'])
    expect(answers.filter(({ s }) => s === winner)).toHaveLength(11)

    let k = 10
    const staysAbovePlainWrites = async () => {
      const ahead = BigInt(Math.floor(cluster.clientPorts().clock.wallMs() + 8_000) * 1000)
      k += 1
      await world.run('DELETE FROM t USING TIMESTAMP ? WHERE k = ? AND c < 9', [ahead, k], QUORUM)
      expect(await world.run(STEP, stepOf(k, 0))).toEqual(APPLIED)
      expect(await cluster.run(valuesIn(session, k))).toEqual([1, 1])
    }
    await expectFound(
      () => jest.spyOn(ConditionRules.prototype, 'highestRead').mockReturnValue(0n),
      staysAbovePlainWrites,
    )
    const paged = await times(3, () => valuesIn(session, k, { ...SERIAL, pageSize: 1 }))
    expect(paged.flat()).toEqual([1, 1, 1, 1, 1, 1])

    const large = 'INSERT INTO t (k, c, b) VALUES (3, ?, ?) IF NOT EXISTS'
    const tooLarge = await world.failure(large, [0, Buffer.alloc(4 * 1024 * 1024)])
    expect(codeNameOf(tooLarge)).toBe('invalid')

    // A statement that finds its table truncated begins again, with the new table.
    const settle = HeaderStore.prototype.settle
    jest.spyOn(HeaderStore.prototype, 'settle').mockImplementationOnce(async function (
      this: HeaderStore,
      ...args
    ) {
      await session.run('TRUNCATE t')
      return settle.apply(this, args)
    })
    expect(await world.run(STEP, stepOf(4, 0))).toEqual(APPLIED)
    expect(await world.run('SELECT k FROM t', [], QUORUM)).toEqual([{ k: 4 }, { k: 4 }])

    cluster.kill(2)
    await cluster.advance(15_000)
    const refused = await world.failure(STEP, stepOf(5, 0), { level: CqlLevel.ALL })
    expect(codeNameOf(refused)).toBe('unavailable')
    expect(await world.run(STEP, stepOf(5, 0), QUORUM)).toEqual(APPLIED)
  })
})

deepTest('conditions: changes of almost 4 MiB from all nodes: each gets a header', async () => {
  await withTables({ schema }, async (world, cluster) => {
    const blob = Buffer.alloc(4 * 1024 * 1024 - 1024, 7)
    const insert = 'INSERT INTO t (k, c, b) VALUES (1, ?, ?) IF NOT EXISTS'
    const insertAll = () => Promise.all([0, 1, 2].map((c) => world.session.run(insert, [c, blob])))
    expect(await cluster.run(insertAll())).toEqual([APPLIED, APPLIED, APPLIED])
    for (const [row] of await cluster.run(insertAll()))
      expect(blob.equals(row!.b as Buffer)).toBe(true)
  })
})

test('conditions: several leaders at once: no step is lost, and counters are exact', async () => {
  await withTables({ schema, node: MANY_LEADERS }, async (world) => {
    let k = 0
    await expectFound(
      () => jest.spyOn(ConditionRules.prototype, 'isUnchanged').mockReturnValue(true),
      async () => {
        k += 1
        expect(await contend(world, k, 2)).toEqual({ done: 12n, unknown: 0n })
      },
    )
  })
})

test('conditions: a leader lost at each step: a change applies as a whole or never', async () => {
  await withTables({ schema }, async (world, cluster) => {
    let k = 0
    const loseLeader = async (step: 'replace' | 'write' | 'remember', expected: number[]) => {
      k += 1
      let lost = -1
      jest.spyOn(HeaderStore.prototype, step).mockImplementationOnce(function (this: HeaderStore) {
        lost = indexOf(cluster, this)
        cluster.clientPorts().timers.after(0, () => cluster.kill(lost))
        return new Promise(() => {}) as never
      })
      await world.run(STEP, stepOf(k, 0), QUORUM).catch((error) => {
        if (error instanceof CqlError) expect(codeNameOf(error)).toBe('writeTimeout')
      })
      await cluster.advance(100)
      const survivor = world.newSession([(lost + 1) % 3])
      const values = await cluster.run(valuesIn(survivor, k))
      await cluster.run(cluster.restart(lost))
      await cluster.advance(3_000)
      expect(values).toEqual(expected)
    }
    await loseLeader('replace', [])
    await expectFound(
      () => jest.spyOn(ConditionRules.prototype, 'lacking').mockResolvedValue([]),
      () => loseLeader('write', [1, 1]),
    )
    await loseLeader('remember', [1, 1])
  })
})

deepTest(
  'conditions: only the leader has accepted a header: a SERIAL read rules it out',
  async () => {
    await withTables({ schema }, async (world, cluster) => {
      let k = 0
      const staysOut = async () => {
        k += 1
        const replace = jest.spyOn(HeaderStore.prototype, 'replace')
        const leader = () => indexOf(cluster, replace.mock.contexts[0] as HeaderStore)
        const others = () => [(leader() + 1) % 3, (leader() + 2) % 3]
        // This rule runs between the two phases of Paxos.
        jest.spyOn(ConditionRules.prototype, 'isUnchanged').mockImplementationOnce(() => {
          cluster.partition([[leader()], others()])
          cluster.clientPorts().timers.after(50, () => cluster.kill(leader()))
          return true
        })
        await world.run(STEP, stepOf(k, 0), { timeoutMs: 200 }).catch(() => {})
        const [lost, [reader, third]] = [leader(), others()]
        replace.mockRestore()
        const session = world.newSession([reader!])
        const first = await cluster.run(valuesIn(session, k))
        cluster.heal()
        await cluster.run(cluster.restart(lost))
        cluster.kill(third!)
        const later = await cluster.run(valuesIn(session, k, { ...SERIAL, isIdempotent: true }))
        await cluster.run(cluster.restart(third!))
        await cluster.advance(3_000)
        expect([first, later]).toEqual([[], []])
      }
      await expectFound(
        () =>
          jest.spyOn(HeaderStore.prototype, 'confirm').mockImplementation(async function (
            this: HeaderStore,
            { key },
            deadlineMs,
          ) {
            return (await partsOf(this).serial.read(key, deadlineMs)).changed
          }),
        staysOut,
      )
    })
  },
)

test('conditions: cutoffs refuse listed cells: they are written as dated ones', async () => {
  await withTables({ schema, nodes: 1 }, async (world, cluster) => {
    const old = new CassioError('CASSIO_STAMP_OLD', 'refused')
    jest.spyOn(HeaderStore.prototype, 'write').mockRejectedValue(old)
    expect(codeNameOf(await world.failure(STEP, stepOf(1, 0)))).toBe('writeTimeout')
    expect(await cluster.run(valuesIn(world.session, 1))).toEqual([1, 1])
  })
})

deepTest('conditions: cutoffs refuse the cells of an old header: it awaits a proof', async () => {
  writeExpiringHeaders()
  await withTables({ schema, node: { repairLagMs: 1_000 } }, async (world, cluster) => {
    let k = 0
    const waitsForProof = async () => {
      k += 1
      const timeout = new CassioError('CASSIO_TIMEOUT', 'lost')
      const write = jest.spyOn(HeaderStore.prototype, 'write').mockRejectedValueOnce(timeout)
      expect(codeNameOf(await world.failure(STEP, stepOf(k, 0)))).toBe('writeTimeout')
      const [{ partition }, cells] = write.mock.calls[0]!
      const leader = partsOf(write.mock.contexts[0] as HeaderStore)
      write.mockRestore()
      // This is less than the lag of repair, so no proof covers the listed cells yet.
      await cluster.advance(500)
      // A comparison has raised the cutoffs, and has then broken off.
      const old = new CassioError('CASSIO_STAMP_OLD', 'refused')
      const refusal = jest.spyOn(RowStore.prototype, 'writeStamped').mockRejectedValue(old)
      const listedMs = Math.max(...cells.map((cell) => stampMs(cell, CELL_STAMP_AT)))
      // Each refused read asks for a comparison. The first one may come too early for these cells.
      for (let i = 0; i < 12 && leader.local.cutoffs.provenOf(partition) < listedMs; i += 1) {
        const outcome = await cluster.run(valuesIn(world.session, k)).catch(codeNameOf)
        expect(outcome).toBe('unavailable')
        await cluster.advance(5_000)
      }
      expect(refusal).toHaveBeenCalled()
      refusal.mockRestore()
      expect(await cluster.run(valuesIn(world.session, k))).toEqual([])
      // A driver's timestamp that the cutoffs would refuse is not used.
      const timestamp = BigInt(Math.floor(cluster.clientPorts().clock.wallMs() - 4_500) * 1000)
      expect(await world.run(STEP, stepOf(k, 0), { timestamp })).toEqual(APPLIED)
    }
    await waitsForProof()
    jest.spyOn(HeaderStore.prototype, 'complete').mockResolvedValue('original')
    await expect(waitsForProof()).rejects.toHaveProperty('matcherResult')
  })
})

test('conditions: a caller outside the home: its local writes and reads stay in order', async () => {
  const options: TableOptions = {
    schema,
    datacenters: { east: 1, west: 1 },
    node: { home: 'east' },
    replication: "{'class': 'NetworkTopologyStrategy', 'east': 1, 'west': 1}",
  }
  await withTables(options, async (world, cluster) => {
    const west = world.newSession(cluster.nodesIn('west'))
    const local = { level: CqlLevel.LOCAL_QUORUM }
    // No mutation crosses between the datacenters, as if the link were very slow for them.
    jest.spyOn(RemoteWrites.prototype, 'send').mockReturnValue()
    jest.spyOn(Coordination.prototype, 'keepHints').mockReturnValue()
    let k = 0
    const keepsOrder = async () => {
      k += 1
      await cluster.run(west.run('UPDATE t SET v = 1 WHERE k = ? AND c = 1', [k], local))
      expect(await cluster.run(valuesIn(west, k))).toEqual([1])
      expect(await cluster.run(west.run(STEP, stepOf(k, 1), local))).toEqual(APPLIED)
      expect(await cluster.run(valuesIn(west, k, local))).toEqual([2, 2])
    }
    for (const rule of ['sendsAlong', 'writesAgain'] as const) {
      await expectFound(
        () => jest.spyOn(ConditionRules.prototype, rule).mockReturnValue(false),
        keepsOrder,
      )
    }
  })
})

testSeeds(
  'conditions: random kills, cuts and clocks: steps and counters stay exact',
  byTier(1, 6),
  async (seed) => {
    const node = seed % 3 === 0 ? MANY_LEADERS : {}
    await withTables({ schema, seed, node }, async (world, cluster) => {
      const { timers, random } = cluster.clientPorts()
      const pause = (ms: number) =>
        new Promise<void>((done) => timers.after(random.unit() * ms, done))
      await contend(world, 1, byTier(5, 30), async () => {
        for (let fault = 0; fault < byTier(2, 8); fault += 1) {
          const index = (seed + fault) % 3
          await pause(60)
          const kind = Math.floor(random.unit() * 4)
          if (kind === 0) cluster.partition([[index], [(index + 1) % 3, (index + 2) % 3]])
          else if (kind === 1) cluster.skewClock(index, (random.unit() - 0.5) * 800)
          else cluster.powerCut(index)
          await pause(600)
          cluster.heal()
          if (kind > 1) await cluster.restart(index)
        }
      })
    })
  },
)
