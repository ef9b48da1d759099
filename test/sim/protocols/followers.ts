import type { CassioClient, Mirror, Watch } from '@cassiopeia/client'
import { Claims, untilCurrent } from './claims'
import { LocalFollowers } from './local-followers'
import { CallError } from './redis-client'
import type { Scene, Workload } from './scene'

const PREFIX = 'hall:'
const [SEAT, SWAPPED, REUSED] = [`${PREFIX}seat`, `${PREFIX}swapped`, `${PREFIX}reused`]
/** All workers begin their calls within this time of each other. */
const SPREAD_MS = 6
/** Clocks of the simulated machines run at slightly different rates. */
const DRIFT_MS = 50

/**
 * Clients of all protocols compete for keys, all at the same moment: for seats, which are written
 * once; for a key that is replaced on condition of its stamp; and for one that plain deletes free.
 *
 * Watches, mirrors, scans and subscribers never show a write that was refused. A watch reports each
 * acknowledged one or a gap, `staleMs` is a bound, and in the end a mirror equals the cluster.
 */
export function followers(scene: Scene): Workload {
  const claims = new Claims(scene)
  const local = scene.plan.sites && new LocalFollowers(scene)
  const turnMs = Math.max(60, scene.plan.workloads!.pauseMs)
  const reported = new Set<string>()
  const notified = new Set<string>()
  let hasGap = false
  let reader: CassioClient
  let watch: Watch
  let mirror: Mirror

  async function follow(): Promise<void> {
    const last = new Map<string, unknown>()
    for await (const event of watch) {
      hasGap ||= event.type === 'gap'
      if (event.type !== 'set') continue
      const { key, value } = event
      claims.onShown('a watch', value)
      reported.add(`${key} ${value}`)
      if (key.startsWith(SEAT) && last.has(key)) {
        scene.wrong('decided-once', `${key} was reported as ${last.get(key)}, then as ${value}`)
      }
      last.set(key, value)
    }
  }

  async function readChanges(some: Mirror): Promise<void> {
    try {
      for await (const change of some.changes()) claims.onShown('a mirror', change)
    } catch (error) {
      if ((error as { code?: string }).code !== 'CASSIO_CLOSED') throw error
    }
  }

  function checkBounds(): void {
    for (const { key, value } of claims.applied(scene.nowMs - mirror.staleMs - DRIFT_MS)) {
      if (!key.startsWith(SEAT) || mirror.get(key) === value) continue
      scene.wrong('stale-bound', `a mirror has ${key} = ${mirror.get(key)} instead of ${value}`)
    }
    for (const { key, value } of claims.applied(scene.nowMs - watch.staleMs - DRIFT_MS)) {
      // A plain delete may hide a write that is acknowledged at the same time.
      if (hasGap || key === REUSED || reported.has(`${key} ${value}`)) continue
      scene.wrong('change-missed', `a watch has not reported ${key} = ${value}`)
    }
  }

  /** Loads the keys while the workers compete for them. */
  async function load(worker: number, sdk: CassioClient): Promise<void> {
    await scene.attempt('scan', async () => {
      for await (const entry of sdk.scan({ prefix: PREFIX })) claims.onShown('a scan', entry.value)
    })
    if (!scene.random.chance(0.1)) return
    await scene.attempt('mirror by HTTP', async () => {
      const path = `/v1/watch?prefix=${PREFIX}&values=present&timeout=300ms`
      const { body } = await scene.http(worker, { method: 'GET', path })
      claims.onShown('a mirror by HTTP', body.toString())
    })
  }

  return {
    async begin() {
      reader = await scene.sdk(1)
      watch = reader.watch({ prefix: PREFIX, timeoutMs: 600_000 })
      mirror = reader.mirror(PREFIX)
      await Promise.all([watch.started, mirror.ready])
      await local?.begin()
      scene.inBackground(follow())
      scene.inBackground(readChanges(mirror))
      const subscriber = scene.redis(2)
      subscriber.onMessage = (message) => notified.add(String(message.at(-1)))
      const channel = `__keyevent@${scene.keyspace === undefined ? 0 : 1}__:set`
      await scene.persist(() => subscriber.call('SUBSCRIBE', channel))
    },
    async work(worker) {
      const [sdk, redis] = [await scene.sdk(worker), scene.redis(worker)]
      const doors: Record<string, (keys: string[], value: string) => Promise<boolean>> = {
        sdk: async ([key], value) =>
          (await sdk.set(key!, value, { ifAbsent: true })).applied === true,
        redis: async ([key], value) => (await redis.call('SET', key!, value, 'NX')) === 'OK',
        async http([key], value) {
          const [headers, body] = [{ 'If-None-Match': '*' }, Buffer.from(value)]
          const call = { method: 'PUT', path: `/v1/keys/${key}`, headers, body }
          const { status } = await scene.http(worker, call)
          if (status >= 300 && status !== 412) throw new CallError(`status ${status}`, 'none')
          return status < 300
        },
        msetnx: async (keys, value) =>
          (await redis.call('MSETNX', ...keys.flatMap((key) => [key, value]))) === 1,
        transaction: (keys, value) =>
          sdk.transaction(async (t) => {
            for (const key of keys) if ((await t.get(key)) !== undefined) return false
            for (const key of keys) t.set(key, value)
            return true
          }),
      }
      const swap = async (value: string) => {
        const entry = await sdk.getEntry(SWAPPED)
        const condition =
          entry === undefined ? { ifAbsent: true as const } : { ifStamp: entry.stamp }
        return (await sdk.set(SWAPPED, value, condition)).applied === true
      }
      while (!scene.isOver) {
        await scene.sleep(turnMs - (scene.nowMs % turnMs) + scene.random.between(0, SPREAD_MS))
        const turn = Math.floor(scene.nowMs / turnMs)
        const door = scene.pick(Object.keys(doors))
        const isPair = (door === 'msetnx' || door === 'transaction') && scene.random.chance(0.5)
        const first = turn % 4 === 1 ? REUSED : `${SEAT}${turn}`
        const keys = isPair ? [first, `${SEAT}${turn}b`] : [first]
        if (scene.random.chance(0.1)) await load(worker, sdk)
        else if (turn % 4 === 0) await claims.make('swap', [SWAPPED], swap)
        else await claims.make(door, keys, (value) => doors[door]!(keys, value))
        if (first === REUSED) await scene.attempt('del', () => sdk.del(REUSED))
        if (worker === 0) checkBounds()
        await local?.write(worker, sdk)
        local?.checkBounds()
      }
    },
    async finish() {
      const stored = new Map<string, unknown>()
      for (const key of new Set(claims.all.map(({ key }) => key))) {
        // An atomic write that changes nothing decides on what failed writes have left.
        await scene.persist(() => reader.del(key, { ifStamp: '1-0-0000000000000000' }))
        stored.set(key, await scene.persist(() => reader.get(key, { consistency: 'SERIAL' })))
      }
      await untilCurrent(scene, 'a follower', () => Math.max(mirror.staleMs, watch.staleMs))
      checkBounds()
      for (const [key, value] of stored) {
        // A plain delete that has failed may be shown, although an atomic operation has undone it.
        if (mirror.get(key) === value || (key === REUSED && !scene.isCalm)) continue
        scene.wrong('copy-differs', `a mirror has ${key} = ${mirror.get(key)} instead of ${value}`)
      }
      for (const key of notified) {
        const isTaken = !key.startsWith(SEAT) || stored.get(key) !== undefined
        if (!isTaken) scene.wrong('shows-refused', `a subscriber was told that ${key} was set`)
      }
      if (hasGap && scene.isCalm) scene.wrong('needless-gap', 'a watch has reported a gap')
      claims.judge()
      await local?.finish()
      await Promise.all([watch.return(), mirror.close()])
    },
  }
}
