import { MemoryBucket } from '@cassiopeia/bucket'
import { ClientCluster, openPoint, Repository, Runner, Scratch } from '../../src'
import { filled, startCutCluster, textsOf } from '../cut/cut-cluster'

async function start() {
  const { cluster, client, ports, fill } = await startCutCluster(3)
  await fill(50)
  const live = new ClientCluster(client, ports)
  const repository = new Repository(new MemoryBucket(), ports.random)
  const runner = new Runner(live, repository, ports)
  const backUpAndRead = async () => {
    const { point } = await runner.backUp()
    return textsOf((await openPoint(repository, point, new Scratch(ports, '/'))).cells())
  }
  return { cluster, live, backUpAndRead }
}

test.each([
  [2, 'the third cut is saved'],
  [3, 'the run fails'],
])('runner: %d times a node misses the cut, and another restarts: %s', async (losses) => {
  const { cluster, live, backUpAndRead } = await start()
  const takeCut = live.takeCut.bind(live)
  let cuts = 0
  live.takeCut = async (options) => {
    cuts += 1
    if (cuts > losses) return takeCut(options)
    cluster.kill(2)
    const cut = await takeCut(options)
    await cluster.restart(2)
    cluster.kill(1)
    await cluster.restart(1)
    return cut
  }
  const outcome = await cluster.run(backUpAndRead()).catch(({ code }) => code)
  expect([cuts, outcome]).toEqual([3, losses < 3 ? filled(50) : 'CASSIO_UNAVAILABLE'])
  await cluster.close()
})

test('runner: leases do not answer for 12 s: the point is saved', async () => {
  const { cluster, live, backUpAndRead } = await start()
  const tryLock = live.tryLock.bind(live)
  live.tryLock = (address) => {
    for (const node of [1, 2]) {
      cluster.pause(node)
      void cluster.simulation.sleep(12_000).then(() => cluster.resume(node))
    }
    return tryLock(address)
  }
  expect(await cluster.run(backUpAndRead())).toEqual(filled(50))
  await cluster.close()
})
