/**
 * Random tables and statements, valid and invalid, must get Cassandra's answers: rows, pages,
 * columns, variables and error codes. `cql-random/run.ts` names the known differences.
 *
 * The search starts a Cassandra (`bench/peers/install.sh`), or uses the one at
 * `CASSIO_TEST_CASSANDRA=HOST:PORT`. The gate replays recorded answers. To record them again,
 * delete `cql-random/sample.json.br` and set `MAKE_FIXTURES=1`.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib'
import { loadClient } from '@cassiopeia/cql'
import { nodePorts } from '@cassiopeia/env'
import { startCluster } from '@cassiopeia/server'
import { Cleanup } from '../integration/world'
import { amount, chooseSeed, replayCommand } from '../seed'
import { deepTest } from '../tiers'
import { CREATE_TYPES, times } from './cql-random/draw-values'
import { drawCase, type RecordedCase, record, replay } from './cql-random/run'
import { createKeyspace, memoryServer, remoteServer, type Server } from './cql-random/servers'

const SAMPLE = join(__dirname, 'cql-random', 'sample.json.br')
/** Cassandra's peer for benchmarks. */
const peer = require('../../bench/peers/cassandra') as {
  unavailable(): Promise<string | undefined>
  start(options: object): Promise<{ addresses: string[]; stop(): Promise<void> }>
}

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

async function withTypes(server: Server): Promise<Server> {
  for (const text of CREATE_TYPES) await server.define(text)
  return server
}

/** Connects, and works in a new keyspace. */
async function connect(address: string): Promise<Server> {
  const [host, port] = address.split(':') as [string, string]
  const { CqlConnection } = loadClient()
  const options = { timeoutMs: 60_000 }
  const connection = await CqlConnection.open(nodePorts(), { host, port: Number(port) }, options)
  const keyspace = `random_${process.pid}_${Date.now()}`
  cleanup.add(() => connection.close())
  await connection.query(createKeyspace(keyspace))
  cleanup.add(() => connection.query(`DROP KEYSPACE ${keyspace}`))
  await connection.use(keyspace)
  return withTypes(remoteServer(connection))
}

async function openCassandra(): Promise<Server | undefined> {
  const given = process.env.CASSIO_TEST_CASSANDRA
  if (given !== undefined) return connect(given)
  const lacking = await peer.unavailable()
  if (lacking !== undefined) {
    process.stderr.write(`left out, since Cassandra is not installed (${lacking}): `)
    return undefined
  }
  const cassandra = await peer.start({ nodes: 1, directory: await cleanup.directory() })
  cleanup.add(() => cassandra.stop())
  return connect(cassandra.addresses[0]!)
}

async function openNode(): Promise<Server> {
  const cluster = await startCluster({ nodes: 1 })
  cleanup.add(() => cluster.close())
  return connect(cluster.contactPoints[0]!)
}

async function readSample(): Promise<RecordedCase[]> {
  if (process.env.MAKE_FIXTURES && !existsSync(SAMPLE)) {
    const cassandra = (await openCassandra())!
    const cases: RecordedCase[] = []
    for (let seed = 1; seed <= 14; seed++) cases.push(await record(cassandra, drawCase(seed, 80)))
    const shortenMessages = (key: string, value: unknown): unknown =>
      key === 'message' ? (value as string).slice(0, 60) : value
    writeFileSync(SAMPLE, brotliCompressSync(JSON.stringify(cases, shortenMessages)))
  }
  return JSON.parse(String(brotliDecompressSync(readFileSync(SAMPLE))))
}

describe('conformance: random CQL statements', () => {
  test('a recorded sample, on tables in memory: the answers of Cassandra', async () => {
    for (const [at, recorded] of (await readSample()).entries()) {
      const server = await withTypes(memoryServer(at % 2 === 0))
      expect((await replay(server, recorded)).join('\n\n')).toBe('')
    }
  })

  deepTest(
    'new statements, in memory and on a node: the answers of Cassandra',
    async () => {
      const cassandra = await openCassandra()
      if (cassandra === undefined) return
      const node = await openNode()
      const differences: string[] = []
      for (const seed of times(amount(30), (at) => chooseSeed() + at)) {
        const recorded = await record(cassandra, drawCase(seed, 160, 0.7))
        const inMemory = await replay(await withTypes(memoryServer(true)), recorded)
        const found = inMemory.length > 0 ? inMemory : await replay(node, recorded)
        if (found.length > 0) differences.push(`replay with: ${replayCommand(seed)}`, ...found)
      }
      expect(differences.join('\n\n')).toBe('')
    },
    amount(30) * 30_000 + 300_000,
  )
})
