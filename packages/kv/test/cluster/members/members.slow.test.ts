import { byTier, deepTest } from '../../../../../test/tiers'
import { connectClient, failure, withCluster } from '../../node/support'

// Fewer partitions move sooner.
const node = { partitionBits: 10 }

describe('members', () => {
  it('members: a node that joins: is a member without data, and serves', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('key', 'value'))
      const index = await cluster.run(cluster.startNewcomer())
      const newcomer = await connectClient(cluster, {
        contactPoints: [cluster.contactPoints[index]!],
        name: 'other',
      })
      expect(await cluster.run(newcomer.get('key'))).toBe('value')
      await cluster.advance(2_000)
      for (let each = 0; each <= index; each += 1) expect(cluster.node(each).epoch).toBe(2)
    })
  })

  it('members: a joined node restarts: is still a member, whichever node it contacts', async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const index = await cluster.run(cluster.startNewcomer())
      await cluster.run(cluster.restart(index))
      await cluster.advance(2_000)
      expect(cluster.node(index).epoch).toBe(2)
    })
  })

  it('members: a node is added: gets its share, while every key can be read and written', async () => {
    await withCluster({ nodes: 3, seed: 3, node }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(async () => {
        for (let key = 0; key < 200; key += 1) await client.set(`key-${key}`, `${key}`)
      })
      const index = await cluster.run(cluster.add())
      await cluster.run(async () => {
        for (let key = 0; key < 200; key += 1) expect(await client.get(`key-${key}`)).toBe(`${key}`)
      })
      // A load comes with every fifth heartbeat.
      await cluster.advance(1_200)
      const status = await cluster.run(client.status())
      const held = status.members.map((member) => member.partitions)
      expect(Math.max(...held) - Math.min(...held)).toBeLessThan(200)
      expect(
        status.members.find(({ address }) => address === cluster.contactPoints[index])!.load!.keys,
      ).toBeGreaterThan(100)
      expect(status.move).toBeNull()
    })
  })

  it('members: a node is drained: its data goes to the others, and it ends by itself', async () => {
    await withCluster({ nodes: 4, seed: 4, node }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(async () => {
        for (let key = 0; key < 200; key += 1) await client.set(`key-${key}`, `${key}`)
      })
      await cluster.run(cluster.drain(1))
      expect(cluster.fatalErrors.map(({ code }) => code)).toEqual(['CASSIO_REFUSED'])
      await cluster.run(async () => {
        for (let key = 0; key < 200; key += 1) expect(await client.get(`key-${key}`)).toBe(`${key}`)
      })
    })
  })

  it('members: a node dies for good: another takes its place', async () => {
    await withCluster({ nodes: 3, seed: 5, node }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(async () => {
        for (let key = 0; key < 200; key += 1) await client.set(`key-${key}`, `${key}`)
      })
      const heir = await cluster.run(cluster.replace(2))
      await cluster.run(async () => {
        for (let key = 0; key < 200; key += 1) {
          expect(await client.get(`key-${key}`, { consistency: 'ALL' })).toBe(`${key}`)
        }
      })
      const { members } = await cluster.run(client.status())
      expect(members.map(({ address }) => address).sort()).toEqual(
        [0, 1, heir].map((each) => cluster.contactPoints[each]).sort(),
      )
    })
  })

  it('removed-returns: a removed node starts again: learns of its removal, and exits', async () => {
    await withCluster({ nodes: 4, seed: 6, node }, async (cluster) => {
      await cluster.run(cluster.remove(3))
      await cluster.run(cluster.restart(3))
      await cluster.advance(5_000)
      expect(cluster.isRunning(3)).toBe(false)
      expect(cluster.fatalErrors.map(({ message }) => message)).toEqual([
        expect.stringMatching(/was removed from the cluster at epoch \d+: .* empty directory/),
      ])
    })
  })

  it('members: a disk is put back from an old copy: its node is refused, and says what follows', async () => {
    await withCluster({ nodes: 3, seed: 7, node }, async (cluster) => {
      const client = await connectClient(cluster)
      const { disk } = cluster.machine(2)
      const write = (round: number) =>
        cluster.run(async () => {
          for (let key = 0; key < 20; key += 1) await client.set(`key-${key}`, `${round}`)
        })
      await write(1)
      const copy = disk.paths().map((path) => [path, disk.peek(path)] as const)
      await cluster.advance(30_000)
      await write(2)
      await cluster.advance(5_000)
      cluster.kill(2)
      disk.wipe()
      for (const [path, bytes] of copy) disk.put(path, bytes)
      await cluster.run(cluster.restart(2))
      await cluster.advance(5_000)
      expect(cluster.isRunning(2)).toBe(false)
      expect(cluster.fatalErrors[0]!.message).toMatch(
        /an old copy of itself.*from the other replicas/,
      )
    })
  })

  it('members: a node moves to another address: the others find it there', async () => {
    await withCluster({ nodes: 3, seed: 8, node }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('key', 'value'))
      cluster.readdress(2, 9001)
      await cluster.run(cluster.restart(2))
      await cluster.advance(10_000)
      expect(await cluster.run(client.get('key', { consistency: 'ALL' }))).toBe('value')
      const { members } = await cluster.run(client.status())
      expect(members.map((member) => member.address)).toContain('3.invalid:9001')
    })
  })

  it('members: most voters are lost for good: nothing changes until one node runs --recover', async () => {
    await withCluster(
      { nodes: 5, seed: 9, node: { ...node, replicationFactor: 5 } },
      async (cluster) => {
        const client = await connectClient(cluster)
        await cluster.run(client.set('key', 'value'))
        for (const index of [2, 3, 4]) cluster.kill(index)
        await cluster.advance(10_000)
        const error = await failure(cluster.run(cluster.members.ask('progress')))
        expect(error.message).toMatch(
          /3 of 5 voters do not answer .*members and users cannot change/,
        )
        await cluster.run(cluster.restart(0, { recover: true }))
        await cluster.advance(15_000)
        await cluster.run(cluster.members.change({ replicationFactor: 2, acceptLoss: true }))
        await cluster.run(cluster.add())
        expect(await cluster.run(client.get('key'))).toBe('value')
        const { members } = await cluster.run(client.status())
        expect(members).toHaveLength(3)
        await cluster.run(cluster.restart(3))
        await cluster.advance(5_000)
        expect(cluster.isRunning(3)).toBe(false)
      },
    )
  })

  deepTest('members: a cluster grows to five: five vote, and two of them may die', async () => {
    await withCluster({ nodes: 3, seed: 10, node }, async (cluster) => {
      const client = await connectClient(cluster)
      for (let each = 0; each < 2; each += 1) await cluster.run(cluster.add())
      await cluster.advance(5_000)
      const { members } = await cluster.run(client.status())
      expect(members.map(({ isVoter }) => isVoter)).toEqual([true, true, true, true, true])
      cluster.kill(0)
      cluster.kill(1)
      await cluster.advance(10_000)
      await cluster.run(cluster.startNewcomer())
      expect(cluster.node(2).epoch).toBeGreaterThan(1)
    })
  })

  deepTest(
    'members: damaged tables: the partitions are refilled from the other replicas',
    async () => {
      const small = { ...node, memtableBytes: 4096, memoryBytesMax: 1024 * 1024 }
      await withCluster({ nodes: 3, seed: 11, node: small }, async (cluster) => {
        const client = await connectClient(cluster)
        const value = 'v'.repeat(500)
        await cluster.run(async () => {
          for (let key = 0; key < 200; key += 1) await client.set(`key-${key}`, value)
        })
        await cluster.advance(5_000)
        const { disk } = cluster.machine(1)
        const tables = disk.paths().filter((path) => path.endsWith('.table'))
        expect(tables.length).toBeGreaterThan(0)
        for (const path of tables) disk.flipBit(path, 8 * 100)
        await cluster.run(cluster.restart(1))
        const readAll = async () => {
          for (let key = 0; key < 200; key += 1) {
            expect(await client.get(`key-${key}`, { consistency: 'ALL' })).toBe(value)
          }
        }
        await cluster.run(readAll().catch(() => {}))
        await cluster.advance(byTier(20_000, 60_000))
        await cluster.run(readAll())
        expect(cluster.node(1).counters.partitionsJoined).toBeGreaterThan(0)
      })
    },
  )
})
