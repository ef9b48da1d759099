import { CassioError, issueToken, MessageType } from '@cassiopeia/protocol'
import { type CassioClient, inspectToken, narrowToken } from '../../src'
import type { FakeRequest } from '../fake-node'
import { World } from '../world'

const DONE = { epoch: 2, changed: 1, pending: [] }

/** Lets all nodes answer everything but the map. @returns the requests. */
function serveAll(world: World, serve: (request: FakeRequest) => void): FakeRequest[] {
  const asked: FakeRequest[] = []
  for (const node of world.all) {
    node.script = (request) => {
      if (request.type === MessageType.CALL && request.call.method === 'map') return false
      asked.push(request)
      serve(request)
      return true
    }
  }
  return asked
}

describe('client: access', () => {
  it('the answer to addUser is lost: the same password is sent again, and returned', async () => {
    const world = await World.make()
    const client = await world.connected()
    const asked = serveAll(world, (request) => {
      if (asked.length === 1) request.session.connection.destroy()
      else request.result(DONE)
    })
    const { password } = await world.run(client.access.addUser('ryan'))
    expect(Buffer.from(password!, 'base64url')).toHaveLength(32)
    const rules = expect.arrayContaining([{ do: 'add-password', password }])
    const { editId } = asked[0]!.call.params as { editId: Buffer }
    expect(editId).toHaveLength(8)
    const edit = { do: 'add-user', name: 'ryan', rules, editId, sinceEpoch: 1 }
    expect(asked.map(({ call }) => call.params)).toEqual([edit, edit])
  })

  it('a change that no node answers: it may have been applied', async () => {
    const world = await World.make()
    const client = await world.connected()
    serveAll(world, () => {})
    const error = await world.failure(client.access.removeUser('ryan'))
    expect(error).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })
  })

  it.each<[string, (client: CassioClient) => Promise<unknown>]>([
    ['get', (client) => client.get('k')],
    ['set', (client) => client.withPrefix('p/').set('k', 1)],
    ['increment', (client) => client.increment('k')],
    ['update', (client) => client.update('k', () => 1)],
    ['scan', (client) => client.keys().next()],
    ['watch', (client) => client.watch().next()],
    ['transaction', (client) => client.transaction((each) => each.get('k'))],
    ['lock', (client) => client.coordination.lock('k')],
    ['files', (client) => client.files.list().next()],
    ['grant', (client) => client.access.grant('ryan', { kind: 'users' })],
  ])('%s is forbidden: the request is not repeated', async (name, call) => {
    const world = await World.make()
    const client = await world.connected()
    const asked = serveAll(world, (request) => {
      request.fault(new CassioError('CASSIO_FORBIDDEN', 'the user lacks the permission'))
    })
    const error = await world.failure(call(client))
    expect(error).toMatchObject({ code: 'CASSIO_FORBIDDEN', applied: 'none' })
    await world.simulation.advance(5_000)
    // After a failure, a watch tells its node that it has ended.
    expect(asked.length).toBe(name === 'watch' ? 2 : 1)
  })

  it('wrong arguments: nothing is sent', async () => {
    const world = await World.make()
    const { access } = await world.connected()
    const asked = serveAll(world, (request) => request.result(DONE))
    await expect(access.grant('ryan', { kind: 'write' })).rejects.toThrow('needs a prefix')
    await expect(access.grant('ryan', { kind: 'all' } as never)).rejects.toThrow('one of read')
    await expect(access.addUser('ryan', { pasword: 'x' } as never)).rejects.toThrow('no such')
    await expect(access.issueToken({} as never)).rejects.toThrow('every token expires')
    await expect(access.revokeToken('abc')).rejects.toThrow('begins with cassio2_')
    expect(asked).toEqual([])
  })

  it('a narrowed token: inspectToken shows its limits and its earliest end', () => {
    const claims = { user: 'ryan', tokenEpoch: 3, issuedMs: 1_000, expiresAtMs: 9_000 }
    const token = issueToken(Buffer.alloc(32), claims, Buffer.alloc(12))
    const narrow = narrowToken(token, { readOnly: true, prefix: 'a/', expiresAtMs: 5_000 })
    expect(inspectToken(narrow)).toEqual({
      id: inspectToken(token).id,
      user: 'ryan',
      issuedMs: 1_000,
      expiresAtMs: 5_000,
      limits: [{ readOnly: true }, { prefix: Buffer.from('a/') }, { expiresAtMs: 5_000 }],
    })
  })
})
