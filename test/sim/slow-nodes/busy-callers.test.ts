import type { SimulatedCluster } from '@cassiopeia/server'
import { chooseSeed } from '../../seed'
import { RedisClient } from '../protocols/redis-client'
import { redisPool } from './callers'
import { Load, percentile } from './load'
import { onCluster } from './world'

function distance(cluster: SimulatedCluster, node: number, ms: number): void {
  const machine = cluster.machine(node)
  for (const other of cluster.simulation.processes) {
    if (other !== machine) cluster.simulation.setDistance(machine, other, ms)
  }
}

test('slow nodes: the leader of hot keys turns slow: the commands that it holds do not fail', async () => {
  await onCluster({ seed: chooseSeed(), nodes: 3 }, async (cluster) => {
    const { simulation, contactPoints } = cluster
    const loads = contactPoints.map((address) => {
      const call = redisPool(cluster, address)
      return new Load(cluster, address, (i) => call('INCR', `hot${i % 3}`), 60)
    })
    await simulation.sleep(500)
    // Each node in turn, so that one of them is the leader.
    for (const node of [0, 1, 2]) {
      distance(cluster, node, 20)
      await simulation.sleep(6_000)
      distance(cluster, node, 0)
      await simulation.sleep(node < 2 ? 4_000 : 0)
    }
    await Promise.all(loads.map((load) => load.stop()))
    expect(loads.flatMap((load) => load.between(0, simulation.nowMs).errors)).toEqual([])
  })
})

test('slow nodes: a node with a subscriber is paused: PUBLISH is quick, and nothing is lost', async () => {
  await onCluster({ seed: chooseSeed(), nodes: 3 }, async (cluster) => {
    const { simulation, contactPoints } = cluster
    const subscriber = new RedisClient(cluster.clientPorts('subscriber'), () => contactPoints, 0)
    let received = 0
    subscriber.onMessage = () => {
      received += 1
    }
    await subscriber.call('SUBSCRIBE', 'news')
    const publisher = new RedisClient(cluster.clientPorts('publisher'), () => contactPoints, 1)
    const call = redisPool(cluster, contactPoints[1]!)
    cluster.pause(0)
    await simulation.sleep(1_500)
    await publisher.call('PUBLISH', 'news', 'first')
    const load = new Load(cluster, 'publish', (i) => call('PUBLISH', 'news', i), 50)
    await simulation.sleep(500)
    cluster.resume(0)
    await load.stop()
    const sample = load.between(0, simulation.nowMs)
    expect(percentile(sample, 1)).toBeLessThan(10)
    await simulation.sleep(100)
    expect(received).toBeGreaterThanOrEqual(sample.timesMs.length)
    expect(await publisher.call('PUBLISH', 'news', 'last')).toBe(1)
  })
})
