/** A node that is cut off still answers from its old cluster map. Nothing may rely on that. */

import { CqlLevel } from '@cassiopeia/cql'
import { insideOf } from '../../../../test/inside'
import { deepTest } from '../../../../test/tiers'
import { Dispatcher } from '../../../client/src/dispatch/dispatcher'
import { KeyspaceService } from '../../../kv/src/services/keyspaces/keyspace-service'
import type { Internal } from '../../../kv/test/replication/transactions/internals'
import { TableWorld } from '../../../tables/test/cql/cluster'
import { cancelRestores } from '../../src/restore/cancel-restores'
import { Target } from '../../src/restore/target'
import { ClientCluster } from '../../src/runner/client-cluster'
import { fill, SECRET, Site } from './world'

afterEach(() => jest.restoreAllMocks())

async function start(): Promise<Site> {
  const site = await Site.start(1, { nodes: 3, node: { secret: SECRET, partitionBits: 10 } })
  await site.cluster.advance(10_000)
  return site
}

/** Cuts a follower off. It gets the first request of the next call that lists each kind. */
function cutOff({ cluster }: Site): () => void {
  const leads = (i: number) =>
    (insideOf(cluster.node(i)) as Internal).membership.changes.authority.isLeader
  const index = leads(2) ? 1 : 2
  cluster.partition([[index], [0, 3 - index]])
  return () => {
    const unasked = new Set(['keyspaces list', 'cql-tables', 'users'])
    const prototype = Dispatcher.prototype as Internal
    const { send } = prototype
    jest.spyOn(prototype, 'send').mockImplementation(function (this: Internal, ...all: Internal[]) {
      const { method, params } = all[0].body
      const isFirst = unasked.delete(`${method} ${params?.action ?? ''}`.trim())
      return send.call(
        this,
        all[0],
        isFirst ? this.pool.nodeAt(cluster.contactPoints[index]) : all[1],
      )
    })
  }
}

test('restore: a node has missed that the quota was lifted: the quota comes back', async () => {
  await using site = await start()
  const { keyspaces } = site.client
  await site.run(keyspaces.create('shop', { quotaBytes: 2 ** 30 }))
  await fill(site, 'shop', 5, 'old')
  await site.backUp()
  await site.restore({ onPass: (kind) => kind === 'write' && cutOff(site)() })
  site.cluster.heal()
  await site.cluster.advance(10_000)
  expect((await site.run(keyspaces.list())).at(-1)!.quotaBytes).toBe(2 ** 30)
})

deepTest('restore: a node has missed a keyspace: its later keys are deleted', async () => {
  await using site = await start()
  const { keyspaces } = site.client
  await site.run(keyspaces.create('shop'))
  await fill(site, 'shop', 5, 'old')
  await site.backUp()
  await site.run(keyspaces.drop('shop', { purge: true }))
  await site.cluster.advance(10_000)
  const askItFirst = cutOff(site)
  await site.cluster.advance(10_000)
  await site.run(keyspaces.create('shop'))
  const shop = site.client.keyspace('shop')
  await site.run(shop.set('later', 1))
  askItFirst()
  await site.restore()
  expect(await site.run(shop.get('later'))).toBeUndefined()
})

deepTest('restore: a node has missed a table and a user: the plan replaces both', async () => {
  await using site = await start()
  const askItFirst = cutOff(site)
  await site.cluster.advance(10_000)
  const cql = new TableWorld(site.cluster, { password: SECRET })
  const session = cql.newSession([0])
  const create = 'CREATE TABLE "default".t (k int PRIMARY KEY)'
  await site.run(session.run(create, [], { level: CqlLevel.QUORUM }))
  cql.close()
  await site.run(site.client.access.addUser('ann'))
  await site.backUp()
  askItFirst()
  const { changes } = await site.restore({ isDryRun: true })
  expect(changes).toMatchObject({ tables: { replaced: ['default.t'] }, users: { changed: 1 } })
})

deepTest(
  "restore --cancel: the client's datacenter has only old maps: another answers",
  async () => {
    const datacenters = { east: 3, west: 1 }
    await using site = await Site.start(1, {
      datacenters,
      latencyMs: 20,
      node: { secret: SECRET, home: 'east' },
    })
    await site.cluster.advance(10_000)
    const { faults } = site.cluster.machine(3).disk
    faults.quotaBytes = 1
    await site.run(site.client.access.addUser('ann'))
    const west = await site.clientIn('west')
    // By then the client has closed its connections to the other datacenter.
    await site.cluster.advance(5_000)
    expect(await site.run(cancelRestores(west, site.cluster.clientPorts('client-west')))).toBe(0)
    faults.quotaBytes = Number.POSITIVE_INFINITY
  },
)

deepTest('restore: one map is old, the members stay silent: time is left for retries', async () => {
  await using site = await start()
  const target = new Target(site.client, site.cluster.clientPorts(), { timeoutMs: 120_000 })
  target.noteEpoch({ epoch: Number.MAX_SAFE_INTEGER })
  const answers = jest.spyOn(KeyspaceService.prototype, 'answerClient')
  answers.mockResolvedValueOnce({ epoch: 1, keyspaces: [] } as Internal)
  answers.mockReturnValue(new Promise(() => {}))
  const reading = site.cluster.run(target.readMap('keyspaces', { action: 'list' }), 15_000)
  await expect(reading).rejects.toThrow('have an old map')
})

deepTest('map: it does not fit on the disk of a single node: it is written later', async () => {
  await using site = await Site.start(1, { node: { secret: SECRET } })
  await site.cluster.advance(10_000)
  const { mapStore } = (insideOf(site.cluster.node(0)) as Internal).membership
  const { faults } = site.cluster.machine(0).disk
  const keep = mapStore.keep.bind(mapStore)
  jest.spyOn(mapStore, 'keep').mockImplementationOnce((map) => {
    faults.quotaBytes = 1
    return keep(map)
  })
  const storedEpoch = async () => (await site.run<Internal>(mapStore.read())).epoch
  const epoch = await storedEpoch()
  await site.run(site.client.access.addUser('ann'))
  expect(await storedEpoch()).toBe(epoch)
  faults.quotaBytes = Number.POSITIVE_INFINITY
  await site.cluster.advance(5_000)
  expect(await storedEpoch()).toBe(epoch + 1)
  expect((await site.run(site.client.access.users())).users).toMatchObject([{ name: 'ann' }])
})

deepTest(
  'backup: the node that it asks has missed that a restore began: it is refused',
  async () => {
    await using site = await Site.start(1, { node: { secret: SECRET } })
    await fill(site, 'default', 5, 'old')
    await site.backUp()
    const stop = new AbortController()
    const onPass = (kind: string) => kind === 'write' && stop.abort()
    await expect(site.restore({ onPass, signal: stop.signal })).rejects.toThrow()
    jest.spyOn(ClientCluster.prototype, 'isRestoring').mockResolvedValue(false)
    await expect(site.backUp()).rejects.toThrow('the cluster is being restored')
  },
)
