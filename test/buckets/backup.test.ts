import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { cassio, startCassio } from '../integration/processes'
import { CLIENT_DEADLINES, Cleanup, until } from '../integration/world'
import { byTier } from '../tiers'
import { startSeaweed, testWithSeaweed } from './seaweed'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const KEYS = byTier(4, 40)

const linesOf = (text: string) =>
  text
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line))

testWithSeaweed(
  'backup: a schedule to SeaweedFS: saves a file once, deletes old chains, and ends at SIGTERM',
  async () => {
    const [seaweed, cluster, directory] = await Promise.all([
      startSeaweed(cleanup),
      startCluster({ nodes: 1, node: { repairLagMs: 10, partitionBits: byTier(10, 12) } }),
      cleanup.directory(),
    ])
    cleanup.add(() => cluster.close())
    const client = new CassioClient({ contactPoints: cluster.contactPoints, ...CLIENT_DEADLINES })
    cleanup.add(() => client.disconnect())
    await client.connect()
    await client.files.put(randomBytes(9_000_000))
    await client.setMany(Array.from({ length: KEYS }, (_, i) => [`key/${i}`, randomBytes(500_000)]))
    await client.repair()
    const keyFile = join(directory, 'backup.key')
    await writeFile(keyFile, (await cassio(['secret'], cleanup)).stdout)
    const environment = {
      ...seaweed.variables,
      CASSIO_BACKUP_KEY_FILE: keyFile,
      CASSIO_CONTACT: cluster.contactPoints.join(),
    }
    const start = (line: string) =>
      startCassio(`${line} s3://acme/db --json`.split(' '), cleanup, { environment })

    const schedule = start('backup --every 1s')
    await until('there is an increment', () => schedule.stdout.includes('"increment"'), 60_000)
    schedule.signal('SIGTERM')
    expect(await schedule.exited).toMatchObject({ code: 0, stderr: '' })
    expect(linesOf(schedule.stdout)[0]).toMatchObject({ kind: 'full', copiedFileBytes: 9_000_000 })

    await client.deletePrefix('key/')
    const full = async () => linesOf((await start('backup --full --keep 1ms').exited).stdout)[0]
    const kept = [await full(), await full()]
    expect(kept[1]).toMatchObject({ copiedFileBytes: 0, warnings: [] })
    expect(kept[1].deleted.bytes).toBeGreaterThan(KEYS * 500_000)
    const { code, stdout } = await start('backups --verify').exited
    const listed = kept.map(({ point }) => ({ point, verified: true, fileBytes: 9_000_000 }))
    expect([code, linesOf(stdout)]).toMatchObject([0, listed])
  },
)
