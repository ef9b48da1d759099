import type { CassioClient } from '@cassiopeia/client'
import { sleep } from '@cassiopeia/env'
import { type CassioError, PIN_IDLE_MS } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import { LONGER_MS_MAX } from '../../../packages/server/src/services/cuts/cut-replica'
import type { StoreEngine } from '../../../packages/storage/src/engine/store-engine'
import type { FaultKind } from '../faults'
import { storeOf } from '../node-gauges'
import { BackupRunner, type RestoredPoint } from './backup-runner'
import { type Change, PointLedger } from './point-ledger'
import { BYTE_FAULTS, type Scene, type Workload } from './scene'

const ACCOUNTS = Array.from({ length: 8 }, (_, i) => `backup:account:${i}`)
const OPENING_BALANCE = 100
/** Transactions write both keys, and plain writes the first, also while it is locked. */
const PAIR = ['backup:pair:0', 'backup:pair:1'] as const
const HASH = 'backup:hash'
/** Each writer has about this many keys and fields. So a key is removed some points later. */
const LIVE_ITEMS = 6
const TTL_MS_MAX = 300
/** The two repositories have different schedules. */
const CUT_PAUSES_MS = [500, 2_500]
const COMPACT_SHARE = 0.4
/** The share of runs in which a runner is killed while it has a cut. */
const KILL_SHARE = 0.2
const HOLD_MS_MAX = 100
const HOLD_DELAY_MS_MAX = 60
/** Under these faults a node's timers are late. */
const LATE_TIMERS: readonly FaultKind[] = ['pause', 'longPause', 'slowProcessor', 'drift']
const FINAL_ATTEMPTS = 10

/**
 * Two runners take cuts and increments beside transfers, ordered writes and deletes, values that
 * expire, plain writes to locked keys, and a large hash. Each point is restored from its chain:
 *
 * - It has every change that was acknowledged before it began, or before any change that it has.
 * - It has each transaction completely or not at all.
 * - No hold exceeds 100 ms, or its limit across datacenters, and without faults no call fails.
 * - The pins of a killed runner end.
 */
export function backups(scene: Scene): Workload {
  const { plan, world, random } = scene
  const ledger = new PointLedger(scene)
  /** The writes of the pair, by their values. */
  const pairWrites = new Map<string, Change>()
  const runners: BackupRunner[] = []
  const watched = new WeakSet<CellStore>()
  const hasAny = (kinds: readonly FaultKind[]) => kinds.some((kind) => plan.kinds.includes(kind))
  const stores = () =>
    world.lives.alive
      .filter((node) => world.cluster.isRunning(node))
      .map((node) => storeOf(world.cluster.node(node)))
  const { sites } = plan
  // Homes in several datacenters are held for a round trip longer, which the nodes only estimate.
  const holdMsMax = HOLD_MS_MAX + (sites === undefined ? 0 : LONGER_MS_MAX)
  const timeoutMs = scene.isCalm ? 10_000 : 2_000
  // A repeated write may end as unknown.
  const writer = (node: number) => scene.sdk(node, { timeoutMs, attemptTimeoutMs: timeoutMs })

  async function repeat(step: () => Promise<unknown>): Promise<void> {
    while (!scene.isOver) {
      await step()
      // A worker has two or three of these loops.
      await scene.rest()
      await scene.rest()
    }
  }

  /** Creates items, and removes the oldest. */
  function rotate(
    prefix: string,
    create: (name: string) => Promise<unknown>,
    remove: (name: string) => Promise<unknown>,
  ): Promise<void> {
    const live: string[] = []
    return repeat(async () => {
      const name = `${prefix}${scene.unique()}`
      await ledger.create(name, () => create(name))
      if (live.push(name) <= LIVE_ITEMS) return
      const oldest = live.shift()!
      await ledger.remove(oldest, () => remove(oldest))
    })
  }

  function transfer(sdk: CassioClient): Promise<void> {
    const from = scene.pick(ACCOUNTS)
    const to = scene.pick(ACCOUNTS.filter((account) => account !== from))
    const receipt = `backup:receipt:${scene.unique()}`
    return ledger.create(receipt, () =>
      sdk.transaction(async (transaction) => {
        const [payer, payee] = await Promise.all([transaction.get(from), transaction.get(to)])
        transaction.set(from, String(Number(payer) - 1))
        transaction.set(to, String(Number(payee) + 1))
        transaction.set(receipt, `${from} ${to}`)
      }),
    )
  }

  function writePair(sdk: CassioClient, isPlain: boolean): Promise<void> {
    const value = `${isPlain ? 'plain' : 'both'} ${scene.unique()}`
    const both = () =>
      sdk.transaction(async (transaction) => {
        for (const key of PAIR) transaction.set(key, value)
      })
    const call = isPlain ? () => sdk.set(PAIR[0], value) : both
    return ledger.change(value, call, (change) => pairWrites.set(value, change))
  }

  function judge(point: RestoredPoint): void {
    const { name, values, heldMs } = point
    const torn = (what: string) => scene.wrong('backup-torn', `${name}: ${what}`)
    const fields = new Set(values.get(HASH)?.match(/field:\d{7}/g))
    const completeMs = ledger.judge(name, (item) => values.has(item) || fields.has(item), point)
    const expected = new Map(ACCOUNTS.map((account) => [account, OPENING_BALANCE]))
    for (const [key, value] of values) {
      if (!key.startsWith('backup:receipt:')) continue
      const [from, to] = value.split(' ') as [string, string]
      expected.set(from, expected.get(from)! - 1).set(to, expected.get(to)! + 1)
    }
    for (const [account, balance] of expected) {
      const found = Number(values.get(account))
      if (found !== balance) torn(`${account} has ${found}, and by the receipts ${balance}`)
    }
    const [first, second] = PAIR.map((key) => values.get(key))
    const [ofFirst, ofSecond] = [first, second].map((value) => pairWrites.get(value ?? ''))
    const isOverwritten = first?.startsWith('plain') && ofFirst!.ackMs >= (ofSecond?.invokeMs ?? 0)
    if (first !== second && !isOverwritten) torn(`the pair has '${first}' and '${second}'`)
    for (const [value, { invokeMs, ackMs }] of pairWrites) {
      if (ackMs >= completeMs || invokeMs <= (ofFirst?.ackMs ?? 0)) continue
      scene.wrong('backup-stale', `${name}: the pair has '${first}', and not '${value}'`)
    }
    if (heldMs > holdMsMax && !hasAny(LATE_TIMERS)) scene.wrong('long-hold', `${heldMs} ms`)
  }

  /**
   * Lets holds begin at different times, as on busy machines. Also checks the length of those that
   * do not count, such as those whose release was lost.
   */
  function watchHolds(store: CellStore): void {
    if (watched.has(store)) return
    watched.add(store)
    const hold = store.hold.bind(store)
    store.hold = async (limitMs) => {
      await sleep((store as StoreEngine).parts.ports.timers, random.between(0, HOLD_DELAY_MS_MAX))
      const held = await hold(limitMs)
      if (hasAny(LATE_TIMERS)) return held
      world.simulation.at(scene.nowMs + holdMsMax, () => {
        if (!stores().includes(store) || held.release() === undefined) return
        scene.wrong('long-hold', `a store was held for ${holdMsMax} ms`)
      })
      return held
    }
  }

  /** @returns the error of a backup that has failed. */
  async function backUp(runner: BackupRunner): Promise<CassioError | undefined> {
    for (const store of stores()) watchHolds(store)
    let failure: CassioError | undefined
    await scene.attempt('backup', async () => {
      const point = await runner.run().catch((error) => {
        failure = error
        throw error
      })
      if (point !== undefined) judge(point)
      return point?.name
    })
    return failure
  }

  async function runBackups(index: number): Promise<void> {
    const runner = new BackupRunner(scene, index, await scene.sdk(index))
    runners.push(runner)
    while (!scene.isOver) {
      const failure = await backUp(runner)
      if (failure !== undefined && scene.isCalm) scene.wrong('backup-fails', failure.message)
      await scene.sleep(random.between(0, CUT_PAUSES_MS[index]!))
      // Only a merge of all tables purges a tombstone within seconds.
      if (random.chance(COMPACT_SHARE))
        for (const store of stores()) store.compact().catch(() => {})
    }
  }

  async function killRunner(): Promise<void> {
    const client = await scene.sdk(0)
    await scene.attempt('abandoned cut', () => new BackupRunner(scene, 2, client).cut())
    await client.disconnect()
    await scene.sleep(PIN_IDLE_MS + 1_000)
    const pinsOf = (store: unknown) => (store as { pins?: { pins: Set<unknown> } }).pins?.pins.size
    if (stores().some(pinsOf)) scene.wrong('leak', 'a pin has outlived its runner by a minute')
  }

  return {
    async begin() {
      const sdk = await scene.sdk(0)
      await scene.persist(() =>
        sdk.transaction(async (transaction) => {
          for (const account of ACCOUNTS) transaction.set(account, String(OPENING_BALANCE))
        }),
      )
      // Increments need a leader of the voters, and a proof of every partition.
      await scene.persist(() => sdk.members())
      await scene.persist(() => sdk.repair())
    },
    async work(worker) {
      const sdk = await writer(worker)
      const redis = scene.redis(worker)
      const expire = (key: string) => sdk.set(key, 'x', { ttlMs: 1 + random.below(TTL_MS_MAX) })
      const remove = (key: string) => (random.chance(0.5) ? sdk.del(key) : expire(key))
      const changeHash = () =>
        rotate(
          'field:',
          (field) => redis.call('HSET', HASH, field, 'x'),
          (field) => redis.call('HDEL', HASH, field),
        )
      await Promise.all([
        rotate('backup:key:', (key) => sdk.set(key, 'x'.repeat(random.below(100))), remove),
        repeat(() => (random.chance(0.5) ? transfer(sdk) : writePair(sdk, random.chance(0.5)))),
        worker === 0 && !hasAny(BYTE_FAULTS) && changeHash(),
        worker < CUT_PAUSES_MS.length && runBackups(worker),
      ])
    },
    async finish() {
      // Files may stay damaged.
      const mayFail = plan.kinds.includes('rot')
      for (const runner of runners) {
        let failure = await backUp(runner)
        for (let attempt = 1; failure && !mayFail && attempt < FINAL_ATTEMPTS; attempt += 1) {
          failure = await backUp(runner)
        }
        if (failure !== undefined && !mayFail) scene.wrong('backup-fails', failure.message)
      }
      if (random.chance(KILL_SHARE)) await killRunner()
    },
  }
}
