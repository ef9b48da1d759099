import { execFileSync, spawn } from 'node:child_process'
import { copyFile, mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { isRunning, pidsIn, placeForCluster } from '../integration/local-clusters'
import { Child, type Finished, ROOT } from '../integration/processes'
import {
  CLIENT_DEADLINES,
  Cleanup,
  COMMAND_DEADLINES,
  LOCAL_HOST,
  until,
} from '../integration/world'
import { Machines } from '../lanes/machines'
import { byTier } from '../tiers'
import { oneFile, testWithOneFile } from './one-file'

const { commitOf } = require('../../scripts/commit') as { commitOf(): string | undefined }

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** A machine that has this file, and no Node. */
class Machine {
  private constructor(readonly directory: string) {}

  static async make(): Promise<Machine> {
    const directory = await cleanup.directory()
    await copyFile(oneFile, join(directory, 'cassio'))
    await mkdir(join(directory, 'home'))
    return new Machine(directory)
  }

  /** Runs `./cassio` to its end. */
  async cassio(args: readonly string[], input = ''): Promise<Finished> {
    const { directory } = this
    const env = {
      PATH: '/none',
      HOME: join(directory, 'home'),
      CASSIO_MEMTABLE_BYTES: '64KiB',
      ...COMMAND_DEADLINES,
    }
    const process = spawn('./cassio', args, { cwd: directory, env, stdio: 'pipe' })
    const child = new Child(process)
    cleanup.add(() => child.kill())
    process.stdin.end(input)
    return child.exited
  }
}

testWithOneFile('one file: a cluster without Node: verbs, shell, flushes and merges', async () => {
  const machine = await Machine.make()
  const { data, base, flags } = await placeForCluster(cleanup)
  const contact = `${LOCAL_HOST}:${base}`

  const started = await machine.cassio([
    ...['cluster', 'start', '--detach', '--log-level', 'debug'],
    ...flags,
  ])
  expect(started).toMatchObject({ code: 0, stdout: '' })
  expect(started.stderr).toContain(`: ./cassio cluster stop --data ${data}\n`)
  const pids = await pidsIn(data)
  expect(pids.filter(isRunning)).toHaveLength(3)

  const set = await machine.cassio(['set', 'ryan', 'jiang', '--contact', contact])
  expect(set).toMatchObject({ code: 0, stdout: 'OK\n', stderr: '' })
  const input = 'get ryan\ndel ryan\nget ryan\n'
  const shell = await machine.cassio(['shell', '--contact', contact], input)
  expect(shell).toMatchObject({ code: 0, stdout: '"jiang"\nOK\n(not found)\n' })

  const local = 'SELECT data_center FROM system.local'
  const cql = await machine.cassio(['cql', local, '--contact', contact])
  expect(cql).toMatchObject({ code: 0, stdout: expect.stringContaining('dc1') })

  const dump = 'CREATE TABLE t (id INTEGER PRIMARY KEY); INSERT INTO t VALUES (7)'
  const imported = await machine.cassio(['sql', '--import', '-', '--contact', contact], dump)
  expect(imported).toMatchObject({ code: 0, stdout: expect.stringContaining('imported 1 row') })

  const console = await fetch(`http://${contact}/`)
  expect(await console.text()).toContain('<title>Cassiopeia</title>')

  const client = new CassioClient({ contactPoints: [contact], ...CLIENT_DEADLINES })
  cleanup.add(() => client.disconnect())
  await client.connect()
  const value = Buffer.alloc(1_000, 'x')
  const log = () => readFile(join(data, String(base), 'node.log'), 'utf8')
  await until('a node has merged tables', async () => {
    await Promise.all(Array.from({ length: 100 }, () => client.set(`${Math.random()}`, value)))
    return (await log()).includes('"event":"compacted"')
  })
  await client.disconnect()

  const stopped = await machine.cassio(['cluster', 'stop', '--data', data])
  expect(stopped).toMatchObject({ code: 0, stderr: expect.stringContaining('stopped 3 nodes') })
  expect(pids.filter(isRunning)).toEqual([])
  expect(await log()).not.toContain('"level":"error"')
})

testWithOneFile('one file: starts itself as lanes, which end with it', async () => {
  if (process.platform !== 'linux') return
  const cluster = new Machines({ count: 1, command: [oneFile] })
  cleanup.add(() => cluster.stop())
  const machine = cluster.machines[0]!
  await machine.restart()
  await cluster.untilAlive()
  await cluster.cassio('set', 'key', 'value')
  expect(machine.lanePids()).toHaveLength(2)
  await machine.kill()
})

testWithOneFile('one file: prints its version and the licenses of what it contains', async () => {
  const machine = await Machine.make()
  const version = await machine.cassio(['--version'])
  expect(version.stdout).toMatch(/^\d+\.\d+\.\d+\n$/)
  if (commitOf() !== undefined) expect(version.stderr).toMatch(/^commit [0-9a-f]{12}(-dirty)?\n$/)
  const { code, stdout } = await machine.cassio(['--licenses'])
  expect(code).toBe(0)
  for (const name of ['Cassiopeia', 'commander', 'pino', 'Node.js', 'OpenSSL']) {
    expect(stdout).toContain(name)
  }
})

byTier(test.skip, testWithOneFile)(
  'benchmarks: start: has each figure of the npm command and of the file',
  () => {
    const args = ['bench/operations/start/main.js', '--small', '--json', '--file', oneFile]
    const { results } = JSON.parse(
      execFileSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' }),
    )
    for (const [figures] of [results.npm, results.file]) {
      expect(figures).toMatchObject({ commandMs: expect.any(Number), nodeMs: expect.any(Number) })
    }
  },
)
