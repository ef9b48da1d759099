import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { CheckpointFile } from '../../../../transfer/src/import/checkpoint'
import { runLine } from './run-line'

afterEach(() => jest.restoreAllMocks())

test.each([
  ['from the beginning: it succeeds', '', { finding: 'found' }],
  ['by a checkpoint: it fails', '--resume', { message: expect.stringContaining('been replaced') }],
])('import: its first map has a keyspace that was replaced: %s', async (_, flag, expected) => {
  const cluster = await startCluster({ simulated: true, seed: 1, nodes: 1 })
  const { contactPoints } = cluster
  const [admin, client] = ['admin', 'importer'].map(
    (name) => new CassioClient({ contactPoints, ports: cluster.clientPorts(name) }),
  ) as [CassioClient, CassioClient]
  await cluster.run(admin.connect())
  await cluster.run(admin.keyspaces.create('shop'))
  await cluster.run(client.connect())
  await cluster.run(admin.keyspaces.drop('shop', { purge: true }))
  await cluster.run(admin.keyspaces.create('shop'))
  const directory = mkdtempSync(join(tmpdir(), 'cassio-import-'))
  const file = join(directory, 'keys.jsonl')
  writeFileSync(file, '{"key":"k","value":1}\n')
  jest.spyOn(CheckpointFile.prototype, 'load').mockResolvedValue({ done: 0 } as never)

  let outcome: unknown
  const end = (result: unknown) => {
    outcome = result
  }
  runLine(client, `import '${file}' --keyspace shop ${flag}`).then(end, end)
  // The file is a real one, so the real event loop must turn too.
  while (outcome === undefined) {
    await new Promise((resolve) => setImmediate(resolve))
    await cluster.advance(1)
  }

  rmSync(directory, { recursive: true })
  expect(outcome).toMatchObject(expected)
  await cluster.close()
})
