import type { CassioClient, CassioError } from '@cassiopeia/client'
import { drawLayout } from '../datacenters/draw-datacenters'
import { type Incarnation, KeyspaceLedger } from './keyspace-ledger'
import type { Scene, Workload } from './scene'

const NAMES = ['red', 'blue'] as const
/** The same keys are used in every keyspace. */
const SHARED_KEYS = ['shared:0', 'shared:1', '{tag}:2']
/** Holds the serial number of its keyspace. */
const MARKER = 'marker'
const LEVELS = ['LOCAL_QUORUM', 'LOCAL_QUORUM', 'QUORUM', 'EACH_QUORUM'] as const
const STEP_MS_MAX = 1_200
const CALL_MS = 2_000
/** Without faults, all nodes know of a change after this time. */
const SPREAD_MS = 500

/**
 * Keyspaces are created, changed, dropped, undropped and purged while clients write the same keys
 * in all of them. Names and numbers are reused, also while a node is down.
 *
 * - A value is read only in the keyspace in which it was written, and never after its purge.
 * - A keyspace that is not purged keeps every acknowledged write, through changes and drops.
 * - Without faults, a dropped keyspace refuses requests.
 */
export function keyspaces(scene: Scene): Workload {
  const { plan, world, random } = scene
  const ledger = new KeyspaceLedger((rule, message) => scene.wrong(rule, message))
  const live = new Map<string, Incarnation>()
  const pause = () => scene.sleep(random.between(0, STEP_MS_MAX))

  /** Repeats a change that has failed. @returns false if its outcome is unknown, or the run is over. */
  async function edit(
    name: string,
    state: 'live' | 'dropped' | 'purged',
    change: () => Promise<unknown>,
  ): Promise<boolean> {
    while (!scene.isOver) {
      const { outcome } = await scene.attempt(`make ${name} ${state}`, change)
      if (outcome === 'ok') return true
      if (outcome === 'unknown') return false
    }
    return false
  }

  function settings() {
    const { founders } = plan.sites!
    const { factors, home } = drawLayout(random, founders, 0.3)
    const zeros = Object.fromEntries(Object.keys(founders).map((name) => [name, 0]))
    return { factors: { ...zeros, ...factors }, home, timeoutMs: 3 * CALL_MS }
  }

  /** Takes a node down for a while, so that it misses a purge and the next use of the number. */
  function stopNode(): void {
    const node = scene.pick(world.lives.alive)
    const forMs = random.between(500, 4_000)
    if (!world.lives.stop(node, 'kill', forMs)) return
    world.simulation.at(scene.nowMs + forMs + 1, () => world.lives.windowEnded(node))
  }

  /** One life of a keyspace. @returns false if its state is unknown, or the run is over. */
  async function liveOnce(admin: CassioClient, name: string): Promise<boolean> {
    const { keyspaces: all } = admin
    const options = { timeoutMs: 3 * CALL_MS }
    const incarnation = ledger.create(name, scene.nowMs)
    const create = () => all.create(name, { ...settings(), hashTags: random.chance(0.3) })
    if (!(await edit(name, 'live', create))) return false
    live.set(name, incarnation)
    await scene.attempt(`mark ${name}`, () =>
      admin.keyspace(name).set(MARKER, incarnation.serial, { consistency: 'EACH_QUORUM' }),
    )
    await pause()
    if (random.chance(0.4)) {
      await scene.attempt(`change ${name}`, () => all.change(name, settings()))
      await pause()
    }
    for (let isKept = true; isKept; ) {
      if (!scene.isCalm && random.chance(0.4)) stopNode()
      if (!(await edit(name, 'dropped', () => all.drop(name, options)))) return false
      if (scene.isCalm) await judgeDropped(admin, name)
      isKept = random.chance(0.4)
      if (isKept && !(await edit(name, 'live', () => all.undrop(name, options)))) return false
      if (isKept) await pause()
    }
    if (scene.isOver) return false
    incarnation.purgedMs = scene.nowMs
    live.delete(name)
    return edit(name, 'purged', () => all.purge(name, options))
  }

  async function judgeDropped(admin: CassioClient, name: string): Promise<void> {
    await scene.sleep(SPREAD_MS)
    const path = `/v1/keys/${MARKER}?keyspace=${name}`
    const { status } = await scene.http(random.below(scene.workers), { method: 'GET', path })
    const code = await admin
      .keyspace(name)
      .set(MARKER, 'dropped')
      .then(String, (error: CassioError) => error.code)
    if (status >= 400 && code === 'CASSIO_NO_KEYSPACE') return
    scene.wrong('dropped-serves', `${name} answers HTTP with ${status}, and the SDK with ${code}`)
  }

  async function use(worker: number): Promise<void> {
    const sdk = await scene.sdk(worker, { timeoutMs: CALL_MS, attemptTimeoutMs: CALL_MS })
    const seen = new Map<string, Incarnation>()
    while (!scene.isOver) {
      await scene.rest()
      const name = scene.pick([...NAMES, ...NAMES, 'default'])
      const keyspace = sdk.keyspace(name)
      const [known, consistency, draw] = [seen.get(name), scene.pick(LEVELS), random.unit()]
      const key = draw < 0.3 ? `own:${scene.unique()}` : scene.pick(SHARED_KEYS)
      const judge = (found: string, value: unknown, since: Incarnation | undefined) => {
        if (found === MARKER || value === undefined || value === null) return
        ledger.judge(name, found, String(value), since)
      }
      await scene.attempt(`${name} ${key} at ${consistency}`, async () => {
        if (draw < 0.5) {
          // A write without an answer may still be on its way.
          const [value, endMs] = [scene.unique(), Number.POSITIVE_INFINITY]
          const write = { name, key, value, seen: known, endMs, isKept: false }
          ledger.add(write)
          const isAtomic = draw < 0.1
          await keyspace.set(key, value, isAtomic ? { ifAbsent: true } : { consistency })
          Object.assign(write, { endMs: scene.nowMs, isKept: true })
        } else if (draw < 0.65) {
          const serial = await keyspace.get<number>(MARKER, { consistency })
          if (serial !== undefined) seen.set(name, ledger.incarnations[serial]!)
        } else if (draw < 0.8) {
          judge(key, await keyspace.get(key, { consistency }), known)
        } else if (draw < 0.9) {
          const redis = scene.redis(worker, name)
          const value = await redis.call('GET', key).finally(() => redis.close())
          judge(key, value, undefined)
        } else {
          const entries = keyspace.scan({ prefix: scene.pick(['own:', 'shared:', '{tag}']) })
          for await (const entry of entries) judge(entry.key, entry.value, known)
        }
      })
    }
  }

  return {
    async work(worker) {
      const manage = async (name: string) => {
        const admin = await scene.sdk(worker)
        while (!scene.isOver && (await liveOnce(admin, name))) await scene.rest()
      }
      const name = NAMES[worker]
      await Promise.all([use(worker), name !== undefined && manage(name)])
    },
    async finish() {
      const sdk = await scene.sdk(0)
      const listed = await scene.persist(() => sdk.keyspaces.list())
      for (const [name, incarnation] of live) {
        const isDropped = listed.find((each) => each.name === name)?.isDropped
        if (isDropped) await sdk.keyspaces.undrop(name)
        const keys = new Set<string>()
        for await (const { key, value } of sdk.keyspace(name).scan({ consistency: 'ALL' })) {
          keys.add(key)
          if (key !== MARKER) ledger.judge(name, key, String(value), incarnation)
        }
        const lost = ledger.keptIn(incarnation).filter((key) => !keys.has(key))
        if (lost.length > 0) scene.wrong('acknowledged-write-lost', `${name} lacks ${lost}`)
      }
    },
  }
}
