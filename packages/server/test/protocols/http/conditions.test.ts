import { withCluster } from '../../../../kv/test/node/support'
import { ask } from './http-client'

const three = { nodes: 3, seed: 'http conditions' }

describe('http: conditions', () => {
  test('http: If-Match of a read: that version or none', async () => {
    await withCluster(three, async (cluster) => {
      const get = (etag: string, path = '/v1/keys/k') =>
        ask(cluster, 'GET', path, { headers: { 'If-Match': etag } })
      const { etag = '' } = (await ask(cluster, 'PUT', '/v1/keys/k', { body: '1' })).headers
      expect((await get('*')).body).toBe('1')
      expect((await get(`"x", ${etag}`)).body).toBe('1')
      const other = await get('"1-0-0000000000000000"')
      expect([other.status, other.headers.etag]).toEqual([412, etag])
      // It stands for whatever is like that version, and that may be another one.
      expect((await get(`W/${etag}`)).status).toBe(412)
      expect((await get('*', '/v1/keys/none')).status).toBe(404)
    })
  })

  test('http: a weak ETag: nothing is changed, and the answer says what to send', async () => {
    await withCluster(three, async (cluster) => {
      const { etag = '' } = (await ask(cluster, 'PUT', '/v1/keys/k', { body: '1' })).headers
      for (const method of ['GET', 'PUT', 'DELETE']) {
        const headers = { 'If-Match': `W/${etag}` }
        const { status, body } = await ask(cluster, method, '/v1/keys/k', { headers })
        const { advice } = JSON.parse(body)
        expect([method, status, advice]).toEqual([
          method,
          412,
          expect.stringContaining('without W/'),
        ])
      }
      const put = async (ifMatch: string) =>
        (await ask(cluster, 'PUT', '/v1/keys/k', { headers: { 'If-Match': ifMatch } })).status
      expect(await put('"another program\'s"')).toBe(412)
      expect(await put(etag.slice(1, -1))).toBe(400)
      expect(await put(`"x", ${etag}`)).toBe(204)
    })
  })

  test.each([
    ['counters', ''],
    ['items', '{"commands":[{"run":["RPUSH","a"]}]}'],
  ])('http: %s: a request for an existing key, or a new one, changes no other', (path, body) =>
    withCluster(three, async (cluster) => {
      const statuses: number[] = []
      for (const header of ['If-Match', 'If-None-Match', 'If-None-Match', 'If-Match']) {
        const headers = { [header]: '*' }
        statuses.push((await ask(cluster, 'POST', `/v1/${path}/k`, { headers, body })).status)
      }
      expect(statuses).toEqual([412, 200, 412, 200])
      expect((await ask(cluster, 'POST', `/v1/${path}/k`, { body })).body).toContain('3')
    }),
  )

  test('http: a condition on a resource without an ETag: nothing is done', async () => {
    await withCluster(three, async (cluster) => {
      const headers = { 'If-Match': '"x"' }
      const body = '{"do":"set","key":"k","value":1}'
      expect((await ask(cluster, 'POST', '/v1/batch', { headers, body })).status).toBe(412)
      expect((await ask(cluster, 'GET', '/v1/keys/k')).status).toBe(404)
    })
  })

  test('http: a delete of a missing key: succeeds if absence was the condition', async () => {
    await withCluster(three, async (cluster) => {
      const del = (headers: Record<string, string>) =>
        ask(cluster, 'DELETE', '/v1/keys/k', { headers })
      expect((await del({ 'If-None-Match': '*' })).status).toBe(204)
      expect((await del({ 'If-Match': '*' })).status).toBe(412)
      const { headers } = await ask(cluster, 'PUT', '/v1/keys/k', { body: '1' })
      const refused = await del({ 'If-None-Match': '*' })
      expect([refused.status, refused.headers.etag, JSON.parse(refused.body).detail]).toEqual([
        412,
        headers.etag,
        'the key has a value',
      ])
      expect((await ask(cluster, 'GET', '/v1/keys/k')).body).toBe('1')
    })
  })

  test.each([
    ['GET', ''],
    ['PUT', 'x'],
  ])(
    'http: %s at ALL, a replica is lost: the error names it, and none that may still answer',
    async (method, body) => {
      await withCluster(three, async (cluster) => {
        cluster.pause(1)
        cluster.pause(2)
        const asked = ask(cluster, method, '/v1/keys/k?consistency=ALL&timeout=2s', { body })
        await cluster.advance(100)
        cluster.kill(2)
        const { causes } = JSON.parse((await asked).body) as { causes: { node: string }[] }
        cluster.resume(1)
        expect(causes.map(({ node }) => node)).toEqual([cluster.contactPoints[2]])
      })
    },
  )

  test('http: reads while replicas are silent: time out, and name those replicas', async () => {
    await withCluster(three, async (cluster) => {
      await ask(cluster, 'PUT', '/v1/keys/k', { body: '1' })
      const { clock } = cluster.machine(0).ports
      cluster.pause(1)
      cluster.pause(2)
      const read = await ask(cluster, 'GET', '/v1/keys/k?timeout=200ms')
      const beganMs = clock.wallMs()
      const late = await ask(cluster, 'GET', '/v1/keys/k?consistency=SERIAL&timeout=200ms')
      const tookMs = clock.wallMs() - beganMs
      // A cluster with paused nodes cannot close, which would hide a failed assertion.
      cluster.resume(1)
      cluster.resume(2)
      const { causes } = JSON.parse(read.body) as { causes: { node: string }[] }
      // Node ids decide the order of the replicas.
      expect([read.status, causes.map(({ node }) => node).sort()]).toEqual([
        504,
        [cluster.contactPoints[1], cluster.contactPoints[2]],
      ])
      expect([late.status, tookMs < 500]).toEqual([504, true])
    })
  })
})
