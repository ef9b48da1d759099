import type { CassioClient, Mirror } from '@cassiopeia/client'
import type { Scene, Workload } from './scene'

const PREFIX = 'stamped:'
/** Clients round their clocks down to this, so that many writes share a time. */
const TICK_MS = 100
/** Cells of this size are remembered by the coordinators of atomic operations. */
const LARGE_BYTES = 17_000
const SETTLE_MS = 3_000

/**
 * Clients write a few keys with timestamps that often coincide, between atomic operations. A stamp
 * names one value, through whatever protocol it is seen, and in the end all kinds of reads and a
 * mirror agree.
 */
export function timestamps(scene: Scene): Workload {
  const keys = Array.from({ length: 1 + scene.random.below(3) }, (_, i) => `${PREFIX}${i}`)
  const valueByStamp = new Map<string, string>()
  const padding = scene.random.chance(0.3) ? LARGE_BYTES : 0
  const newValue = () => `${scene.random.below(10)}${scene.unique()}`.padEnd(padding, '.')
  const nameOf = (value: unknown) => (value === undefined ? 'none' : String(value).slice(0, 8))
  let mirror: Mirror<string>

  function note(key: string, stamp: string, value: unknown): void {
    const known = valueByStamp.get(`${key} ${stamp}`) ?? nameOf(value)
    valueByStamp.set(`${key} ${stamp}`, known)
    if (known === nameOf(value)) return
    scene.wrong('one-value-a-stamp', `${key} was ${known} and ${nameOf(value)} under ${stamp}`)
  }

  async function read(sdk: CassioClient, key: string, consistency: 'QUORUM' | 'SERIAL') {
    const entry = await sdk.getEntry(key, { consistency })
    if (entry !== undefined) note(key, entry.stamp, entry.value)
    return entry
  }

  return {
    async begin() {
      mirror = (await scene.sdk(0)).mirror<string>(PREFIX)
      await mirror.ready
    },
    async work(worker) {
      const [sdk, redis] = [await scene.sdk(worker), scene.redis(worker)]
      const { clock } = scene.world.clientPorts('stamper')
      const tick = () => ({ timestamp: Math.floor(clock.wallMs() / TICK_MS) * TICK_MS })
      const set = async (key: string) => {
        const value = newValue()
        note(key, (await sdk.set(key, value, tick())).stamp, value)
      }
      const calls: Record<string, (key: string) => Promise<unknown>> = {
        set,
        'set twice': (key) => set(key).then(() => set(key)),
        del: (key) => sdk.del(key, tick()),
        get: (key) => read(sdk, key, 'QUORUM'),
        'get SERIAL': (key) => read(sdk, key, 'SERIAL'),
        WATCH: (key) => redis.call('WATCH', key).then(() => redis.call('UNWATCH')),
        async ifStamp(key) {
          const [entry, value] = [await read(sdk, key, 'QUORUM'), newValue()]
          if (entry === undefined) return
          const { applied, stamp } = await sdk.set(key, value, { ifStamp: entry.stamp })
          if (applied) note(key, stamp, value)
        },
        async 'del by stamp'(key) {
          const entry = await read(sdk, key, 'QUORUM')
          if (entry !== undefined) await sdk.del(key, { timestamp: entry.stamp })
        },
        async http(key) {
          const { status, headers, body } = await scene.http(worker, {
            method: 'GET',
            path: `/v1/keys/${key}`,
          })
          if (status === 200 && body.length >= 8) note(key, headers.etag!.slice(1, -1), body)
        },
      }
      while (!scene.isOver) {
        const [what, key] = [scene.pick(Object.keys(calls)), scene.pick(keys)]
        await scene.attempt(`${what} ${key}`, () => calls[what]!(key))
        await scene.rest()
        // Large values cost far more to simulate.
        if (padding > 0) await scene.sleep(TICK_MS)
      }
    },
    async finish() {
      const sdk = await scene.sdk(0)
      // Under faults, writes with unknown outcomes may still arrive.
      if (scene.isCalm) await scene.sleep(SETTLE_MS)
      for (const key of keys) {
        const plain = nameOf((await scene.persist(() => read(sdk, key, 'QUORUM')))?.value)
        const serial = nameOf((await scene.persist(() => read(sdk, key, 'SERIAL')))?.value)
        const mirrored = nameOf(mirror.get(key))
        if (!scene.isCalm || (plain === serial && plain === mirrored)) continue
        scene.wrong('reads-agree', `${key} is ${plain}, at SERIAL ${serial}, mirrored ${mirrored}`)
      }
      await mirror.close()
    },
  }
}
