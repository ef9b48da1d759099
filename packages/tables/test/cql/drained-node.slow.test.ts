import { type CqlError, CqlErrorCode } from '@cassiopeia/cql'
import { sleep } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../test/inside'
import { testSeeds } from '../../../../test/seed'
import { byTier } from '../../../../test/tiers'
import { connectClient, withCluster } from '../../../kv/test/node/support'
import { WireClient } from '../../../kv/test/node/wire-client'
import { RespClient } from '../../../redis/test/resp-client'
import { parseAnswers } from '../../../server/test/protocols/http/http-client'
import { codeNameOf, failureOf, withTables } from './cluster'

const LEAVER = 2
const PAUSE_MS = 10
const OPTIONS = {
  replication: "{'class': 'SimpleStrategy', 'replication_factor': 2}",
  node: { replicationFactor: 2 },
  schema: ['CREATE TABLE t (k int PRIMARY KEY, v int)'],
}

/** Sends writes on one HTTP connection, until an answer says that the connection ends. */
async function putUntilClosed(cluster: SimulatedCluster, wire: WireClient): Promise<string[]> {
  const { timers } = cluster.clientPorts()
  const head = `HTTP/1.1\r\nHost: ${cluster.contactPoints[LEAVER]}\r\nContent-Length: 1`
  for (;;) {
    const from = wire.text.length
    wire.write(Buffer.from(`PUT /v1/keys/http ${head}\r\n\r\n1`))
    while (wire.text.length === from && !wire.closed) await sleep(timers, 1)
    const [answer] = parseAnswers(wire.text.slice(from))
    if (answer === undefined || answer.status >= 300) return [`HTTP: ${answer?.body ?? 'closed'}`]
    if (answer.headers.connection === 'close') return []
  }
}

testSeeds('drain: clients of all protocols write: no request fails', byTier(1, 3), (seed) =>
  withTables({ ...OPTIONS, seed }, async (world, cluster) => {
    const { simulation, contactPoints } = cluster
    const { timers } = cluster.clientPorts()
    const sdk = await connectClient(cluster)
    const cql = world.newSession()
    const elsewhere = world.newSession([0])
    const redis = await RespClient.dial(cluster, LEAVER)
    const http = await WireClient.dial(simulation, contactPoints[LEAVER]!)
    const failures: string[] = []
    let isOver = false
    let next = 0
    const repeat = async (protocol: string, write: (key: number) => Promise<unknown>) => {
      while (!isOver) {
        await write(next++).catch((error) => failures.push(`${protocol}: ${error}`))
        await sleep(timers, PAUSE_MS)
      }
    }
    // After UNAVAILABLE, drivers send even a conditional write to another node.
    const insert = (key: number) => {
      const text = `INSERT INTO t (k, v) VALUES (${key}, 1) IF NOT EXISTS`
      return cql.run(text).catch((error: CqlError) => {
        if (error.code !== CqlErrorCode.unavailable) throw error
        return elsewhere.run(text)
      })
    }
    const writers = [1, 2].flatMap(() => [
      repeat('SDK', (key) => sdk.increment(`sdk:${key}`)),
      repeat('CQL', insert),
    ])
    // Redis' protocol cannot announce a stop. A request that the closed connection leaves
    // unanswered must not have run, so that the client can repeat it.
    let answered = 0
    const increment = async () => {
      for (;;) {
        const answer = await redis.ask('INCR', 'redis')
        if (typeof answer === 'number') answered = answer
        else return redis.closed || failures.push(`Redis: ${answer}`)
      }
    }
    const clients = Promise.all([putUntilClosed(cluster, http), increment(), ...writers])
    await cluster.run(cluster.drain(LEAVER))
    isOver = true
    const [httpFailures] = await cluster.run(clients)
    const other = await RespClient.dial(cluster)
    expect(await cluster.run(other.ask('GET', 'redis'))).toBe(`${answered}`)
    expect([...failures, ...httpFailures]).toEqual([])
  }),
)

test('drain: a driver changes the schema through the drained node: no outcome is unknown', () =>
  withTables(OPTIONS, async (world, cluster) => {
    const driver = await world.connect(LEAVER)
    const migrate = async () => {
      for (let step = 0; ; step += 1) await driver.query(`ALTER TABLE t WITH comment = '${step}'`)
    }
    const [refusal] = await cluster.run(Promise.all([failureOf(migrate()), cluster.drain(LEAVER)]))
    expect(codeNameOf(refusal)).toBe('unavailable')
  }))

test('drain: it is cancelled after the node has dismissed its clients: the node serves again', () =>
  withCluster({ nodes: 3, node: OPTIONS.node }, async (cluster) => {
    const { members } = cluster
    const { authority } = insideOf(cluster.node(0)).membership.changes
    const prototype = Object.getPrototypeOf(authority) as typeof authority
    const { propose } = prototype
    const spy = jest.spyOn(prototype, 'propose').mockImplementation(function (
      this: typeof authority,
      change,
    ) {
      const isRemoval = change.members?.length === 2
      return isRemoval ? Promise.reject(new Error('not committed')) : propose.call(this, change)
    })
    try {
      await cluster.run(members.begin({ drain: [cluster.contactPoints[LEAVER]!] }))
      await cluster.simulation.runUntil(() => cluster.node(LEAVER).isStopping, 30_000)
      await cluster.run(members.cancel())
    } finally {
      spy.mockRestore()
    }
    await cluster.advance(15_000)
    const redis = await RespClient.dial(cluster, LEAVER)
    expect(await cluster.run(redis.ask('SET', 'k', 1))).toBe('OK')
    expect(cluster.node(LEAVER).unreadiness()).toBeUndefined()
  }))
