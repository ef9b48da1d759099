import { Simulation } from '@cassiopeia/env'
import { type Locker, lockInOrder } from '../../../src/replication/transactions/lock-in-order'

const KEYS = Array.from({ length: 200 }, (_, i) => Buffer.from([i]))

/** Locks in one map. Each step takes up to a millisecond. */
function lockerOn(simulation: Simulation, owners: Map<Buffer, string>, name: string) {
  const random = simulation.random(name)
  const tryOne = async (key: Buffer) => {
    await simulation.sleep(random.unit())
    if (owners.has(key)) return undefined
    owners.set(key, name)
    return true
  }
  const kept: Buffer[] = []
  const locker: Locker<true> = {
    async lock(key) {
      while ((await tryOne(key)) === undefined);
      return true
    },
    tryAll: (keys) => Promise.all(keys.map(tryOne)),
    unlock: async (key) => void owners.delete(key),
    onLocked: (key) => void kept.push(key),
  }
  return { locker, kept, random }
}

test.each([1, 2, 3, 4])('lock in order: overlapping keys, seed %i: no deadlock', async (seed) => {
  const simulation = new Simulation({ seed })
  const owners = new Map<Buffer, string>()
  let finished = 0
  const all = ['a', 'b', 'c', 'd', 'e', 'f'].map(async (name) => {
    const { locker, kept, random } = lockerOn(simulation, owners, name)
    const share = random.unit()
    const keys = KEYS.filter(() => random.chance(share))
    await lockInOrder(keys, locker, 64)
    finished += 1
    expect(kept).toEqual(keys)
    expect(KEYS.filter((key) => owners.get(key) === name)).toEqual(keys)
    for (const key of keys) owners.delete(key)
  })
  await simulation.runUntil(() => finished === all.length, 10_000)
  await Promise.all(all)
})

test('lock in order: 200 free keys: takes four round trips', async () => {
  const simulation = new Simulation({ seed: 1 })
  const { locker, kept } = lockerOn(simulation, new Map(), 'a')
  void lockInOrder(KEYS, locker, 1_024)
  await simulation.advance(4)
  expect(kept).toEqual(KEYS)
})
