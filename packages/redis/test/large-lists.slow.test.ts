import { withCluster } from '../../kv/test/node/support'
import { RespClient } from './resp-client'

test('large lists: workers at two nodes, and the third dies: each job is taken once, in order', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const [producer, ...workers] = await Promise.all(
      [0, 0, 1].map((node) => RespClient.dial(cluster, node)),
    )
    const ask = (...words: [string, ...(string | number)[]]) => cluster.run(producer!.ask(...words))
    const jobs = Array.from({ length: 3_000 }, (_, i) => `job-${i}`)
    // A stuck job keeps the list of active ones large.
    const stuck = 'x'.repeat(10_000)
    await ask('LPUSH', 'active', stuck)
    // The node that dies may be running a command as the key's leader.
    let unknowns = 0
    const isUnknown = (reply: unknown) => /may have been applied/.test(`${reply}`) && ++unknowns > 0
    const work = async (worker: RespClient) => {
      const taken: number[] = []
      while (taken.length < 15) {
        const job = (await worker.ask('BLMOVE', 'wait', 'active', 'RIGHT', 'LEFT', 0)) as string
        if (isUnknown(job)) continue
        const removed = await worker.ask('LREM', 'active', -1, job)
        if (isUnknown(removed)) await worker.ask('LREM', 'active', -1, job)
        else expect(removed).toBe(1)
        if (taken.push(jobs.indexOf(job)) === 5 && worker === workers[0]) cluster.kill(2)
      }
      expect(taken).toEqual(taken.toSorted((a, b) => a - b))
      return taken
    }
    const working = Promise.all(workers.map(work))
    await cluster.advance(100)
    expect(await ask('LPUSH', 'wait', ...jobs)).toBe(3_000)
    const taken = (await cluster.run(working)).flat()
    const active = (await ask('LRANGE', 'active', 0, -1)) as string[]
    expect(active.pop()).toBe(stuck)
    expect(unknowns).toBeLessThanOrEqual(workers.length)
    expect(active.length).toBeLessThanOrEqual(unknowns)
    const moved = [...taken.map((index) => jobs[index]), ...active]
    expect(moved.sort()).toEqual(jobs.slice(0, moved.length).sort())
    expect(await ask('LRANGE', 'wait', 0, -1)).toEqual(jobs.slice(moved.length).reverse())
  })
})
