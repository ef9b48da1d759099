/**
 * The round trips between three nodes that a Redis pipeline takes, by simulated time. The links
 * between the nodes are slow, which makes syncs and the client's own trip negligible.
 */
import { withCluster } from '../../packages/kv/test/node/support'
import { Caller } from '../../packages/redis/test/permissions/support'
import { RespClient } from '../../packages/redis/test/resp-client'

const ONE_WAY_MS = 20

/** The commands, in which `$` becomes a key that exists and `%` a new one; how often; round trips. */
const PIPELINES: readonly (readonly [string, number, number])[] = [
  ['GET $', 1, 1],
  ['SET $ 1', 1, 1],
  ['INCR $', 1, 2],
  ['GET $', 64, 1],
  ['STRLEN $', 64, 2],
  ['MGET $ $ $', 1, 2],
  ['MSET $ 1 $ 1', 1, 4],
  ['SET $ 1', 2, 2],
  ['SET $ 1', 64, 4],
  ['HSET % f v; LPUSH jobs v', 32, 4],
  ['GET $; SET $ 1; DEL $', 21, 6],
  ['MULTI; INCR $; INCR $; EXEC', 16, 4],
]

test('Redis pipelines: their round trips stay as listed', () =>
  withCluster({ seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const { simulation } = cluster
    simulation.setLink({ tailProbability: 0 })
    for (const index of [0, 1, 2]) {
      simulation.setDistance(cluster.machine(index), cluster.machine((index + 1) % 3), ONE_WAY_MS)
    }
    const caller = new Caller(await RespClient.dial(cluster), cluster)
    let count = 0
    const tripsOf = async (commands: string, times: number) => {
      const stored: string[] = []
      const keyFor = (sign: string) => {
        count += 1
        if (sign === '$') stored.push(`SET k${count} 1`)
        return `k${count}`
      }
      const requests = Array(times).fill(commands).join('; ').replace(/[$%]/g, keyFor).split('; ')
      await caller.pipeline(['CASSIO.CONSISTENCY ALL', ...stored, 'CASSIO.CONSISTENCY QUORUM'])
      // The record of a node that commits often needs no prepare.
      for (let i = 0; i < 3; i += 1) await caller.ask(`MSET ${keyFor('%')} 1 ${keyFor('%')} 1`)
      const beganMs = simulation.nowMs
      const answers = await caller.pipeline(requests)
      expect(answers.filter((answer) => answer instanceof Error)).toEqual([])
      return Math.round((simulation.nowMs - beganMs) / (2 * ONE_WAY_MS))
    }
    // A replica's first vote shows that it has the cluster map.
    for (let i = 0; i < 4; i += 1) await tripsOf('GET $', 1)
    const found = []
    for (const [commands, times] of PIPELINES) {
      found.push([commands, times, await tripsOf(commands, times)])
    }
    expect(found).toEqual(PIPELINES)
  }))
