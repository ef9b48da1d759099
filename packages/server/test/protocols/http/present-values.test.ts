import { grant, passwordOf, SECRET, withAccess } from '../../../../kv/test/cluster/access/support'
import { connectClient, withCluster } from '../../../../kv/test/node/support'
import { NodeMirrors } from '../../../src/services/mirrors/node-mirrors'
import { ask, linesOf } from './http-client'

const three = { nodes: 3, seed: 'present', node: { partitionBits: 10 } }
const PATH = '/v1/watch?values=present&prefix=p/'

type Line = Readonly<Record<string, unknown>>
const withoutHeartbeats = (lines: unknown[]) =>
  (lines as Line[]).filter(({ event }) => event !== 'heartbeat')

afterEach(() => jest.restoreAllMocks())

describe('http: values=present', () => {
  test('http: values=present: begin, values, ready, changes and expiry', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('p/a', { n: 1 }, { ttlMs: 5_000 }))
      await cluster.run(client.set('q', 1))
      cluster.clientPorts().timers.after(1_000, () => void client.set('p/b', 'new'))
      const lines = linesOf(await ask(cluster, 'GET', `${PATH}&timeout=9s`)) as Line[]
      expect(withoutHeartbeats(lines)).toMatchObject([
        { event: 'begin' },
        { event: 'change', key: 'p/a', value: { n: 1 }, expiresAtMs: expect.any(Number) },
        { event: 'ready', staleMs: expect.any(Number), wallMs: expect.any(Number) },
        { event: 'change', key: 'p/b', value: 'new' },
        { event: 'change', key: 'p/a', deleted: true, expired: true },
      ])
      expect(lines.at(-1)).toMatchObject({ event: 'heartbeat' })
      expect(lines.at(-1)!.staleMs).toBeLessThan(4_000)
      const headers = { Accept: 'text/event-stream' }
      const { body } = await ask(cluster, 'GET', `${PATH}&timeout=1s`, { headers })
      expect(body.match(/^event: .*/gm)).toEqual(['event: begin', 'event: change', 'event: ready'])
    })
  })

  test('http: values=present: no quorum, too much data, or wrong parameters: a status', async () => {
    await withCluster(three, async (cluster) => {
      for (const more of ['&from=x', '&key=k']) {
        const answer = await ask(cluster, 'GET', `/v1/watch?values=present${more}`)
        expect([answer.status, answer.body]).toEqual([400, expect.stringMatching('leave out')])
      }
      await ask(cluster, 'PUT', '/v1/keys/p/a', { body: 'x'.repeat(2_000) })
      const { use } = NodeMirrors.prototype
      jest.spyOn(NodeMirrors.prototype, 'use').mockImplementation(function (
        this: NodeMirrors,
        ...given
      ) {
        return use.apply(Object.assign(this, { bytesMax: 2_000 }), given)
      })
      expect(await ask(cluster, 'GET', PATH)).toMatchObject({
        status: 409,
        body: expect.stringMatching('exceed'),
      })
      expect((await ask(cluster, 'GET', `${PATH}other&timeout=1s`)).status).toBe(200)
      cluster.kill(1)
      cluster.kill(2)
      expect((await ask(cluster, 'GET', PATH)).status).toBe(503)
    })
  })

  test('http: values=present: a user with some grants: only its keys, until it loses one', async () => {
    await withAccess(async (world, cluster) => {
      const root = await connectClient(cluster, { secret: SECRET })
      await cluster.run(root.setMany(['p/a', 'p/b', 'p/c'].map((key) => [key, 1] as const)))
      await world.add('ann', grant('read', 'p/a'), grant('read', 'p/b'))
      const ca = await cluster.run(cluster.clientPorts().network.tls!.authorities([SECRET]))
      const ann = await connectClient(cluster, {
        user: 'ann',
        password: passwordOf('ann'),
        tls: { ca },
      })
      const { token } = await cluster.run(ann.access.issueToken({ ttlMs: 600_000 }))
      const problems: string[] = []
      const terms = { from: cluster.contactPoints, token, tls: { ca } }
      const mirror = root.mirror('p/', { ...terms, onProblem: ({ code }) => problems.push(code) })
      const foreign = root.mirror('q/', terms)
      await cluster.run(mirror.ready)
      expect([...mirror.keys()].sort()).toEqual(['p/a', 'p/b'])
      await cluster.run(root.access.revoke('ann', { kind: 'read', prefix: 'p/b' }))
      await cluster.advance(5_000)
      expect([problems, [...mirror.keys()]]).toEqual([['CASSIO_FORBIDDEN'], ['p/a']])
      expect(foreign.error?.code).toBe('CASSIO_FORBIDDEN')
    })
  })
})
