import { CassioClient } from '@cassiopeia/client'
import {
  cellKey,
  FEATURE_LEVEL_MAX,
  FILE_KEY_PREFIX,
  PIN_IDLE_MS,
  unpackCells,
} from '@cassiopeia/protocol'
import { deepTest } from '../../../../test/tiers'
import { type CellPage, type CellsOptions, takeCut } from '../../src'
import { filled, REPOSITORY, startCutCluster, textsOf } from './cut-cluster'

const SECRET = 'a secret that is long enough'

describe('a cut', () => {
  test('writes, deletes and a long pause after it: it has the keys of its moment', async () => {
    const { cluster, client, cut, read, fill } = await startCutCluster(3)
    await fill(200)
    await cluster.run(client.del('k/0'))
    const taken = await cut()
    await fill(300, 'new')
    await cluster.advance(PIN_IDLE_MS + 5_000)
    expect(await read(taken)).toEqual({ ...filled(200), 'k/0': null })
    expect(taken).toMatchObject({
      isIncrement: false,
      partitionBits: 10,
      featureLevel: FEATURE_LEVEL_MAX,
    })
    expect(taken.heldMs).toBeLessThan(100)
    await cluster.run(taken.close())
    await expect(read(taken)).rejects.toMatchObject({ code: 'CASSIO_ABORTED' })
    await cluster.close()
  })

  test('replicas that have missed different writes: it has the newest of each key', async () => {
    const { cluster, client, cut, read, fill } = await startCutCluster(3, { hintBytesMax: 0 })
    await fill(100)
    for (const node of [0, 1]) {
      cluster.kill(node)
      await cluster.run(client.set(`k/${node}`, 'new'))
      await cluster.run(client.set(`only/${node}`, 'new'))
      await cluster.run(cluster.restart(node))
      await cluster.advance(2_000)
    }
    cluster.kill(2)
    const changed = { 'k/0': 'new', 'k/1': 'new', 'only/0': 'new', 'only/1': 'new' }
    expect(await read(await cut())).toEqual({ ...filled(100), ...changed })
    cluster.kill(1)
    await expect(cut()).rejects.toMatchObject({ code: 'CASSIO_UNAVAILABLE' })
    await cluster.close()
  })

  deepTest('nodes die while it is read: it goes on with a quorum, and fails without', async () => {
    const { cluster, cut, read, fill } = await startCutCluster(3)
    const value = 'v'.repeat(50_000)
    await fill(100, value)
    const taken = await cut()
    const pages: CellPage[] = []
    await cluster.run(async () => {
      for await (const page of taken.cells()) if (pages.push(page) === 1) cluster.kill(0)
    })
    expect(pages.length).toBeGreaterThan(4)
    expect(await textsOf(pages)).toEqual(filled(100, value))
    await cluster.run(cluster.restart(1))
    await expect(read(taken)).rejects.toThrow(/too few replicas are left.*has restarted/)
    await cluster.close()
  })

  test('a paused node, and a client that reaches only one node: it is complete', async () => {
    const { cluster, ports, fill } = await startCutCluster(3)
    await fill(50)
    cluster.pause(2)
    cluster.partition([['client'], [1, 2]])
    const client = new CassioClient({ contactPoints: [cluster.contactPoints[0]!], ports })
    await cluster.run(client.connect())
    const taken = await cluster.run(takeCut(client, ports))
    expect(await cluster.run(textsOf(taken.cells()))).toEqual(filled(50))
    expect(taken.heldMs).toBeLessThan(100)
    cluster.resume(2)
    await cluster.close()
  })

  test('selections: the nodes leave out what is not wanted', async () => {
    const { cluster, client, cut, fill } = await startCutCluster(3)
    await fill(20)
    await cluster.run(client.files.put(Buffer.alloc(10_000, 1)))
    const taken = await cut()
    const keysOf = (pages: AsyncIterable<CellPage>) =>
      cluster.run(async () => {
        const keys: string[] = []
        for await (const { cells } of pages) {
          keys.push(...unpackCells(cells).map((cell) => cellKey(cell, 0).toString('latin1')))
        }
        return keys.sort()
      })
    const keys = (options?: CellsOptions) => keysOf(taken.cells(options))
    const isChunk = (key: string) => key.startsWith(`${FILE_KEY_PREFIX.toString('latin1')}c`)
    const all = await keys()
    expect(all.filter(isChunk)).toHaveLength(1)
    expect(await keys({ withoutFileContent: true })).toEqual(all.filter((key) => !isChunk(key)))
    expect(await keys({ withoutHidden: true })).toEqual(Object.keys(filled(20)).sort())
    expect(await keys({ prefix: Buffer.from('k/19') })).toEqual(['k/19'])
    const halves = [await keys({ toPartition: 512 }), await keys({ fromPartition: 512 })]
    expect(halves.flat().sort()).toEqual(all)
    const records = await keysOf(taken.records())
    expect(records).toEqual([expect.stringContaining('cassiopeia-transactions')])
    await cluster.close()
  })

  test('many pins: exports leave two for backups, and all end a minute after a kill', async () => {
    const { cluster, ports, cut } = await startCutCluster(1, { replicationFactor: 1 })
    const killed = new CassioClient({ contactPoints: cluster.contactPoints, ports })
    await cluster.run(killed.connect())
    const backup = { keepsTombstonesFor: REPOSITORY }
    for (let i = 0; i < 6; i += 1) await cluster.run(takeCut(killed, ports))
    await expect(cut()).rejects.toMatchObject({ code: 'CASSIO_UNAVAILABLE' })
    for (let i = 0; i < 2; i += 1) await cluster.run(takeCut(killed, ports, backup))
    await cluster.run(killed.disconnect())
    const causes = [{ message: 'it is pinned for 8 other cuts' }]
    await expect(cut(backup)).rejects.toMatchObject({ causes })
    await cluster.advance(PIN_IDLE_MS)
    await cut()
    await cluster.close()
  })

  test('users: it needs the grant backup, which reads everything and writes nothing', async () => {
    const { cluster, client, ports, fill } = await startCutCluster(1, {
      replicationFactor: 1,
      secret: SECRET,
    })
    await fill(1)
    const password = 'a password that is long enough'
    await cluster.run(client.access.addUser('runner', { password }))
    await cluster.run(client.access.grant('runner', { kind: 'read', prefix: '' }))
    const { contactPoints } = cluster
    const tls = { ca: await cluster.run(cluster.ca()) }
    const runner = new CassioClient({ contactPoints, ports, tls, user: 'runner', password })
    await cluster.run(runner.connect())
    const forbidden = { code: 'CASSIO_FORBIDDEN' }
    await expect(cluster.run(takeCut(runner, ports))).rejects.toMatchObject(forbidden)
    await cluster.run(client.access.revoke('runner', { kind: 'read', prefix: '' }))
    await cluster.run(client.access.grant('runner', { kind: 'backup' }))
    const taken = await cluster.run(takeCut(runner, ports))
    expect(taken.access?.includes('runner')).toBe(true)
    expect(await cluster.run(textsOf(taken.cells()))).toEqual(filled(1))
    expect(await cluster.run(runner.get('k/0'))).toBe('old')
    await expect(cluster.run(runner.del('k/0'))).rejects.toMatchObject(forbidden)
    await cluster.close()
  })
})
