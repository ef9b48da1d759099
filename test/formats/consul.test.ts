import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { SimHost, THREE } from '../../packages/agent/test/world'
import { StoredValue } from '../../packages/client/src'
import { connectClient, withCluster } from '../../packages/kv/test/node/support'

/** Keys and values, as the first version with Consul's locks wrote them. Never write it anew. */
const FIXTURE: {
  session: string
  values: Record<string, { kind: StoredValue['kind']; hex: string }>
} = JSON.parse(readFileSync(join(__dirname, 'consul.json'), 'utf8'))

test("formats: Consul's sessions and locks, version 1: an agent obeys them", async () => {
  await withCluster(THREE, async (cluster) => {
    const { session, values } = FIXTURE
    const client = await connectClient(cluster)
    for (const [key, { kind, hex }] of Object.entries(values)) {
      await cluster.run(client.set(key, new StoredValue(kind, Buffer.from(hex, 'hex'))))
    }
    const host = new SimHost(cluster, 'h2')
    await host.agent({ writable: ['app/'] })
    await cluster.advance(1_000)
    expect((await host.ask(`GET /v1/session/info/${session}`)).json).toMatchObject([
      { Name: 'leader', Node: 'h1', TTL: '30s', Behavior: 'delete', LockDelay: 15e9 },
    ])
    const { json, text } = await host.ask('GET /v1/kv/app/?recurse')
    expect(json).toMatchObject([
      { Key: 'app/freed', LockIndex: 1, Flags: 7 },
      { Key: 'app/held', LockIndex: 1, Session: session },
      { Key: `app/places/${session}`, Session: session },
    ])
    expect(text).toContain('"Flags":18446744073709551615')
    // The first is in its lock delay.
    const next = (await host.ask('PUT /v1/session/create')).json.ID
    for (const key of ['app/freed', 'app/held']) {
      expect((await host.ask(`PUT /v1/kv/${key}?acquire=${next}`)).json).toBe(false)
    }
    await host.ask(`PUT /v1/kv/app/places/${next}?acquire=${next}`)
    const contenders = await cluster.run(client.get('_consul/contenders/app/places/'))
    expect(contenders).toEqual([session, next])
  })
})

/** A hidden holder with a delay of 15 s, as feature level 8 first stored it. */
const HOLDER = { session: FIXTURE.session, behavior: 'release', lockDelayMs: 15_000 }

test.each([HOLDER, { ...HOLDER, isOusted: true }])(
  "formats: Consul's hidden holders: count",
  (holder) =>
    withCluster(THREE, async (cluster) => {
      const client = await connectClient(cluster)
      const key = Buffer.from('\xff\0cassiopeia-holders\0app/k', 'latin1')
      await cluster.run(client.set(key, holder))
      const host = new SimHost(cluster, 'h2')
      await host.agent({ writable: ['app/'] })
      const next = (await host.ask('PUT /v1/session/create')).json.ID
      expect((await host.ask(`PUT /v1/kv/app/k?acquire=${next}`)).json).toBe(false)
      expect(await cluster.run(client.get(key))).toMatchObject(HOLDER)
    }),
)
