import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { CASSIO } from '../integration/processes'
import { Cleanup, until } from '../integration/world'
import { byTier } from '../tiers'
import { connectCql, exchangeProgram, releasedClient, startMixedCluster } from './mixed-cluster'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

test('upgrade from 0.4.0: runners of both versions continue one chain, which restores', async () => {
  const flags = ['--repair-lag-ms', '100']
  const mixed = await startMixedCluster(cleanup, 1, { release: 'cd335eaf', nodes: 1, rf: 1, flags })
  const { cluster, released } = mixed
  const client = await releasedClient(mixed, cleanup)
  const address = await cleanup.directory()
  const run = async (program: string, verb: string, ...more: string[]) => {
    const words = [program, verb, address, '--unencrypted', '--json', ...more]
    const env = { CASSIO_CONTACT: cluster.addresses.join() }
    return JSON.parse((await promisify(execFile)(process.execPath, words, { env })).stdout)
  }
  const keys: string[] = []
  const save = async (program: string) => {
    keys.push(`key ${keys.length}`)
    await client.set(keys.at(-1)!, 'saved')
    return (await run(program, 'backup')).kind
  }
  await client.repair()
  const kinds = [await save(released.program), await save(CASSIO)]

  await exchangeProgram(cluster, cluster.nodes[0]!, CASSIO)
  await until('the level has risen', async () => (await client.status()).featureLevel! >= 7)
  for (const program of byTier([CASSIO], [CASSIO, released.program, CASSIO]))
    kinds.push(await save(program))

  expect(kinds).toEqual(['full', ...Array(keys.length - 1).fill('increment')])
  for (const program of byTier([CASSIO], [CASSIO, released.program])) {
    await client.delMany(keys)
    expect(await run(program, 'restore')).toMatchObject({ keys: { added: keys.length } })
  }

  // The released runner would save rows without their schema.
  const cql = await connectCql(cluster.nodes[0]!, cleanup)
  await cql.query('CREATE TABLE "default".t (p int PRIMARY KEY)')
  await expect(save(released.program)).rejects.toMatchObject({
    stderr: expect.stringContaining('too old to save tables'),
  })
})
