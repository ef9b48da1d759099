/** A node that is cut off still answers from its old cluster map. A restore must not rely on it. */
import { CqlLevel } from '@cassiopeia/cql'
import { deepTest } from '../../../../test/tiers'
import { Dispatcher } from '../../../client/src/dispatch/dispatcher'
import type { Internal } from '../../../server/test/replication/transactions/internals'
import { TableWorld } from '../../../server/test/tables/cluster'
import { fill, SECRET, Site } from './world'

afterEach(() => jest.restoreAllMocks())

async function start(): Promise<Site> {
  const site = await Site.start(1, { nodes: 3, node: { secret: SECRET, partitionBits: 10 } })
  await site.cluster.advance(10_000)
  return site
}

/** Cuts a follower off. It gets the first request of the next call that lists each kind. */
function cutOff({ cluster }: Site): () => void {
  const leads = (i: number) => (cluster.node(i) as Internal).membership.changes.authority.isLeader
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
