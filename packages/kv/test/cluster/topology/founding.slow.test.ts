import { KeyedRandom } from '@cassiopeia/env'
import { encodeClusterMap, pack, unpack } from '@cassiopeia/protocol'
import { foundCluster } from '../../../src/cluster/topology/found-cluster'
import {
  decodeFounder,
  encodeFounder,
  FoundingCore,
  type FoundingMessage,
} from '../../../src/cluster/topology/founding-core'

const ADDRESSES = ['a:1', 'b:1', 'c:1', 'd:1']
const OPTIONS = { replicationFactor: 3, partitionBits: 10 }

function founder(name: string, life = 1) {
  const id = `${name.charCodeAt(0).toString(16).repeat(4)}-${life}000-4000-8000-000000000000`
  return { id, rack: 'r', datacenter: 'd', weight: 1, featureLevel: 9 }
}

function makeCore(address: string, life = 1): FoundingCore {
  return new FoundingCore(ADDRESSES, address, founder(address, life))
}

/** All that the map is computed from, in one order. */
function foundersOf(core: FoundingCore): string {
  return JSON.stringify(Object.entries(core.view()).sort())
}

function wire<T>(value: T): T {
  return unpack(pack(value)) as T
}

describe('founding core', () => {
  it.each(Array.from({ length: 40 }, (_, seed) => seed))(
    'founding core: views reordered, lost and repeated: all nodes form the same map (seed %d)',
    (seed) => {
      const random = new KeyedRandom(seed, 'founding')
      const cores = ADDRESSES.map((address) => makeCore(address))
      const inbox: { from: number; to: number; sent: FoundingMessage }[] = []
      const tellAll = (from: number): void => {
        cores.forEach((_, to) => {
          if (to !== from) inbox.push({ from, to, sent: wire(cores[from]!.message()) })
        })
      }
      const maps = new Map<number, string>()
      for (let step = 0; maps.size < cores.length; step += 1) {
        if (step > 5_000) throw new Error(`seed ${seed}: no agreement`)
        if (inbox.length === 0 || random.chance(0.05)) tellAll(random.below(cores.length))
        const at = random.below(inbox.length)
        const message = inbox[at]!
        if (!random.chance(0.2)) inbox.splice(at, 1)
        if (random.chance(0.3)) continue
        const core = cores[message.to]!
        const { view, digest } = message.sent
        if (core.onView(ADDRESSES[message.from]!, view, digest)) tellAll(message.to)
        if (core.agreed() && !maps.has(message.to)) {
          maps.set(message.to, foundersOf(core))
        }
      }
      expect(new Set(maps.values()).size).toBe(1)
    },
  )

  it.each(Array.from({ length: 60 }, (_, seed) => seed))(
    'founding core: founders restarted and wiped at any time: never two different maps (seed %d)',
    (seed) => {
      const random = new KeyedRandom(seed, 'founding-wipe')
      const lives = ADDRESSES.map(() => 1)
      const cores = ADDRESSES.map((address) => makeCore(address))
      // One that has formed keeps its map on its disk and speaks of nothing else.
      const maps = new Map<number, string>()
      const inbox: { from: number; to: number; sent: FoundingMessage }[] = []
      for (let step = 0; step < 600; step += 1) {
        const one = random.below(cores.length)
        if (random.chance(0.03)) {
          const isWiped = random.chance(0.5)
          if (isWiped) {
            lives[one]! += 1
            maps.delete(one)
          }
          cores[one] = makeCore(ADDRESSES[one]!, lives[one])
          // Connections end with the process; what was under way to it is lost.
          for (let i = inbox.length - 1; i >= 0; i -= 1)
            if (inbox[i]!.to === one) inbox.splice(i, 1)
        }
        if (!maps.has(one)) {
          cores.forEach((_, to) => {
            if (to !== one) inbox.push({ from: one, to, sent: wire(cores[one]!.message()) })
          })
        }
        const [message] = inbox.splice(random.below(inbox.length), 1)
        if (message === undefined || maps.has(message.to)) continue
        const core = cores[message.to]!
        core.onView(ADDRESSES[message.from]!, message.sent.view, message.sent.digest)
        if (core.agreed()) {
          maps.set(message.to, foundersOf(core))
        }
      }
      const alive = new Set(maps.values())
      expect(alive.size).toBeLessThanOrEqual(1)
    },
  )

  it('founding core: a complete view: never changes, and a wiped founder is not accepted', () => {
    const core = makeCore('a:1')
    for (const address of ADDRESSES.slice(1)) {
      expect(core.onView(address, { [address]: encodeFounder(founder(address)) })).toBe(true)
    }
    expect([core.missing(), core.undecided()]).toEqual([[], ['b:1', 'c:1', 'd:1']])
    const before = core.view()
    expect(core.onView('b:1', { 'b:1': encodeFounder(founder('b:1', 2)) })).toBe(false)
    expect(core.view()).toEqual(before)
    const { digest } = core.message()
    for (const address of ADDRESSES.slice(1)) core.onView(address, before, digest)
    expect(core.agreed()).toBe(true)
    core.onView('b:1', { 'b:1': encodeFounder(founder('b:1', 2)) }, 'another digest')
    expect([core.agreed(), core.undecided()]).toEqual([false, ['b:1']])
  })

  it("founding core: one founder's report about others: does not introduce them", () => {
    const core = makeCore('a:1')
    const view = Object.fromEntries(ADDRESSES.map((each) => [each, encodeFounder(founder(each))]))
    core.onView('b:1', view)
    expect(core.missing()).toEqual(['c:1', 'd:1'])
  })

  it.each<[string, string, unknown]>([
    ['nothing', 'b:1', null],
    ['text', 'b:1', 'x'],
    ['no word of itself', 'b:1', {}],
    ['a number for itself', 'b:1', { 'b:1': 5 }],
    ['no JSON', 'b:1', { 'b:1': '{' }],
    ['JSON of nobody', 'b:1', { 'b:1': '[]' }],
    ['null', 'b:1', { 'b:1': 'null' }],
    ['a weight of 0', 'b:1', { 'b:1': '["id","r","d",0]' }],
    ['a stranger', 'x:1', { 'x:1': encodeFounder(founder('x:1')) }],
    ['this node itself', 'a:1', { 'a:1': encodeFounder(founder('x:1')) }],
  ])('founding core: a view with %s: changes nothing', (_what, from, view) => {
    const core = makeCore('a:1')
    expect(core.onView(from, view)).toBe(false)
    expect(core.missing()).toEqual(['b:1', 'c:1', 'd:1'])
    expect(core.agreed()).toBe(false)
  })

  it.each(Array.from({ length: 30 }, (_, seed) => seed))(
    'founding core: founders restart with other levels: all form the same map in the end (seed %d)',
    (seed) => {
      const random = new KeyedRandom(seed, 'founding-levels')
      const levels = ADDRESSES.map(() => random.below(3))
      const cores = ADDRESSES.map((address) => new FoundingCore(ADDRESSES, address))
      const maps = new Map<number, string>()
      // By sender and receiver. A connection keeps its messages in order.
      const inboxes = ADDRESSES.map(() => ADDRESSES.map((): FoundingMessage[] => []))
      for (let step = 0; maps.size === 0 || step < 600; step += 1) {
        if (step > 5_000) throw new Error(`seed ${seed}: no agreement`)
        const [from, to] = [random.below(cores.length), random.below(cores.length)]
        if (!maps.has(from)) {
          if (step < 300 && random.chance(0.02)) {
            levels[from] = random.below(3)
            cores[from] = new FoundingCore(ADDRESSES, ADDRESSES[from]!)
            for (const inbox of inboxes) inbox[from] = []
          }
          const featureLevel = Math.min(...levels)
          cores[from]!.describe({ ...founder(ADDRESSES[from]!), featureLevel })
          if (random.chance(0.5)) inboxes[from]![to]!.push(cores[from]!.message())
        }
        const message = inboxes[from]![to]!.shift()
        if (message === undefined || maps.has(to)) continue
        cores[to]!.onView(ADDRESSES[from]!, wire(message.view), message.digest)
        if (cores[to]!.agreed()) maps.set(to, foundersOf(cores[to]!))
      }
      expect(new Set(maps.values()).size).toBe(1)
    },
  )

  it('founding core: messages: the own description, then also a digest', () => {
    const core = makeCore('a:1')
    const own = { 'a:1': encodeFounder(founder('a:1')) }
    const versions = ADDRESSES.slice(1).map((address) => {
      expect(core.message()).toEqual({ view: own })
      core.onView(address, { [address]: encodeFounder(founder(address)) })
      return core.version
    })
    expect(versions).toEqual([1, 1, 2])
    expect(core.message()).toEqual({ view: own, digest: expect.any(String) })
  })

  it('founding core: alone: agreed at once', () => {
    const core = new FoundingCore(['a:1'], 'a:1', founder('a:1'))
    expect(core.agreed()).toBe(true)
    const map = foundCluster(core.view(), { ...OPTIONS, replicationFactor: 1 })
    expect([map.epoch, map.members.length]).toEqual([1, 1])
  })

  it('founding: one data directory copied to another: CASSIO_IDENTITY names both', () => {
    const view = { 'a:1': encodeFounder(founder('a:1')), 'b:1': encodeFounder(founder('a:1')) }
    expect(() => foundCluster(view, OPTIONS)).toThrow(
      expect.objectContaining({
        code: 'CASSIO_IDENTITY',
        message: expect.stringMatching(/a:1 and b:1 have the same node id/),
      }),
    )
  })

  it('founding: one view, in whatever order it was gathered: the same map, byte for byte', () => {
    const entries = ADDRESSES.map((each) => [each, encodeFounder(founder(each))] as const)
    const maps = [entries, entries.toReversed()].map((view) =>
      encodeClusterMap(foundCluster(Object.fromEntries(view), OPTIONS)),
    )
    expect(maps[0]!.equals(maps[1]!)).toBe(true)
  })

  it('founding: other facts: another cluster id', () => {
    const view = Object.fromEntries(ADDRESSES.map((each) => [each, encodeFounder(founder(each))]))
    const ids = [
      foundCluster(view, OPTIONS),
      foundCluster(view, { ...OPTIONS, replicationFactor: 2 }),
      foundCluster(view, { ...OPTIONS, partitionBits: 11 }),
      foundCluster({ ...view, 'a:1': encodeFounder(founder('a:1', 2)) }, OPTIONS),
    ].map((map) => map.clusterId)
    expect(new Set(ids).size).toBe(4)
    expect(decodeFounder(view['a:1']!)).toEqual(founder('a:1'))
  })
})
