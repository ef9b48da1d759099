import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient } from '../../../packages/kv/test/node/support'
import { WireClient } from '../../../packages/kv/test/node/wire-client'
import { RespClient } from '../../../packages/redis/test/resp-client'
import { type TableWorld, withTables } from '../../../packages/tables/test/cql/cluster'

const TTL_MS = 1_000
/** Longer than the time to live, and shorter than the timeouts. */
const STALL_MS = 1_300
const CLAIMANTS = 6
/** Some keys have their leader on the node that goes on, and some on a paused node. */
const KEYS = ['a', 'b', 'c', 'd']

/** Claims a key for `TTL_MS`, and returns whether that was granted. */
type Claim = (key: string) => Promise<boolean>
type Connect = (world: TableWorld, name: string) => Promise<Claim>

/**
 * Returns how many claims of one key can be granted within a time, if nothing deletes the key. A
 * claim runs between its call and its answer, and the next one is granted at least `TTL_MS` later.
 * So n grants take (n - 1) * `TTL_MS` from the first call to the last answer.
 * @param tickMs The unit to which expiry times are rounded down.
 */
function grantsMax(spanMs: number, tickMs: number): number {
  return 1 + Math.floor((spanMs + tickMs) / TTL_MS)
}

/** @param granted The last reply, or its first item, if the claim is granted. */
function redis(lines: string, granted: unknown): Connect {
  return async ({ cluster }) => {
    const clients = new Map<string, RespClient>()
    for (const key of KEYS) clients.set(key, await RespClient.dial(cluster))
    return async (key) => {
      const client = clients.get(key.at(-1)!)!
      const commands = lines.replaceAll('$', key).split('|')
      const last = (await Promise.all(commands.map((line) => client.ask(...line.split(' '))))).pop()
      if (last instanceof Error) throw last
      return (Array.isArray(last) ? last[0] : last) === granted
    }
  }
}

function http(target: string, header: string): Connect {
  return async ({ cluster: { simulation, contactPoints } }) => {
    const wires: WireClient[] = []
    for (const _ of KEYS) wires.push(await WireClient.dial(simulation, contactPoints[0]!))
    return async (key) => {
      const wire = wires.pop()!
      const head = `${target.replace('$', key)} HTTP/1.1\r\nHost: ${contactPoints[0]}`
      wire.write(Buffer.from(`${head}\r\n${header}\r\nConnection: close\r\n\r\n`))
      while (wire.text === '') await simulation.sleep(20)
      return wire.text.startsWith('HTTP/1.1 2')
    }
  }
}

const PROTOCOLS: Readonly<Record<string, Connect>> = {
  sdk: async ({ cluster }, name) => {
    const client = await connectClient(cluster, { name })
    return async (key) => (await client.set(key, 1, { ifAbsent: true, ttlMs: TTL_MS })).applied!
  },
  put: http('PUT /v1/keys/$?ttl=1s', 'If-None-Match: *\r\nContent-Length: 0'),
  counter: http('POST /v1/counters/$?ttl=1s&max=1', 'Content-Length: 0'),
  set: redis('SET $ 1 NX PX 1000', 'OK'),
  multi: redis('MULTI|SET $ 1 NX EX 1|EXEC', 'OK'),
  expire: redis('MULTI|INCR $|EXPIRE $ 1 NX|EXEC', 1),
  getex: redis('MULTI|SETNX $ 1|GETEX $ PX 1000|EXEC', 1),
  setex: redis('MULTI|EXISTS $|SETEX $ 1 1|EXEC', 0),
  script: redis("EVAL return(redis.call('set',KEYS[1],1,'NX','PX',1000)) 1 $", 'OK'),
  cql: async (world) => {
    const session = world.newSession([0])
    await world.cluster.run(session.run('SELECT k FROM claims'))
    return async (key) => {
      const text = `INSERT INTO claims (k) VALUES ('${key}') IF NOT EXISTS USING TTL 1`
      return (await session.run(text))[0]!['[applied]'] === true
    }
  },
}

/** Lets all claimants compete for a key, and returns what is wrong with the answers. */
async function compete(cluster: SimulatedCluster, claims: Claim[], key: string): Promise<string[]> {
  const beganMs = cluster.node(0).nowMs()
  const grants = (await Promise.all(claims.map((claim) => claim(key)))).filter(Boolean).length
  const spanMs = cluster.node(0).nowMs() - beganMs
  const max = grantsMax(spanMs, key.startsWith('cql') ? 1_000 : 1)
  // Otherwise the rule would allow everything.
  expect(max).toBeLessThan(CLAIMANTS - 1)
  return grants >= 1 && grants <= max ? [] : [`${key}: ${grants} grants in ${spanMs} ms`]
}

test('waiting claims: a stall outlasts their time to live: it begins when they run', () =>
  withTables(
    { nodes: 3, seed: 1, schema: ['CREATE TABLE claims (k text PRIMARY KEY)'] },
    async (world, cluster) => {
      const contests: [string, Claim[]][] = []
      for (const [name, connect] of Object.entries(PROTOCOLS)) {
        const claims: Claim[] = []
        for (let i = 0; i < CLAIMANTS; i += 1) claims.push(await connect(world, `${name}-${i}`))
        for (const key of KEYS) contests.push([`${name}-${key}`, claims])
      }
      for (const node of [1, 2]) cluster.pause(node)
      const faults = Promise.all(contests.map(([key, claims]) => compete(cluster, claims, key)))
      await cluster.advance(STALL_MS)
      for (const node of [1, 2]) cluster.resume(node)
      expect((await cluster.run(faults)).flat()).toEqual([])
    },
  ))
