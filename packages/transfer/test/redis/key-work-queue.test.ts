import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../test/seed'
import { KeyWorkQueue } from '../../src/redis/key-work-queue'

const SEED = String(chooseSeed())
const turn = () => new Promise((resolve) => setImmediate(resolve))

describe('import: queue of changing keys', () => {
  test('random changes: the copies end equal, and a barrier covers all earlier changes', async () => {
    const random = new KeyedRandom(SEED, 'key work')
    const below = (count: number) => random.below(count)
    const source = new Map<string, number>()
    const copy = new Map<string, number>()
    const busy = new Set<string>()
    const faults: string[] = []
    const work = new KeyWorkQueue(async (key, _, reserve) => {
      const name = key.toString()
      if (busy.has(name)) faults.push(`${name} twice`)
      busy.add(name)
      const value = source.get(name)!
      await reserve(below(20) * 1024 * 1024)
      for (let i = below(4); i > 0; i -= 1) await turn()
      copy.set(name, value)
      busy.delete(name)
    })
    for (let value = 1; value <= 3_000; value += 1) {
      const name = `k${below(60)}`
      source.set(name, value)
      work.add(Buffer.from(name), true)
      if (below(10) === 0) await turn()
      if (below(100) > 0) continue
      const before = new Map(source)
      await work.done()
      for (const [each, least] of before) if (copy.get(each)! < least) faults.push(each)
    }
    await work.done()
    const replay = `CASSIO_TEST_SEED=${SEED} npx jest key-work`
    expect([replay, faults, copy]).toEqual([replay, [], source])
  })

  test('work that is retried reserves again: it does not wait for its own bytes', async () => {
    const done: string[] = []
    const work = new KeyWorkQueue(async (key, _, reserve) => {
      for (let attempt = 0; attempt < 3; attempt += 1) await reserve(20 * 1024 * 1024)
      done.push(key.toString())
    })
    for (const name of ['a', 'b']) work.add(Buffer.from(name), false)
    await turn()
    expect(done).toEqual(['a', 'b'])
  })

  test('an error: rejects all waiters, and no more work starts', async () => {
    let begun = 0
    const work = new KeyWorkQueue(async () => {
      begun += 1
      await turn()
      throw new Error('no')
    })
    work.add(Buffer.from('a'), false)
    await expect(work.done()).rejects.toThrow('no')
    work.add(Buffer.from('b'), false)
    await expect(work.untilBelowLimit()).rejects.toThrow('no')
    await work.stop()
    expect(begun).toBe(1)
  })

  test('stop: waiters do not wait for work that has not started', async () => {
    let begun = 0
    const work = new KeyWorkQueue(async () => {
      begun += 1
      await turn()
    })
    for (let i = 0; i < 5_000; i += 1) work.add(Buffer.from(`${i}`), false)
    const [waiting, reading] = [work.done(), work.untilBelowLimit()]
    await work.stop()
    await Promise.all([waiting, reading, work.done()])
    expect(begun).toBeLessThan(5_000)
  })
})
