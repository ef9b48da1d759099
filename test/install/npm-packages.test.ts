import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { build, transform } from 'esbuild'
import { linksIn } from '../docs/links'
import { Child } from '../integration/processes'
import { CLIENT_DEADLINES, Cleanup, DEADLINE_MS } from '../integration/world'
import { deepOnly, deepTest } from '../tiers'
import { describeExamples } from './examples'

/**
 * The packages of `npm run pack`, in empty projects that reach no registry; `npm run build` comes first. What npm
 * makes of this repository's URL is the package of its root, which is tried in the same way.
 */

const ROOT = join(__dirname, '..', '..')
const PACKED = join(ROOT, 'dist', 'packages')
const PROGRAM = join(__dirname, 'packages-program.ts')
const ANSWERS = ['jiang', 'simulated', 'CASSIO_CONFIG', Buffer.from('Grace').toString('hex')]

const cleanup = new Cleanup()
afterAll(() => cleanup.run())

/** @returns standard output. @throws Error with all that it said, when the command fails. */
async function run(directory: string, command: string, args: readonly string[]): Promise<string> {
  const child = new Child(spawn(command, args, { cwd: directory, stdio: 'pipe' }))
  const { code, stdout, stderr } = await child.exited
  if (code !== 0) throw new Error(`${command} ${args.join(' ')}: ${code}\n${stdout}${stderr}`)
  return stdout
}

const node = (directory: string, ...args: string[]) => run(directory, process.execPath, args)

/** Nothing that is not in the packages can be found: the cache is empty, and there is no network. */
async function install(directory: string, packages: readonly string[], ...flags: string[]) {
  const cache = join(directory, 'empty-cache')
  const quiet = ['--offline', '--no-audit', '--no-fund', '--cache', cache]
  await run(directory, 'npm', ['install', ...quiet, ...flags, ...packages])
}

async function emptyProject(): Promise<string> {
  const directory = await cleanup.directory()
  await writeFile(join(directory, 'package.json'), '{ "name": "project", "version": "1.0.0" }')
  // Prints how many threads a program has started.
  await writeFile(
    join(directory, 'count-threads.cjs'),
    `let threads = 0
     require('node:async_hooks').createHook({ init: (id, type) => void (threads += type === 'WORKER') }).enable()
     process.on('exit', () => console.log(threads))`,
  )
  return directory
}

function optionsFor({ contactPoints }: { contactPoints: readonly string[] }) {
  return { contactPoints, ...CLIENT_DEADLINES }
}

/** One node, which has the value 'jiang'. */
async function clusterWithKey() {
  const cluster = await startCluster({ nodes: 1 })
  const client = new CassioClient(optionsFor(cluster))
  await client.connect()
  await client.set('ryan', 'jiang')
  await client.disconnect()
  return cluster
}

/** Is prepared by the same script as this one, but has next to nothing to build. */
async function smallRepository(): Promise<string> {
  const directory = await cleanup.directory()
  const manifest = {
    name: 'cassiopeia',
    version: '1.0.0',
    bin: { cassio: 'cassio' },
    files: ['cassio', 'packed'],
    scripts: { prepare: 'node scripts/prepare.js', build: 'node scripts/build.js' },
  }
  const packages = { '': { name: manifest.name, version: manifest.version } }
  const lock = { ...packages[''], lockfileVersion: 3, requires: true, packages }
  const command = '#!/usr/bin/env node\nconsole.log("built")\n'
  const files = {
    'package.json': JSON.stringify(manifest),
    'package-lock.json': JSON.stringify(lock),
    'scripts/prepare.js': await readFile(join(ROOT, 'scripts', 'prepare.js')),
    'scripts/install.js': await readFile(join(ROOT, 'scripts', 'install.js')),
    'scripts/stamp.js': await readFile(join(ROOT, 'scripts', 'stamp.js')),
    'scripts/build.js': `fs = require('node:fs'); fs.appendFileSync('builds', 'built\\n')
      fs.writeFileSync('cassio', ${JSON.stringify(command)})`,
    'scripts/pack.js': "require('node:fs').writeFileSync('packed', '')",
  }
  await mkdir(join(directory, 'scripts'))
  for (const [name, text] of Object.entries(files)) await writeFile(join(directory, name), text)
  const author = ['-c', 'user.name=test', '-c', 'user.email=test@localhost']
  for (const args of [['init'], ['add', '.'], [...author, 'commit', '-m', 'test']]) {
    await run(directory, 'git', args)
  }
  return directory
}

/** As in a project that has `@types/node`. */
async function symlinkNodeTypes(directory: string): Promise<void> {
  const types = join('node_modules', '@types')
  await mkdir(join(directory, types))
  await symlink(join(ROOT, types, 'node'), join(directory, types, 'node'))
}

/** Runs the program, as arguments of Node name it. It has started threads, to flush and to merge. */
async function expectAnswers(directory: string, ...program: string[]): Promise<void> {
  const output = await node(directory, '--require', './count-threads.cjs', ...program)
  const [answers, threads] = output.trim().split('\n')
  expect(JSON.parse(answers!)).toEqual(ANSWERS)
  expect(Number(threads)).toBeGreaterThan(0)
}

describe('npm packages', () => {
  const packed: Record<string, string> = {}
  /** Has client, server and storage. */
  let project = ''

  beforeAll(async () => {
    await node(ROOT, 'scripts/pack.js')
    for (const file of await readdir(PACKED)) {
      const name = /^cassiopeia-(\w+)-.*\.tgz$/.exec(file)?.[1]
      if (name !== undefined) packed[name] = join(PACKED, file)
    }
    project = await emptyProject()
    await install(project, [packed.client!, packed.server!, packed.storage!])
  })

  describeExamples()

  test('the client alone: asks a cluster', async () => {
    const directory = await emptyProject()
    await install(directory, [packed.client!])
    await using cluster = await clusterWithKey()
    const ask = `
      const client = new CassioClient(${JSON.stringify(optionsFor(cluster))})
      client.connect().then(() => client.get('ryan')).then(console.log).then(() => client.disconnect())`
    const imported = `import { CassioClient } from '@cassiopeia/client'; ${ask}`
    expect(await node(directory, '--input-type=module', '-e', imported)).toBe('jiang\n')
    const required = `const { CassioClient } = require('@cassiopeia/client'); ${ask}`
    expect(await node(directory, '-e', required)).toBe('jiang\n')
  })

  test('client and sql: a view in the process; the client alone has no SQLite', async () => {
    const directory = await emptyProject()
    await install(directory, [packed.client!, packed.sql!])
    await using cluster = await clusterWithKey()
    const program = `
      import { CassioClient, CassioError } from '@cassiopeia/client'
      import { sqlite } from '@cassiopeia/sql'
      const client = new CassioClient(${JSON.stringify(optionsFor(cluster))})
      const view = await client.sql.view(sqlite, { tables: { r: 'r' } })
      const error = await view.write('wrong').catch((error) => error)
      console.log(view.query('SELECT key FROM r')[0].key, error instanceof CassioError)
      await client.disconnect()`
    expect(await node(directory, '--input-type=module', '-e', program)).toBe('ryan true\n')
    const client = join(directory, 'node_modules', '@cassiopeia', 'client', 'code.js')
    expect(await readFile(client, 'utf8')).not.toMatch(/sqlite3_|AGFzbQ/)
  })

  test('the client: it stays small to download and to load', async () => {
    expect((await stat(packed.client!)).size).toBeLessThan(345_000)
    expect((await stat(join(PACKED, 'client', 'code.js'))).size).toBeLessThan(860_000)
  })

  test("the client's types: declare only what they export, and no internal class", async () => {
    const text = await readFile(join(PACKED, 'client', 'index.d.ts'), 'utf8')
    const declared = [...text.matchAll(/^(?:declare class|interface|type) (\S+?)\b/gm)]
    const exported = text
      .match(/^export (?:type )?\{.*/gm)!
      .join()
      .split(/\W+/)
    const hidden = declared.map(([, name]) => name!).filter((name) => !exported.includes(name))
    // These stand in for the types of Node.
    expect(hidden).toEqual(['Buffer', 'BytesOfNode', 'AbortSignal'])
    expect(exported).toContain('SqlValue')
    expect(text).not.toMatch(/Dispatcher|ConnectionPool/)
  })

  test('the pages in the packages: link only to one another', async () => {
    const broken: string[] = []
    for (const file of await readdir(PACKED, { recursive: true })) {
      if (!file.endsWith('.md')) continue
      const links = linksIn(file, await readFile(join(PACKED, file), 'utf8'))
      const missing = links.filter(({ path }) => !existsSync(join(PACKED, path)))
      broken.push(...missing.map(({ path }) => `${file}: ${path}`))
    }
    expect(broken).toEqual([])
    expect(existsSync(join(PACKED, 'client', 'docs', 'guides', 'sdk.md'))).toBe(true)
  })

  test('the server: unpacks its console, Lua and SQLite, and serves client.cql', async () => {
    const program = `
      import { once } from 'node:events'
      import { connect } from 'node:net'
      import { CassioClient } from '@cassiopeia/client'
      import { startCluster } from '@cassiopeia/server'
      const cluster = await startCluster({ nodes: 1 })
      const [address] = cluster.contactPoints
      const client = new CassioClient({ contactPoints: [address], timeoutMs: 120_000 })
      await client.connect()
      const [{ sum }] = await client.sql.query('SELECT 1 + 2 AS sum')
      await client.cql.execute('CREATE TABLE t (k int PRIMARY KEY, m map<int, text>)')
      const watch = client.cql.watch('t')
      await watch.started
      await client.cql.execute('INSERT INTO t (k, m) VALUES (1, ?)', [new Map([[2, 'row']])])
      console.log((await watch.next()).value.row.m.get(2))
      const socket = connect(address.split(':')[1], '127.0.0.1')
      socket.write('EVAL "return 6 * 7" 0\\r\\n')
      const reply = String(await once(socket, 'data')).trim()
      socket.destroy()
      const answer = await fetch('http://' + address, { headers: { accept: 'text/html' } })
      console.log(sum, reply, /<script/.test(await answer.text()))
      await client.disconnect()
      await cluster.close()`
    expect(await node(project, '--input-type=module', '-e', program)).toBe('row\n3 :42 true\n')
  })

  test("the server: serves Cassandra's driver; the client has no CQL", async () => {
    const program = `
      import { startCluster } from '@cassiopeia/server'
      import { Client } from '${pathToFileURL(require.resolve('cassandra-driver'))}'
      const cluster = await startCluster({ nodes: 1, node: { respTimeoutMs: ${DEADLINE_MS} } })
      const session = new Client({
        contactPoints: cluster.contactPoints,
        localDataCenter: 'dc1',
        socketOptions: { connectTimeout: ${DEADLINE_MS}, readTimeout: ${DEADLINE_MS} },
      })
      await session.execute('CREATE TABLE "default".t (id int PRIMARY KEY)')
      await session.execute('INSERT INTO "default".t (id) VALUES (7)')
      console.log((await session.execute('SELECT id FROM "default".t')).first().id)
      await session.shutdown()
      await cluster.close()`
    expect(await node(project, '--input-type=module', '-e', program)).toBe('7\n')
    const hasCql = async (name: string) =>
      /\bCqlError\b/.test(await readFile(join(PACKED, name, 'code.js'), 'utf8'))
    const names = ['server', 'client', 'sql', 'storage']
    expect(await Promise.all(names.map(hasCql))).toEqual([true, false, false, false])
  })

  test('the command, installed for all: asks a cluster', async () => {
    const directory = await emptyProject()
    await install(directory, [packed.cli!], '--global', '--prefix', directory)
    await using cluster = await clusterWithKey()
    const flags = ['--contact', cluster.contactPoints[0]!, '--timeout-ms', `${DEADLINE_MS}`]
    const cassio = (...args: string[]) =>
      run(directory, join(directory, 'bin', 'cassio'), [...args, ...flags])
    expect(await cassio('get', 'ryan')).toBe('"jiang"\n')
    expect(await cassio('cql', 'SELECT data_center FROM system.local')).toContain('dc1')
  })

  test('the package of this repository: has modules and the command, in less than 23.1 MB', async () => {
    const directory = await emptyProject()
    const [{ filename, unpackedSize }] = JSON.parse(
      await run(ROOT, 'npm', [
        'pack',
        '--json',
        '--ignore-scripts',
        '--pack-destination',
        directory,
      ]),
    )
    expect(unpackedSize).toBeLessThan(23_100_000)
    await install(directory, [join(directory, filename)])
    const names = { "'@cassiopeia/client'": "'cassiopeia'", "'@cassiopeia/": "'cassiopeia/" }
    let program = await readFile(PROGRAM, 'utf8')
    for (const [from, to] of Object.entries(names)) program = program.replaceAll(from, to)
    const { code } = await transform(program, { loader: 'ts', format: 'esm' })
    await writeFile(join(directory, 'program.mjs'), code)
    await expectAnswers(directory, 'program.mjs')
    const command = join(directory, 'node_modules', '.bin', 'cassio')
    expect(await run(directory, command, ['--version'])).toMatch(/^\d+\.\d+\.\d+\n$/)
    // These flags come from the server, which only the bundle of `cassio node` contains.
    expect(await run(directory, command, ['help', 'node'])).toContain('--total-memory-bytes')
  })

  deepTest('the URL of a repository, installed for all: has the command', async () => {
    const repository = await smallRepository()
    const directory = await emptyProject()
    const flags = ['--global', '--prefix', directory]
    await install(directory, [`git+file://${repository}`], ...flags)
    expect(await run(directory, join(directory, 'bin', 'cassio'), [])).toBe('built\n')
  })

  deepTest('npx in a clone: runs the command without another build', async () => {
    const clone = await smallRepository()
    await run(clone, 'npm', ['ci', '--offline', '--no-audit'])
    await writeFile(join(clone, 'scripts', 'changed-since.js'), '')
    const cache = join(clone, 'empty-cache')
    const output = await run(clone, 'npx', ['--offline', '--cache', cache, 'cassio'])
    expect(output).toBe('built\n')
    expect(await readFile(join(clone, 'builds'), 'utf8')).toBe('built\n')
    expect(await readdir(clone)).not.toContain('packed')
  })

  deepTest(
    'npm ci in a project that depends on a clone: makes the modules that it exports',
    async () => {
      const clone = await smallRepository()
      const directory = await emptyProject()
      await install(directory, [clone], '--ignore-scripts')
      await rm(join(clone, 'packed'), { force: true })
      await run(directory, 'npm', ['ci', '--offline', '--no-audit'])
      expect(await readdir(clone)).toContain('packed')
    },
  )

  deepTest('npx with the URL of a repository: builds and runs the command', async () => {
    const repository = await smallRepository()
    const directory = await emptyProject()
    const cache = join(directory, 'empty-cache')
    const flags = ['--yes', '--offline', '--cache', cache, '--package', `git+file://${repository}`]
    expect(await run(directory, 'npx', [...flags, 'cassio'])).toBe('built\n')
  })

  test.each(['cjs', ...deepOnly('esm')] as const)(
    '%s: the packages work together',
    async (format) => {
      const { code } = await transform(await readFile(PROGRAM), { loader: 'ts', format })
      // What Node is told of the program's text must not concern that of its threads.
      const type = format === 'esm' ? 'module' : 'commonjs'
      await expectAnswers(project, `--input-type=${type}`, '--eval', code)
    },
  )

  deepTest.each(['esm', 'cjs'] as const)('%s: the packages work in a bundle', async (format) => {
    const directory = await emptyProject()
    const outfile = join(directory, format === 'esm' ? 'bundle.mjs' : 'bundle.cjs')
    await writeFile(join(project, 'program.mts'), await readFile(PROGRAM))
    const entryPoints = [join(project, 'program.mts')]
    await build({
      entryPoints,
      outfile,
      format,
      bundle: true,
      platform: 'node',
      logLevel: 'error',
    })
    await expectAnswers(directory, outfile)
  })

  test.each([false, ...deepOnly(true)])(
    'strict types, all checked; with those of Node: %s',
    async (withNode) => {
      for (const file of ['program.mts', 'program.cts']) {
        await writeFile(join(project, file), await readFile(PROGRAM))
      }
      const tsc = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc')
      const options = ['--strict', '--noEmit', '--skipLibCheck', 'false', '--module', 'nodenext']
      if (withNode) await symlinkNodeTypes(project)
      await node(project, tsc, ...options, 'program.mts', 'program.cts')
    },
  )
})
