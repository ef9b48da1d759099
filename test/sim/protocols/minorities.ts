import type { CassioClient } from '@cassiopeia/client'
import { parseStamp } from '@cassiopeia/protocol'
import { nodeName } from '../faults'
import type { Scene, Workload } from './scene'

/** The keys that are used at a time, each with one call. */
export const MINORITY_KEYS = 24
/** Each node is cut off for this long, too briefly for the others to give it up. */
const CUT_MS = [200, 600] as const
const WRITE_MS = 100
const READ_MS = 2_000
/** A write with a timestamp this far back is usually superseded, which may take a round. */
const BACK_MS = [150, 1_500] as const

/**
 * Only plain calls, on new keys, while one node after the other is cut off from its peers. Writes
 * at ONE succeed on that node, writes at QUORUM fail there and replace them, and superseded writes
 * cause rounds among the others. Reads at ALL begin as the last cut ends, so they race the hints.
 * They must see each acknowledged write, or a later one. HTTP lets each call choose its node.
 */
export function minorities(scene: Scene): Workload {
  const { random, world } = scene
  const nodes = Array.from({ length: scene.plan.nodes }, (_, node) => node)
  const { clock } = scene.portsOf(0)
  /** The highest stamp of each key's acknowledged writes. */
  const floors = new Map<string, string>()
  let sdk: CassioClient

  function note(key: string, stamp = '0'): void {
    if (isAbove(stamp, floors.get(key)!)) floors.set(key, stamp)
  }

  async function write(node: number, key: string, level: 'ONE' | 'QUORUM'): Promise<void> {
    const path = `/v1/keys/${key}?consistency=${level}&timeout=${WRITE_MS}ms`
    const call = { method: 'PUT', path, body: Buffer.from(scene.unique()) }
    const { value } = await scene.attempt(`PUT ${path} on ${node}`, () => scene.http(node, call))
    note(key, value?.headers.etag?.slice(1, -1))
  }

  async function writeInThePast(key: string): Promise<void> {
    const timestamp = Math.floor(clock.wallMs() - random.between(...BACK_MS))
    const options = { consistency: 'ONE', timestamp, timeoutMs: 3 * WRITE_MS } as const
    const set = () => sdk.set(key, scene.unique(), options)
    note(key, (await scene.attempt(`set ${key} at ${timestamp}`, set)).value?.stamp)
  }

  async function read(key: string): Promise<void> {
    const floor = floors.get(key)!
    const call = { method: 'GET', path: `/v1/keys/${key}?consistency=ALL&timeout=${READ_MS}ms` }
    const node = scene.pick(nodes)
    const { value } = await scene.attempt(`GET ${key} on ${node}`, () => scene.http(node, call))
    if (value === undefined || (value.status !== 200 && value.status !== 404)) return
    const found = value.headers.etag?.slice(1, -1) ?? '0'
    if (!isAbove(floor, found)) return
    scene.wrong('acknowledged-write-lost', `${key} has the stamp ${found}, below ${floor}`)
  }

  async function useKey(key: string, alone: number, next: number): Promise<void> {
    if (random.chance(0.7)) await write(alone, key, 'ONE')
    if (random.chance(0.7)) await write(alone, key, 'QUORUM')
    if (random.chance(0.7)) await writeInThePast(key)
    // One node of the next majority misses this write, so that majority disagrees.
    if (random.chance(0.5)) await write(next, key, 'QUORUM')
  }

  /** Cuts the links of one node, and heals all others. */
  function isolate(alone?: number): void {
    for (const a of nodes) {
      for (const b of nodes.slice(0, a)) {
        world.simulation[a === alone || b === alone ? 'cut' : 'heal'](nodeName(a), nodeName(b))
      }
    }
  }

  return {
    async begin() {
      sdk = await scene.sdk(0)
    },
    async work(worker) {
      while (worker === 0 && !scene.isOver) {
        const keys = Array.from({ length: MINORITY_KEYS }, () => `minority:${scene.unique()}`)
        for (const key of keys) floors.set(key, '0')
        let alone = scene.pick(nodes)
        for (let cuts = 2 + random.below(2); cuts > 0; cuts -= 1) {
          const next = (alone + 1) % nodes.length
          isolate(alone)
          const calls = keys.map((key) => useKey(key, alone, next))
          await Promise.all([...calls, scene.sleep(random.between(...CUT_MS))])
          alone = next
        }
        isolate()
        await Promise.all(keys.map(read))
      }
    },
    async finish() {
      for (const key of floors.keys()) await read(key)
    },
  }
}

function isAbove(a: string, b: string): boolean {
  return parseStamp(a).compare(parseStamp(b)) > 0
}
