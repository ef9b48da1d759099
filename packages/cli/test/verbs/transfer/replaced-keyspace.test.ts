import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { CheckpointFile } from '../../../../transfer/src/import/checkpoint'
import { runLine } from './run-line'

const REPLACED = { message: expect.stringContaining('been replaced') }

afterEach(() => jest.restoreAllMocks())

async function startShop() {
  const cluster = await startCluster({ simulated: true, seed: 1, nodes: 1 })
  const { contactPoints } = cluster
  const [admin, client] = ['admin', 'importer'].map(
    (name) => new CassioClient({ contactPoints, ports: cluster.clientPorts(name) }),
  ) as [CassioClient, CassioClient]
  await cluster.run(admin.connect())
  await cluster.run(admin.keyspaces.create('shop'))
  await cluster.run(client.connect())
  const replace = async () => {
    await cluster.run(admin.keyspaces.drop('shop', { purge: true }))
    await cluster.run(admin.keyspaces.create('shop'))
  }
  // The input is a real file or stream, so the real event loop must turn too.
  const turn = async () => {
    await new Promise((resolve) => setImmediate(resolve))
    await cluster.advance(1)
  }
  const outcomeOf = async (work: Promise<unknown>) => {
    let outcome: unknown
    const end = (result: unknown) => {
      outcome = result
    }
    work.then(end, end)
    while (outcome === undefined) await turn()
    return outcome
  }
  return { cluster, admin, client, replace, turn, outcomeOf }
}

test.each([
  ['from the beginning: it succeeds', '', { finding: 'found' }],
  ['by a checkpoint: it fails', '--resume', REPLACED],
])('import: its first map has a keyspace that was replaced: %s', async (_, flag, expected) => {
  const { cluster, client, replace, outcomeOf } = await startShop()
  await replace()
  const directory = mkdtempSync(join(tmpdir(), 'cassio-import-'))
  const file = join(directory, 'keys.jsonl')
  writeFileSync(file, '{"key":"k","value":1}\n')
  jest.spyOn(CheckpointFile.prototype, 'load').mockResolvedValue({ done: 0 } as never)

  const outcome = await outcomeOf(runLine(client, `import '${file}' --keyspace shop ${flag}`))

  rmSync(directory, { recursive: true })
  expect(outcome).toMatchObject(expected)
  await cluster.close()
})

test('import: its keyspace is replaced after the first keys: it fails', async () => {
  const { cluster, admin, client, replace, turn, outcomeOf } = await startShop()
  const standardInput = new PassThrough()
  const imported = runLine(client, 'import - --keyspace shop', { standardInput })
  // The format is detected from the first 64 KiB.
  standardInput.write(`{"key":"first","value":"${'x'.repeat(1_000)}"}\n`.repeat(100))
  while ((await cluster.run(admin.keyspace('shop').get('first'))) === undefined) await turn()
  await replace()
  standardInput.end('{"key":"last","value":1}\n')

  expect(await outcomeOf(imported)).toMatchObject(REPLACED)
  await cluster.close()
})
