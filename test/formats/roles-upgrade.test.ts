import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { FeatureLevel } from '@cassiopeia/protocol'
import { CASSIO } from '../integration/processes'
import { CLIENT_DEADLINES, Cleanup, COMMAND_DEADLINES, until } from '../integration/world'
import { deepTest } from '../tiers'
import { connectCql, exchangeProgram, startMixedCluster } from './mixed-cluster'
import { unpackReleased } from './released'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const ANN = { username: 'ann', password: 'the password of ann' }

deepTest('upgrade from 0.5.0: roles come with the last node, and released SDKs go on', async () => {
  const directory = await cleanup.directory()
  const secret = { text: 'the secret of a cluster with roles', file: join(directory, 'secret') }
  await writeFile(secret.file, secret.text, { mode: 0o600 })
  const plan = { release: '0267ff93', nodes: 3, rf: 3, partitionBits: 10 } as const
  const { cluster, released } = await startMixedCluster(cleanup, plan.nodes, plan, secret)
  const run = async (program: string, ...args: string[]) => {
    const login = { CASSIO_SECRET: secret.text, CASSIO_CONTACT: cluster.addresses.join() }
    const options = { env: { ...COMMAND_DEADLINES, ...login }, cwd: directory }
    return (await promisify(execFile)(process.execPath, [program, ...args], options)).stdout
  }
  const client = await cluster.client()
  const { access } = client
  const untilLevel = async (level: number) => {
    for (const address of cluster.addresses) {
      const hasLevel = async () => (await client.status(address)).featureLevel! >= level
      await until(`${address} has feature level ${level}`, hasLevel)
    }
  }
  const connectRoot = () => connectCql(cluster.nodes[0]!, cleanup, { password: secret.text })

  await untilLevel(FeatureLevel.cqlTables)
  await access.addUser('ann', { password: ANN.password, grants: [{ kind: 'schema', prefix: '' }] })
  await access.addUser('staff', { isEnabled: false })
  const { token } = await access.issueToken({ user: 'ann', ttlMs: 3_600_000 })
  for (const node of cluster.nodes) {
    const refusal = /feature level 8|must name one of|does not support/
    await expect(access.grant('ann', { kind: 'role', prefix: 'staff' })).rejects.toThrow(refusal)
    await expect((await connectRoot()).query('GRANT staff TO ann')).rejects.toThrow(refusal)
    await exchangeProgram(cluster, node, CASSIO)
    const ann = await connectCql(node, cleanup, ANN)
    await ann.query('CREATE TABLE default.t (k int PRIMARY KEY)')
    await ann.query('DROP TABLE default.t')
    ann.close()
  }
  await untilLevel(FeatureLevel.roles)
  const root = await connectRoot()
  await root.query('GRANT staff TO ann')
  await root.query('GRANT ALL ON ALL KEYSPACES TO staff')
  await root.query(`CREATE ROLE ${'x'.repeat(128)} WITH SUPERUSER = true`)
  await access.grant('staff', { kind: 'write', prefix: 'a/', keyspace: '*' })

  const tls = { ca: await run(CASSIO, 'cert', 'ca') }
  for (const release of ['9d8b6093', 'cd335eaf', '0267ff93'] as const) {
    const { sdk, program } = await unpackReleased(await cleanup.directory(), release)
    const options = { contactPoints: cluster.addresses, ...CLIENT_DEADLINES }
    const administrator = new sdk.CassioClient({ ...options, secret: secret.text })
    const member = new sdk.CassioClient({ ...options, token, tls })
    for (const each of [administrator, member]) {
      cleanup.add(() => each.disconnect())
      await each.connect()
    }
    await administrator.access.grant('ann', { kind: 'metrics' })
    const [listed] = (await administrator.access.users()).users
    expect(listed!.grants.map(({ kind }) => kind)).toEqual(['schema', 'role', 'metrics'])
    expect((await member.access.whoami()).write.map(String)).toEqual(['a/'])
    await member.set('a/1', release)
    await expect(member.set('b', 1)).rejects.toMatchObject({ code: 'CASSIO_FORBIDDEN' })
    expect(await run(program, 'users')).toContain('role staff')
  }

  const backups = [join(directory, 'backups'), '--unencrypted']
  await run(CASSIO, 'backup', ...backups)
  await expect(run(released.program, 'restore', ...backups, '--dry-run')).rejects.toThrow(/version/)
})
