import type { CassioClient } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier, deepTest } from '../../../../../test/tiers'
import { connectClient, failure, withCluster } from '../../node/support'

// Each has the name of what has gone wrong elsewhere, or can: a change of members that loses data or brings it back.

const KEYS = byTier(50, 100)
const node = { partitionBits: 10 }
/** Moves last some seconds. */
const slow = { ...node, moveBytesPerSecondMax: 1024 }

const keyOf = (number: number) => `key-${number}`

function fill(cluster: SimulatedCluster, client: CassioClient, value: string): Promise<void> {
  return cluster.run(async () => {
    for (let key = 0; key < KEYS; key += 1) await client.set(keyOf(key), value)
  })
}

/** Reads all keys. @returns what they have, each value once. */
function valuesOf(cluster: SimulatedCluster, client: CassioClient): Promise<unknown[]> {
  return cluster.run(async () => {
    const values = new Set<unknown>()
    for (let key = 0; key < KEYS; key += 1) values.add(await client.get(keyOf(key)))
    return [...values]
  })
}

/** Does something again and again while members change. @returns how often. */
async function during(
  cluster: SimulatedCluster,
  change: Promise<unknown>,
  work: (round: number) => Promise<void>,
): Promise<number> {
  let isOver = false
  let rounds = 0
  await cluster.run(async () => {
    const ending = change.finally(() => {
      isOver = true
    })
    while (!isOver) {
      await work(rounds)
      rounds += 1
    }
    await ending
  })
  return rounds
}

async function until(cluster: SimulatedCluster, condition: () => boolean): Promise<void> {
  for (let turn = 0; !condition(); turn += 1) {
    if (turn > 20_000) throw new Error('it never came to that')
    await cluster.advance(20)
  }
}

/** Whether rows are moving, as a node sees it. */
function isMoving(cluster: SimulatedCluster, index = 0): boolean {
  return cluster.node(index).movement !== null
}

describe('members: scenarios', () => {
  deepTest('move-shows-nothing: reads during a move: find every key', async () => {
    await withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
      const client = await connectClient(cluster)
      await fill(cluster, client, 'here')
      const rounds = await during(cluster, cluster.add(), async (round) => {
        expect(await client.get(keyOf(round % KEYS))).toBe('here')
      })
      expect(rounds).toBeGreaterThan(100)
    })
  })

  it('forwarded-too-soon: reads at ONE through the newcomer: find every key', async () => {
    await withCluster({ nodes: 3, seed: 2, node }, async (cluster) => {
      const client = await connectClient(cluster)
      await fill(cluster, client, 'here')
      await cluster.advance(5_000)
      const index = await cluster.run(cluster.startNewcomer())
      const address = cluster.contactPoints[index]!
      const other = await connectClient(cluster, { contactPoints: [address], name: 'other' })
      await during(cluster, cluster.members.change({ add: [address] }), async (round) => {
        expect(await other.get(keyOf(round % KEYS), { consistency: 'ONE' })).toBe('here')
      })
    })
  })

  deepTest(
    'fewer-than-asked: writes during a move: are on a majority of the holders afterwards',
    async () => {
      await withCluster({ nodes: 3, seed: 3, node }, async (cluster) => {
        const client = await connectClient(cluster)
        const written = new Set<string>()
        await during(cluster, cluster.add(), async (round) => {
          await client.set(keyOf(round), 'new')
          written.add(keyOf(round))
        })
        await cluster.run(async () => {
          for (const key of [...written].slice(0, 200)) {
            const { votes } = await client.explain(key)
            expect(votes.filter(({ state }) => state === 'value').length).toBeGreaterThanOrEqual(2)
          }
        })
      })
    },
  )

  it('copy-of-one: a write that one replica missed: survives when another one leaves', async () => {
    const hintless = { ...node, hintBytesMax: 0 }
    await withCluster({ nodes: 3, seed: 4, node: hintless }, async (cluster) => {
      const client = await connectClient(cluster)
      await fill(cluster, client, 'old')
      cluster.partition([[0], [1, 2, 'client']])
      await cluster.advance(10_000)
      await fill(cluster, client, 'new')
      cluster.heal()
      await cluster.run(cluster.startNewcomer())
      await cluster.run(
        cluster.members.change({ replace: [{ old: '3.invalid:9000', by: '4.invalid:9000' }] }),
      )
      cluster.kill(1)
      await cluster.advance(10_000)
      expect(await valuesOf(cluster, client)).toEqual(['new'])
    })
  })

  it('quorums-apart: members change while links are cut: one history of each key', async () => {
    await withCluster({ nodes: 4, seed: 5, node: slow }, async (cluster) => {
      const client = await connectClient(cluster)
      await fill(cluster, client, 'old')
      const change = cluster.add()
      change.catch(() => {})
      await until(cluster, () => isMoving(cluster))
      cluster.partition([[0], [1, 2, 3, 4, 'client']])
      const acknowledged = new Map<string, string>()
      await cluster.run(async () => {
        for (let key = 0; key < KEYS; key += 1) {
          const value = `${key}`
          await client.set(keyOf(key), value).then(
            () => acknowledged.set(keyOf(key), value),
            () => {},
          )
        }
      })
      cluster.heal()
      await cluster.run(change)
      await cluster.run(async () => {
        for (const [key, value] of acknowledged) expect(await client.get(key)).toBe(value)
      })
      expect(acknowledged.size).toBeGreaterThan(KEYS / 4)
    })
  })

  deepTest(
    'stream-from-yesterday: a copy that was cancelled: nothing of it arrives after the next one',
    async () => {
      await withCluster({ nodes: 3, seed: 6, node: slow }, async (cluster) => {
        const client = await connectClient(cluster)
        await fill(cluster, client, 'old')
        const index = await cluster.run(cluster.startNewcomer())
        const add = [cluster.contactPoints[index]!]
        await cluster.run(cluster.members.begin({ add }))
        await until(cluster, () => isMoving(cluster, index))
        await cluster.run(cluster.members.cancel())
        await cluster.run(async () => {
          for (let key = 0; key < KEYS; key += 1) await client.del(keyOf(key))
        })
        await cluster.run(client.repair())
        await cluster.run(cluster.members.change({ add }))
        expect(await valuesOf(cluster, client)).toEqual([undefined])
      })
    },
  )

  deepTest(
    'purged-before-it-came: keys are deleted while they are copied: none comes back',
    async () => {
      await withCluster({ nodes: 3, seed: 14, node: slow }, async (cluster) => {
        const client = await connectClient(cluster)
        await fill(cluster, client, 'old')
        await during(cluster, cluster.add(), async (round) => {
          await client.del(keyOf(round % KEYS))
          if (round % KEYS === 0) await client.repair()
        })
        await cluster.run(client.repair())
        expect(await valuesOf(cluster, client)).toEqual([undefined])
      })
    },
  )

  deepTest(
    'log-brings-it-back: a partition leaves a node and returns: deleted keys stay deleted',
    async () => {
      await withCluster({ nodes: 3, seed: 7, node }, async (cluster) => {
        const client = await connectClient(cluster)
        await fill(cluster, client, 'old')
        const index = await cluster.run(cluster.add())
        await cluster.run(async () => {
          for (let key = 0; key < KEYS; key += 1) await client.del(keyOf(key))
        })
        await cluster.run(client.repair())
        await cluster.run(cluster.drain(index))
        for (const each of [0, 1, 2]) await cluster.run(cluster.restart(each))
        await cluster.advance(5_000)
        expect(await valuesOf(cluster, client)).toEqual([undefined])
      })
    },
  )

  deepTest('old-hint: hints for a removed node: are never delivered', async () => {
    await withCluster({ nodes: 4, seed: 8, node }, async (cluster) => {
      const client = await connectClient(cluster)
      cluster.kill(3)
      await fill(cluster, client, 'old')
      await cluster.run(cluster.remove(3))
      await cluster.run(async () => {
        for (let key = 0; key < KEYS; key += 1) await client.del(keyOf(key))
      })
      await cluster.run(client.repair())
      await cluster.run(cluster.add())
      await cluster.advance(30_000)
      expect(await valuesOf(cluster, client)).toEqual([undefined])
      for (const each of [0, 1, 2]) {
        const { hints } = await cluster.run(client.status(cluster.contactPoints[each]!))
        expect(hints.bytes).toBe(0)
      }
    })
  })

  it('revert-too-soon: a change is cancelled under load: no write fails', async () => {
    await withCluster({ nodes: 3, seed: 9, node: slow }, async (cluster) => {
      const client = await connectClient(cluster)
      await fill(cluster, client, 'old')
      const index = await cluster.run(cluster.startNewcomer())
      await cluster.run(cluster.members.begin({ add: [cluster.contactPoints[index]!] }))
      await until(cluster, () => isMoving(cluster, index))
      await during(cluster, cluster.members.cancel(), async (round) => {
        await client.set(keyOf(round % KEYS), 'new')
      })
      await fill(cluster, client, 'last')
      expect(await valuesOf(cluster, client)).toEqual(['last'])
    })
  })

  it('dead-in-the-middle: a newcomer dies for good while it joins: others can still come and go', async () => {
    await withCluster({ nodes: 3, seed: 10, node: slow }, async (cluster) => {
      const client = await connectClient(cluster)
      await fill(cluster, client, 'here')
      const index = await cluster.run(cluster.startNewcomer())
      await cluster.run(cluster.members.begin({ add: [cluster.contactPoints[index]!] }))
      await until(cluster, () => isMoving(cluster, index))
      cluster.kill(index)
      await cluster.run(cluster.startNewcomer())
      await cluster.run(cluster.members.begin({ add: ['5.invalid:9000'] }))
      await cluster.run(cluster.remove(index))
      expect(await valuesOf(cluster, client)).toEqual(['here'])
      const { members } = await cluster.run(client.status())
      expect(members.map(({ partitions }) => partitions > 0)).toEqual([true, true, true, true])
    })
  })

  deepTest('table-passed-over: keys in tables, merges in progress: all of them move', async () => {
    const small = { ...node, memtableBytes: 4096, memoryBytesMax: 1024 * 1024 }
    await withCluster({ nodes: 3, seed: 11, node: small }, async (cluster) => {
      const client = await connectClient(cluster)
      const value = 'v'.repeat(500)
      await fill(cluster, client, value)
      await during(cluster, cluster.replace(2), async (round) => {
        await client.set(`more-${round % KEYS}`, value)
      })
      cluster.kill(0)
      cluster.kill(1)
      await cluster.advance(5_000)
      const last = await connectClient(cluster, { contactPoints: ['4.invalid:9000'], name: 'last' })
      await cluster.run(async () => {
        for (let key = 0; key < KEYS; key += 1) {
          expect(await last.get(keyOf(key), { consistency: 'ONE' })).toBe(value)
        }
      })
    })
  })

  it("two-schedulers: the voters' leader dies repeatedly: the data still arrives", async () => {
    await withCluster({ nodes: 3, seed: 12, node }, async (cluster) => {
      const client = await connectClient(cluster)
      await fill(cluster, client, 'here')
      const change = cluster.add()
      change.catch(() => {})
      for (let round = 0; round < 3; round += 1) {
        await until(cluster, () => [0, 1, 2].some((each) => cluster.node(each).leadsVoters))
        const leader = [0, 1, 2].find((each) => cluster.node(each).leadsVoters)!
        await cluster.run(cluster.restart(leader))
        await cluster.advance(300)
      }
      await cluster.run(change.catch(() => {}))
      await until(cluster, () => !isMoving(cluster))
      expect(await valuesOf(cluster, client)).toEqual(['here'])
    })
  })

  it('living-voter-removed, handed-to-itself: changes that drop a live replica: are refused', async () => {
    await withCluster({ nodes: 4, seed: 13, node }, async (cluster) => {
      const begin = (wish: Parameters<typeof cluster.members.change>[0]) =>
        failure(cluster.run(cluster.members.ask('change', wish)))
      const address = '2.invalid:9000'
      expect(await begin({ remove: [address] })).toMatchObject({
        code: 'CASSIO_REFUSED',
        message: expect.stringContaining('drain it instead'),
      })
      expect((await begin({ replace: [{ old: address, by: address }] })).code).toBe(
        'CASSIO_REFUSED',
      )
    })
  })
})
