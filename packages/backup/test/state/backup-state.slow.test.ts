import { connectClient, failure, withCluster } from '../../../kv/test/node/support'
import type { SimulatedCluster } from '../../../server/src'
import { reportBackup, stopBackups } from '../../src'

const SECRET = 'a secret of more than twenty characters'
const TO = 's3://acme/db'
const NODE = { secret: SECRET, partitionBits: 10 }

const wallMs = (cluster: SimulatedCluster) => cluster.clientPorts().clock.wallMs()

async function logIn(cluster: SimulatedCluster, user: string) {
  return connectClient(cluster, {
    name: user,
    user,
    password: 'p',
    tls: { ca: await cluster.ca() },
  })
}

describe('the state of backups', () => {
  test('backups stop: late after three intervals, also after a power cut, until --stop', () =>
    withCluster({ nodes: 3, node: NODE }, async (cluster) => {
      const root = await connectClient(cluster, { secret: SECRET })
      const status = (node = 0) => cluster.run(root.status(cluster.contactPoints[node]))
      const late = async () =>
        (await status()).problems!.filter(({ kind }) => kind === 'backup-late')
      expect(await status()).not.toHaveProperty('backups')
      // After a split vote, an election takes longer than a call waits.
      const untilLeader = () =>
        cluster.simulation.runUntil(() => [0, 1, 2].some((i) => cluster.node(i).leadsVoters))
      await untilLeader()
      const grants = [{ kind: 'backup' }] as const
      await cluster.run(root.access.addUser('runner', { password: 'p', grants }))
      const runner = await logIn(cluster, 'runner')
      const takenAtMs = wallMs(cluster)
      await cluster.run(reportBackup(runner, { to: TO, takenAtMs, everyMs: 5_000 }))
      await cluster.advance(14_000)
      expect((await status(2)).backups).toMatchObject([
        { to: TO, takenAtMs, everyMs: 5_000, isLate: false },
      ])
      expect(await late()).toEqual([])

      await cluster.advance(6_000)
      for (const node of [0, 1, 2]) cluster.powerCut(node)
      await cluster.run(Promise.all([0, 1, 2].map((node) => cluster.restart(node))))
      await cluster.advance(3_000)
      const [problem] = await late()
      expect(problem!.message).toMatch(/^the last backup to s3:\/\/acme\/db is 2\d.*every 5s$/)
      expect(problem!.sinceMs).toBeGreaterThan(7_000)
      const metrics = cluster.node(1).reports.metrics()
      expect(metrics).toMatch(/^cassiopeia_backup_age_seconds\{repository="s3:\/\/acme\/db"\} 2\d/m)
      expect(metrics).toMatch(/^cassiopeia_problem_seconds\{problem="backup-late"/m)

      await untilLeader()
      const unknown = await failure(cluster.run(stopBackups(runner, 's3://acme/bd')))
      expect([unknown.code, unknown.advice]).toEqual([
        'CASSIO_REFUSED',
        expect.stringContaining(TO),
      ])
      await cluster.run(stopBackups(runner, TO))
      await cluster.advance(1_000)
      expect(await late()).toEqual([])
      expect((await status()).backups).toMatchObject([{ takenAtMs, everyMs: null }])
    }))

  test('a report: needs the grant and the level, and leaves a plan of members valid', async () => {
    await withCluster({ nodes: 2, node: NODE }, async (cluster) => {
      const root = await connectClient(cluster, { secret: SECRET })
      const grants = [{ kind: 'metrics' }] as const
      await cluster.run(root.access.addUser('other', { password: 'p', grants }))
      const other = await logIn(cluster, 'other')
      const report = { to: TO, everyMs: 1_000 }
      expect((await failure(cluster.run(reportBackup(other, report)))).code).toBe(
        'CASSIO_FORBIDDEN',
      )
      const change = { replicationFactor: 1 }
      const { epoch } = await cluster.run(root.members({ action: 'plan', change }))
      await cluster.run(reportBackup(root, report))
      await cluster.run(root.members({ action: 'change', change, epoch }))
    })
  })
})
