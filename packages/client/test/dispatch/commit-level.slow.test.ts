import { startCluster } from '@cassiopeia/server'
import { chooseSeed } from '../../../../test/seed'
import { CassioClient } from '../../src'

it('client: atomic writes at ALL: they wait for every replica, and are refused without one', async () => {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: chooseSeed(), node })
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  const strict = new CassioClient({
    contactPoints,
    ports: cluster.clientPorts('strict'),
    writeConsistency: 'ALL',
  })
  const quick = { timeoutMs: 500 }
  const all = { consistency: 'ALL', ...quick } as const
  const outcomesOf = (...calls: Promise<unknown>[]) =>
    cluster.run(
      Promise.all(
        calls.map((call) =>
          call.then(
            () => 'done',
            ({ applied }) => applied,
          ),
        ),
      ),
    )
  const writeAll = (key: string) =>
    outcomesOf(
      client.set(`${key}:1`, 1, { ifAbsent: true, ...all }),
      client.increment(`${key}:2`, 1, all),
      client.touch('lasting', { ttlMs: 1e6, ...all }),
      strict.set(`${key}:3`, 1, { ifAbsent: true, ...quick }),
      client.keyspace('everywhere').set(key, 1, { ifAbsent: true, ...quick }),
    )
  await cluster.run(Promise.all([client.connect(), strict.connect()]))
  await cluster.run(client.keyspaces.create('everywhere', { level: 'ALL' }))
  await cluster.run(client.set('lasting', 1))
  await cluster.advance(1_000)
  expect(await writeAll('healthy')).toEqual(Array(5).fill('done'))
  const { faults } = cluster.machine(2).disk
  faults.quotaBytes = 0
  await cluster.advance(12_000)
  const { causes } = await cluster.run(client.increment('full', 1, all).catch((error) => error))
  expect(causes).toContainEqual(expect.objectContaining({ node: contactPoints[2] }))
  faults.clear()
  cluster.pause(2)
  expect(await writeAll('silent')).not.toContain('done')
  cluster.kill(2)
  await cluster.advance(3_000)
  expect(await writeAll('dead')).toEqual(Array(5).fill('none'))

  const stuck = client.set('k', 1, { ifAbsent: true, consistency: 'ALL' })
  expect(await outcomesOf(stuck, client.get('k', quick))).toEqual(['none', 'done'])
  expect(await cluster.run(strict.coordination.once('job', () => 7))).toBe(7)

  const misspelt = client.increment('n', 1, { consistency: 'AL' as never })
  await expect(misspelt).rejects.toThrow(RangeError)
  await cluster.run(Promise.all([client.disconnect(), strict.disconnect()]))
  await cluster.close()
})
