import { CassioClient } from '@cassiopeia/client'
import { type ClusterAccess, NO_USERS, type UsersAnswer } from '@cassiopeia/protocol'
import { insideOf } from '../../../../../test/inside'
import { EDITS_KEPT, editOnce } from '../../../src/cluster/access/edit-once'
import { failure } from '../../node/support'
import { grant, SECRET, withAccess } from './support'

describe('access: an edit arrives twice', () => {
  test.each([
    ['had changed the user', []],
    ['had changed nothing', [grant('write', 'a/')]],
  ])('access: a late copy of a grant that %s: the revocation stays', (_what, grants) =>
    withAccess(async (world, cluster) => {
      await world.add('ann', ...grants)
      const ports = cluster.clientPorts()
      const client = new CassioClient({
        contactPoints: cluster.contactPoints,
        secret: SECRET,
        ports,
      })
      const served = [0, 1, 2].map((index) => jest.spyOn(cluster.node(index), 'onClientCall'))
      await cluster.run(async () => {
        await client.connect()
        await client.access.grant('ann', { kind: 'write', prefix: 'a/' })
      })
      const calls = served.flatMap(({ mock }) => mock.calls)
      const [, copy] = calls.find(([method]) => method === 'access')!
      await cluster.run(client.access.revoke('ann', { kind: 'write', prefix: 'a/' }))
      await cluster.run(client.disconnect())

      expect(await world.call('access', copy)).toMatchObject({ changed: 0 })
      const { users } = await world.call<UsersAnswer>('users', null)
      expect(users).toMatchObject([{ name: 'ann', grants: [] }])
    }),
  )

  test.each([
    ['access', { do: 'remove-users', names: ['ann'] }],
    ['keyspaces', { action: 'create', name: 'late' }],
    ['members', { action: 'change', wish: { replicationFactor: 2 } }],
  ])('%s: the leader is paused until the deadline has passed: nothing changes', (method, edit) =>
    withAccess(async (world, cluster) => {
      await world.add('ann')
      const leader = [0, 1, 2].findIndex(
        (index) => insideOf(cluster.node(index)).membership.changes.authority.isLeader,
      )
      const node = cluster.node((leader + 1) % 3)
      const { epoch } = node
      cluster.pause(leader)
      const answer = failure(node.onClientCall(method, edit, node.nowMs() + 400))
      await cluster.advance(600)
      cluster.resume(leader)
      await cluster.advance(3_000)
      expect(node.epoch).toBe(epoch)
      expect(await answer).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })
    }),
  )

  test('access: many edits: the map keeps a bounded number of ids', () => {
    const edit = (access: ClusterAccess, mode: 'optional' | 'required', n: number) => {
      const editId = Buffer.from(String(n).padStart(8))
      return editOnce(access, { do: 'tls', mode, editId }, { epoch: n, passedMs: 0 })?.access
    }
    let access = NO_USERS
    for (let n = 1; n <= EDITS_KEPT + 1; n += 1) access = edit(access, 'required', n)!
    expect(access.edits).toHaveLength(EDITS_KEPT)
    expect(edit(access, 'optional', 2)).toBeUndefined()
    expect(edit(access, 'optional', 1)).toMatchObject({ tls: 'optional' })
  })
})
