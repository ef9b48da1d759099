import type { SimulatedCluster } from '@cassiopeia/server'
import { testSeeds } from '../../../test/seed'
import { byTier } from '../../../test/tiers'
import { LaneCluster } from '../../kv/test/lanes/lane-cluster'
import { withCluster } from '../../kv/test/node/support'
import { Caller, NO_CHANNELS, withRedisUsers } from './permissions/support'
import { RespClient } from './resp-client'

const ASK = 'SENTINEL GET-MASTER-ADDR-BY-NAME mymaster'
const FAILOVER_MS = 5_000
/** Enough for the first claim, and for a node that has returned to be fit again. */
const SETTLE_MS = 8_000

async function dial(cluster: SimulatedCluster, node: number): Promise<Caller> {
  return new Caller(await RespClient.dial(cluster, node), cluster)
}

/** Returns the distinct answers of these nodes: addresses, or errors. */
async function namedBy(cluster: SimulatedCluster, nodes: readonly number[]): Promise<string[]> {
  const answers = new Set<string>()
  for (const node of nodes) {
    const caller = await dial(cluster, node)
    const answer = await caller.ask(ASK)
    answers.add(Array.isArray(answer) ? answer.join(':') : String(answer))
    caller.client.destroy()
  }
  return [...answers]
}

/** Returns the index of the one node that all these nodes name. It must be one of them. */
async function agreed(cluster: SimulatedCluster, nodes: readonly number[]): Promise<number> {
  const answers = await namedBy(cluster, nodes)
  expect(answers).toHaveLength(1)
  const named = cluster.contactPoints.indexOf(answers[0]!)
  expect(nodes).toContain(named)
  return named
}

/** Makes the nodes choose one. Returns all nodes, in the order in which they would be named. */
async function settled(cluster: SimulatedCluster): Promise<number[]> {
  const { view } = cluster.node(0).context
  const order = view.map.seats.map((_, seat) => cluster.contactPoints.indexOf(view.addressOf(seat)))
  await agreed(cluster, order)
  await cluster.advance(SETTLE_MS)
  return order
}

async function subscribe(cluster: SimulatedCluster, node: number): Promise<Caller> {
  const caller = await dial(cluster, node)
  await caller.ask('SUBSCRIBE +switch-master')
  return caller
}

function words(cluster: SimulatedCluster, node: number): string {
  return cluster.contactPoints[node]!.replace(':', ' ')
}

const FAULTS: Readonly<
  Record<string, (cluster: SimulatedCluster, node: number, others: number[]) => () => unknown>
> = {
  killed: (cluster, node) => {
    cluster.kill(node)
    return () => cluster.run(cluster.restart(node))
  },
  paused: (cluster, node) => {
    cluster.pause(node)
    return () => cluster.resume(node)
  },
  'cut off': (cluster, node, others) => {
    cluster.partition([[node], others])
    return () => cluster.heal()
  },
  stopping: (cluster, node) => {
    void cluster.node(node).close()
    return () => cluster.run(cluster.restart(node))
  },
}

describe('sentinel', () => {
  for (const [fault, begin] of Object.entries(FAULTS)) {
    const title = `sentinel: the named node is ${fault}: all name another within 5 s, and keep it`
    testSeeds(title, byTier(1, 30), async (seed) => {
      const nodes = [12, 3, 5][seed % 3]!
      await withCluster({ nodes, seed, node: { partitionBits: 10 } }, async (cluster) => {
        const all = [...Array(nodes).keys()]
        let named = await agreed(cluster, all)
        await cluster.advance(SETTLE_MS)
        for (let round = 0; round < 2; round += 1) {
          expect(await agreed(cluster, all)).toBe(named)
          const others = all.filter((node) => node !== named)
          const subscriber = await subscribe(cluster, others.at(-1)!)
          const end = begin(cluster, named, others)
          await cluster.advance(FAILOVER_MS)
          const next = await agreed(cluster, others)
          const message = `mymaster ${words(cluster, named)} ${words(cluster, next)}`
          expect(await subscriber.next()).toEqual(['message', '+switch-master', message])
          await end()
          await cluster.advance(SETTLE_MS)
          expect(await agreed(cluster, all)).toBe(next)
          await subscriber.expect(['PING', ['pong', '']])
          named = next
        }
      })
    })

    test(`sentinel: another node is ${fault}, and returns: the name stays`, async () => {
      await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
        const [named, second, third] = (await settled(cluster)) as [number, number, number]
        const subscriber = await subscribe(cluster, third)
        const end = begin(cluster, second, [named, third])
        await cluster.advance(SETTLE_MS)
        await end()
        await cluster.advance(SETTLE_MS)
        expect(await agreed(cluster, [0, 1, 2])).toBe(named)
        await subscriber.expect(['PING', ['pong', '']])
      })
    })
  }

  test('sentinel: the named node has just been killed: no node sends a client there', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const [named, ...others] = await settled(cluster)
      cluster.kill(named!)
      for (let ms = 0; ms < FAILOVER_MS; ms += 100) {
        await cluster.advance(ms === 0 ? 5 : 100)
        expect(await namedBy(cluster, others)).not.toContain(cluster.contactPoints[named!])
      }
      await agreed(cluster, others)
    })
  })

  test('sentinel: the named node returns at once at another address: that is a switch', async () => {
    // A start waits out the reserved time. With the default, another node is named meanwhile.
    await withCluster({ nodes: 3, seed: 1, node: { reserveAheadMs: 200 } }, async (cluster) => {
      const [named, other] = (await settled(cluster)) as [number, number]
      const subscriber = await subscribe(cluster, other)
      const old = words(cluster, named)
      cluster.kill(named)
      cluster.readdress(named, 9555)
      await cluster.run(cluster.restart(named))
      await cluster.advance(FAILOVER_MS)
      const message = `mymaster ${old} ${old.replace(/\d+$/, '9555')}`
      expect(await subscriber.next()).toEqual(['message', '+switch-master', message])
    })
  })

  test("sentinel: a node hangs: only subscriptions to other channels than Sentinel's wait", async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const { client } = await dial(cluster, 1)
      const confirmed: string[] = []
      cluster.pause(0)
      for (const name of ['+switch-master', 'news']) {
        void client.ask('SUBSCRIBE', name).then(() => confirmed.push(name))
        await cluster.advance(100)
      }
      expect(confirmed).toEqual(['+switch-master'])
      cluster.resume(0)
      await cluster.advance(1_000)
      expect(confirmed).toHaveLength(2)
    })
  })

  test('sentinel: one link of the named node is broken: the name stays', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const [named, second, third] = await settled(cluster)
      const subscriber = await subscribe(cluster, third!)
      cluster.partition([[named!], [second!]])
      await cluster.advance(60_000)
      expect(await agreed(cluster, [0, 1, 2])).toBe(named)
      await subscriber.expect(['PING', ['pong', '']])
    })
  })

  test('sentinel: a minority is cut off: it names no node, and closes what would hang', async () => {
    await withCluster({ nodes: 5, seed: 1 }, async (cluster) => {
      const order = await settled(cluster)
      const [blocked, weak] = [await dial(cluster, order[0]!), await dial(cluster, order[0]!)]
      const subscriber = await subscribe(cluster, order[0]!)
      blocked.client.write('BLPOP jobs 0\r\n')
      await weak.ask('CASSIO.CONSISTENCY ONE')
      await cluster.advance(100)
      cluster.partition([order.slice(0, 2), order.slice(2)])
      await cluster.advance(FAILOVER_MS)
      expect([blocked, subscriber, weak].map(({ client }) => client.closed)).toEqual([
        true,
        true,
        false,
      ])
      expect(await namedBy(cluster, order.slice(0, 2))).toEqual([
        expect.stringMatching(/^IDONTKNOW /),
      ])
      await weak.expect(['SENTINEL MASTERS', []])
      await agreed(cluster, order.slice(2))
      // Lettuce asks no other Sentinel.
      await weak.ask('CLIENT SETINFO LIB-NAME Lettuce(spring-data-redis)')
      const guesses = new Set<unknown>()
      for (let i = 0; i < 30; i += 1) guesses.add(((await weak.ask(ASK)) as string[]).join(' '))
      expect(guesses).toEqual(new Set(order.slice(2).map((node) => words(cluster, node))))
    })
  })

  test('sentinel: no client has asked: a node that is cut off keeps its connections', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const caller = await dial(cluster, 0)
      cluster.partition([[0], [1, 2]])
      await cluster.advance(SETTLE_MS)
      await caller.expect(['PING', 'PONG'])
    })
  })

  test('sentinel: one of two nodes is left, and its clients use ONE: it is named', async () => {
    await withCluster({ nodes: 2, seed: 1, node: { defaultLevel: 'ONE' } }, async (cluster) => {
      const [named, other] = await settled(cluster)
      cluster.kill(named!)
      await cluster.advance(FAILOVER_MS)
      await agreed(cluster, [other!])
    })
  })

  test('sentinel: two datacenters: each names its own node, also when they are cut apart', async () => {
    await withCluster(
      { datacenters: { east: 3, west: 3 }, node: { home: 'east' }, seed: 1 },
      async (cluster) => {
        const sites = [cluster.nodesIn('east'), cluster.nodesIn('west')]
        const named = async () => [
          await agreed(cluster, sites[0]!),
          await agreed(cluster, sites[1]!),
        ]
        const first = await named()
        await cluster.advance(SETTLE_MS)
        cluster.cutDatacenter('west')
        await cluster.advance(SETTLE_MS)
        expect(await named()).toEqual(first)
        cluster.kill(first[1]!)
        await cluster.advance(FAILOVER_MS)
        sites[1] = sites[1]!.filter((node) => node !== first[1])
        expect((await named())[0]).toBe(first[0])
      },
    )
  })

  test('sentinel: the named node is drained, and the next is read-only: the third is named', async () => {
    await withCluster({ nodes: 4, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
      const [named, ...others] = await settled(cluster)
      const readOnly = others[0]!
      await cluster.run(cluster.restart(readOnly, { readOnly: true }))
      await cluster.advance(SETTLE_MS)
      await cluster.run(cluster.drain(named!), 600_000)
      await cluster.advance(FAILOVER_MS)
      expect(await agreed(cluster, others)).toBe(others[1])
      const caller = await dial(cluster, readOnly)
      expect(await caller.ask('ROLE')).toEqual(expect.arrayContaining(['slave', 'connected']))
      const [replica, ...more] = (await caller.ask('SENTINEL REPLICAS mymaster')) as string[][]
      expect([replica![1], more]).toEqual([cluster.contactPoints[readOnly], []])
    })
  })

  test("sentinel: lanes: all name a machine's port, and leave a machine whose lane hangs", async () => {
    await using lanes = await LaneCluster.start({ cores: [2, 2, 2] })
    const { cluster, contactPoints } = lanes
    const all = lanes.machines.flatMap(({ nodes }) => nodes)
    await namedBy(cluster, all)
    await cluster.advance(SETTLE_MS)
    const [named, ...more] = await namedBy(cluster, all)
    const rest = contactPoints.filter((address) => address !== named)
    expect([more, rest.length]).toEqual([[], 2])
    const hanging = lanes.indexOf(contactPoints.indexOf(named!), 1)
    const others = await (await dial(cluster, hanging)).ask('SENTINEL SENTINELS mymaster')
    expect((others as string[][]).map(([, name]) => name).sort()).toEqual(rest)
    cluster.pause(hanging)
    await cluster.advance(FAILOVER_MS)
    const running = all.filter((node) => node !== hanging)
    expect(rest.map((address) => [address])).toContainEqual(await namedBy(cluster, running))
    cluster.resume(hanging)
  })

  test('sentinel: users: each may ask and subscribe, and only root may announce a switch', async () => {
    await withRedisUsers(async ({ cluster, dial, root, user }) => {
      await (await dial()).expect([ASK, /^NOAUTH .* login for its Sentinels/])
      await (await user('wide', '&* +@all')).expect(['PUBLISH +switch-master x', NO_CHANNELS])
      const narrow = await user('narrow', '~own:* +@all')
      await narrow.expect(
        [ASK, words(cluster, 0).split(' ')],
        ['SENTINEL MASTER other', /^ERR No such master .* mymaster$/],
        ['ROLE', ['master', 0, []]],
        ['PSUBSCRIBE *s', NO_CHANNELS],
        ['SUBSCRIBE +switch-master', ['subscribe', '+switch-master', 1]],
        ['PSUBSCRIBE [-+]sdown', ['psubscribe', '[-+]sdown', 2]],
        // go-redis names it together with +switch-master, so a refusal would cost it both.
        ['SUBSCRIBE +replica-reconf-done', ['subscribe', '+replica-reconf-done', 3]],
      )
      const lettuce = await user('narrow', '~own:* +@all')
      await lettuce.expect(['PSUBSCRIBE *', ['psubscribe', '*', 1]])
      await root.expect(['PUBLISH private x', 0], ['PUBLISH +odown x', 1])
      expect(await lettuce.next()).toEqual(['pmessage', '*', '+odown', 'x'])
    })
  })
})
