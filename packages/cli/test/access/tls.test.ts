import { once } from 'node:events'
import { connect } from 'node:net'
import { parseAddress } from '@cassiopeia/protocol'
import { describeUnready } from '../../src/output/tls'
import { nodeStatus } from '../samples'
import { CommandWorld, SECRET } from './command-world'

const world = new CommandWorld()
beforeAll(() => world.start())
afterAll(() => world.close())

test('tls require, with a plain Redis client: names it, and ends it only with --yes', async () => {
  const socket = connect(parseAddress(world.cluster.contactPoints[0]!))
  const closed = once(socket, 'close')
  socket.write(`AUTH "${SECRET}"\r\n`)
  await once(socket, 'data')
  expect((await world.run('status')).out).toContain(
    'plain connections: Redis 1; refuse them with: cassio tls require',
  )
  const refused = await world.run('tls require')
  expect([refused.code, refused.err]).toEqual([
    2,
    expect.stringContaining('Redis 1 from 127.0.0.1'),
  ])
  const mode = async () => JSON.parse((await world.run('tls --json')).out).members[0].mode
  expect(await mode()).toBe('optional')

  expect((await world.run('tls require --yes')).code).toBe(0)
  await closed
  expect(await mode()).toBe('required')
  const plain = { CASSIO_SECRET: SECRET, CASSIO_TLS: 'off' }
  expect((await world.run('set a b', plain)).err).toContain('CASSIO_TLS_REQUIRED')

  expect((await world.run('tls optional')).code).toBe(0)
  expect((await world.run('set a b', plain)).code).toBe(0)
  expect((await world.run('tls require')).code).toBe(0)
})

test('tls require: members without TLS, and silent ones, are not ready', () => {
  const status = nodeStatus()
  const members = status.members.map((member) => {
    return member.id === status.nodeId ? member : { ...member, state: 'suspected' as const }
  })
  const lines = describeUnready({ ...status, members })
  expect(lines.filter((line) => line.includes('has no TLS: remove its'))).toHaveLength(1)
  expect(lines.filter((line) => line.includes('does not answer'))).toHaveLength(members.length - 1)
})
