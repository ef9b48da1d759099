/**
 * Null, unset and empty values beside Cassandra. The deep test starts Cassandra, and with
 * `MAKE_FIXTURES=1` it renews the recording of that server's answers.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib'
import { loadClient } from '@cassiopeia/cql'
import { nodePorts } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import { Cleanup } from '../integration/world'
import { byTier, deepTest } from '../tiers'
import { isTolerated } from './cql-random/absent-differences'
import { ABSENT_TYPES, absentCases, outcomeOf } from './cql-random/absent-values'
import { CREATE_TYPES } from './cql-random/draw-values'
import { createKeyspace, memoryServer, remoteServer, type Server } from './cql-random/servers'

const { hasCassandra, startCassandra } = require('../deep/cql/servers')

const RECORDING = join(__dirname, 'cql-random/absent-answers.json.br')
const RECORDED: Record<string, string[]> = JSON.parse(
  String(brotliDecompressSync(readFileSync(RECORDING))),
)

const cleanup = new Cleanup()
afterEach(() => cleanup.run(), 120_000)

async function differences(
  server: Server,
  type: string,
  expected: readonly string[],
): Promise<object[]> {
  const cases = absentCases(type)
  expect(cases.length).toBe(expected.length)
  const found = []
  for (const [at, one] of cases.entries()) {
    const { position, absent } = one
    const pair = {
      type,
      position,
      absent,
      cassandra: expected[at]!,
      ours: await outcomeOf(server, one),
    }
    if (!isTolerated(pair)) found.push(pair)
  }
  return found
}

const TYPES = byTier(['int', 'text', 'boolean', 'date', 'frozen<point>', 'list<int>'], ABSENT_TYPES)

test.each(TYPES)("absent values: %s: get Cassandra's recorded answers", async (type) => {
  const server = memoryServer(false)
  for (const text of CREATE_TYPES) await server.define(text)
  expect(await differences(server, type, RECORDED[type]!)).toEqual([])
})

async function serverAt(contact: string): Promise<Server> {
  const address = parseAddress(contact)
  const cql = await loadClient().CqlConnection.open(nodePorts(), address, { timeoutMs: 60_000 })
  cleanup.add(() => cql.close())
  const keyspace = `absent_${Date.now()}`
  for (const text of [createKeyspace(keyspace), `USE ${keyspace}`, ...CREATE_TYPES])
    await cql.query(text)
  return remoteServer(cql)
}

deepTest(
  'absent values: beside Cassandra: a node gives the same answers',
  async () => {
    if (!(await hasCassandra())) return
    const cassandra = await startCassandra(await cleanup.directory())
    cleanup.add(() => cassandra.stop())
    const cluster = await startCluster({ nodes: 1 })
    cleanup.add(() => cluster.close())
    const theirs = await serverAt(cassandra.addresses[0])
    const ours = await serverAt(cluster.contactPoints[0]!)
    const answers: Record<string, string[]> = {}
    const found = []
    for (const type of ABSENT_TYPES) {
      answers[type] = []
      for (const one of absentCases(type)) answers[type].push(await outcomeOf(theirs, one))
      found.push(...(await differences(ours, type, answers[type])))
    }
    if (process.env.MAKE_FIXTURES)
      writeFileSync(RECORDING, brotliCompressSync(JSON.stringify(answers)))
    expect(found).toEqual([])
  },
  1_200_000,
)
