import { MemoryBucket, openBucket, SimS3 } from '@cassiopeia/bucket'
import { CassioClient } from '@cassiopeia/client'
import { nodePorts } from '@cassiopeia/env'
import { chunkKey, decodeFile, fileKey } from '@cassiopeia/files'
import { cellKey, cellValue, isTombstone, sha256Of, unpackCells } from '@cassiopeia/protocol'
import { startCluster, startNode } from '@cassiopeia/server'
import { Cleanup, freePorts, LOCAL_HOST, until } from '../../../../test/integration/world'
import { chooseSeed } from '../../../../test/seed'
import { byTier, deepTest } from '../../../../test/tiers'
import { ClientCluster, openPoint, Repository, Runner, type SavedBackup, Scratch } from '../../src'
import { runSchedule } from '../../src/runner/schedule'
import { all, joined, KEY } from './world'

const KEYS = 2_000
const cleanup = new Cleanup()
afterEach(() => cleanup.run())

deepTest(
  'runner: simulated nodes, two users with only the grant backup: they take turns, and 1 % of changes store under 3 %',
  async () => {
    const secret = 'known to the nodes and to root'
    const node = { secret, repairLagMs: 1_000, partitionBits: byTier(10, 12) }
    const cluster = await startCluster({ simulated: true, nodes: 3, seed: chooseSeed(), node })
    const { contactPoints, simulation } = cluster
    const s3 = new SimS3(simulation)
    const random = simulation.random('values')
    const tls = { ca: await cluster.ca() }
    await cluster.run(async () => {
      const root = new CassioClient({ contactPoints, secret, ports: cluster.clientPorts('root') })
      await root.connect()
      const { password } = await root.access.addUser('saver', { grants: [{ kind: 'backup' }] })
      const expected = new Map<string, string>()
      const write = (count: number) => {
        for (let i = 0; i < count; i++) expected.set(`key/${i}`, random.bytes(100).toString('hex'))
        return root.setMany([...expected].slice(0, count))
      }
      await write(KEYS)
      const content = random.bytes(700_000)
      await root.files.put(content)
      await simulation.sleep(2_000)
      await root.repair()

      const waits: string[] = []
      const [first, second] = ['first', 'second'].map((name) => {
        const ports = cluster.clientPorts(name)
        const client = new CassioClient({ contactPoints, user: 'saver', password, tls, ports })
        const repository = new Repository(openBucket('s3://acme', ports, s3), ports.random, {
          key: KEY,
        })
        const onWait = () => void waits.push(name)
        const runner = new Runner(new ClientCluster(client, ports), repository, ports, { onWait })
        return { ports, client, repository, runner }
      })
      let waiting: Promise<SavedBackup> | undefined
      s3.onRequest = async ({ method }) => {
        if (method !== 'PUT' || waiting !== undefined) return
        waiting = second!.runner.backUp()
        await write(KEYS / 100)
        await root.del('key/999')
        expected.delete('key/999')
        await simulation.sleep(3_000)
      }
      const full = await first!.runner.backUp()
      const { point, packBytes, fullBecause, copiedFileBytes, reportProblem } = await waiting!
      expect([waits, fullBecause, reportProblem]).toEqual([['second'], undefined, undefined])
      expect([full.copiedFileBytes, copiedFileBytes]).toEqual([content.length, 0])
      expect(full.manifest.cellBytes).toBeLessThan(content.length)
      expect(packBytes / full.packBytes).toBeLessThan(0.03)
      await expect(first!.client.lease('other')).rejects.toMatchObject({ code: 'CASSIO_FORBIDDEN' })

      const saved = await openPoint(first!.repository, point, new Scratch(first!.ports, '/'))
      const cells = unpackCells(await joined(saved.cells())).filter((cell) => !isTombstone(cell, 0))
      const found = cells.map((cell) => [`${cellKey(cell, 0)}`, `${cellValue(cell, 0)}`] as const)
      expect(new Map(found.filter(([key]) => key.startsWith('key/')))).toEqual(expected)
      const record = await root.get<Buffer>(fileKey(sha256Of(content)))
      const chunks = await all(saved.chunksOf(decodeFile(record!).upload))
      expect(Buffer.concat(chunks).equals(content)).toBe(true)
      await Promise.all([root, first!.client, second!.client].map((each) => each.disconnect()))
    })
    await cluster.close()
  },
)

test('runner: simulated nodes, a file with lists of hashes that is deleted after the cut: is read from the pins', async () => {
  const node = { repairLagMs: 100, valueBytesMax: 8_192 }
  const cluster = await startCluster({ simulated: true, nodes: 3, seed: chooseSeed(), node })
  const { contactPoints, simulation } = cluster
  await cluster.run(async () => {
    const ports = cluster.clientPorts()
    const client = new CassioClient({ contactPoints, ports })
    await client.connect()
    const live = new ClientCluster(client, ports)
    const repository = new Repository(new MemoryBucket(), ports.random)
    const runner = new Runner(live, repository, ports)
    const content = simulation.random('content').bytes(600_000)
    const { key } = await client.files.put(content)
    const { upload, chunkBytes } = decodeFile(
      (await client.get<Buffer>(fileKey(sha256Of(content))))!,
    )
    expect(content.length / chunkBytes).toBeGreaterThan(64)
    const readFile = live.readFile.bind(live)
    live.readFile = async (...call) => {
      await client.files.delete(key)
      await simulation.sleep(1_000)
      expect(await client.get(chunkKey(upload, 0))).toBeUndefined()
      return readFile(...call)
    }
    const { point } = await runner.backUp()
    const saved = await openPoint(repository, point, new Scratch(ports, '/'))
    expect(Buffer.concat(await all(saved.chunksOf(upload))).equals(content)).toBe(true)
    await client.disconnect()
  })
  await cluster.close()
})

test('runner: a new cluster at the address of a lost one: ends the schedule, and a restart backs it up', async () => {
  const listen = `${LOCAL_HOST}:${await freePorts(1)}`
  const start = async () => {
    const node = await startNode({
      listen,
      members: [listen],
      dataDirectory: await cleanup.directory(),
    })
    cleanup.add(() => node.close())
    return node
  }
  const lost = await start()
  const ports = nodePorts()
  const repository = new Repository(new MemoryBucket(), ports.random)
  const newRunner = () => {
    const client = new CassioClient({ contactPoints: [listen] })
    cleanup.add(() => client.disconnect())
    return new Runner(new ClientCluster(client, ports), repository, ports)
  }
  const schedule = runSchedule(newRunner(), ports, {
    everyMs: 100,
    signal: new AbortController().signal,
    onSaved: async () => void (await lost.close().then(start)),
    onSkipped: () => {},
    onFailure: () => {},
  })
  await expect(schedule).rejects.toMatchObject({ code: 'CASSIO_IDENTITY' })
  const runner = newRunner()
  const { fullBecause } = await until('the new cluster is saved', () => runner.backUp())
  expect(fullBecause).toMatch(/the first of this cluster/)
  expect(await repository.lines()).toHaveLength(2)
})
