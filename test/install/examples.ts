import { spawn } from 'node:child_process'
import { cp, mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { startCluster } from '@cassiopeia/server'
import { Child, ROOT } from '../integration/processes'
import { Cleanup, freePorts, until } from '../integration/world'
import { deepTest } from '../tiers'

/** Tests of the projects in `examples/`. They belong to the file that packs the packages. */

const cleanup = new Cleanup()

function start(project: string, command: string, variables: Record<string, string> = {}): Child {
  const env = { PATH: process.env.PATH, HOME: project, NO_UPDATE_NOTIFIER: '1', ...variables }
  const child = new Child(spawn('sh', ['-c', `exec ${command}`], { cwd: project, env }))
  cleanup.add(() => child.kill())
  return child
}

/** @returns standard output. @throws Error with all output, when the command fails. */
async function run(...args: Parameters<typeof start>): Promise<string> {
  const { code, stdout, stderr } = await start(...args).exited
  if (code !== 0) throw new Error(`${args[1]}: ${code}\n${stdout}${stderr}`)
  return stdout
}

function untilPrinted(child: Child, text: string): Promise<boolean> {
  return until(`the output ${text}`, () => {
    if (child.stdout.includes(text)) return true
    throw new Error(child.stdout + child.stderr)
  })
}

async function expectCleanStop(child: Child): Promise<void> {
  child.signal('SIGTERM')
  expect(await child.exited).toMatchObject({ code: 0 })
}

const readManifest = async (folder: string) =>
  JSON.parse(await readFile(join(folder, 'package.json'), 'utf8'))

/**
 * Copies an example and installs its tarballs, without a network. Packages from a registry are
 * linked to those of this clone, which must have the version that the example names.
 */
async function install(name: string): Promise<string> {
  const folder = await cleanup.directory()
  const project = join(folder, 'examples', name)
  const leftOvers = ['node_modules', 'package-lock.json', 'flags.mirror']
  const filter = (path: string) => !leftOvers.includes(basename(path))
  await cp(join(ROOT, 'examples', name), project, { recursive: true, filter })
  await symlink(join(ROOT, 'dist'), join(folder, 'dist'))
  const manifest = await readManifest(project)
  const linked = Object.entries<string>(manifest.dependencies).filter(
    ([, version]) => !version.startsWith('file:'),
  )
  for (const [library] of linked) delete manifest.dependencies[library]
  await writeFile(join(project, 'package.json'), JSON.stringify(manifest))
  await run(project, 'npm install --offline --no-audit --no-fund')
  await mkdir(join(project, 'node_modules'), { recursive: true })
  for (const [library, version] of linked) {
    const own = join(ROOT, 'node_modules', library)
    expect(await readManifest(own)).toMatchObject({ name: library, version })
    await symlink(own, join(project, 'node_modules', library))
  }
  return project
}

/** Declares the tests. `scripts/pack.js` must have run before they do. */
export function describeExamples(): void {
  describe('examples', () => {
    afterEach(() => cleanup.run())

    test('feature-flags: follows a flag, and starts with it while no node runs', async () => {
      const project = await install('feature-flags')
      await using cluster = await startCluster({ nodes: 1 })
      const [node = ''] = cluster.contactPoints
      const variables = { CASSIO_CONTACT: node, PORT: `${await freePorts(1)}` }
      const users = Array.from({ length: 40 }, (_, i) => `http://127.0.0.1:${variables.PORT}/${i}`)
      const ask = async (url: string) => (await (await fetch(url)).text()) === 'new checkout\n'
      const countNew = async () => (await Promise.all(users.map(ask))).filter(Boolean).length
      const setFlag = (body: string) =>
        fetch(`http://${node}/v1/keys/flags/new-checkout`, { method: 'PUT', body })

      const first = start(project, 'node server.js', variables)
      await untilPrinted(first, 'listening')
      expect(await countNew()).toBe(0)
      await setFlag('100')
      await until('all users have the feature', async () => (await countNew()) === users.length)
      await setFlag('25')
      await until('the feature is reduced', async () => (await countNew()) < users.length)
      const some = await countNew()
      expect(some).toBeGreaterThan(0)
      await expectCleanStop(first)

      await cluster.stop(0)
      const second = start(project, 'node server.js', variables)
      await untilPrinted(second, 'listening')
      expect(await countNew()).toBe(some)
      await expectCleanStop(second)
    })

    deepTest('bullmq-worker: jobs outlive the node that took them', async () => {
      const project = await install('bullmq-worker')
      await using cluster = await startCluster()
      const at = (index: number) => ({ REDIS_URL: `redis://${cluster.contactPoints[index]}` })
      const added = await run(project, "node add.js 'to be or not to be' 'the question'", at(0))
      expect(added).toBe('added job 1\nadded job 2\n')
      const second = at(1)
      await cluster.stop(0)
      const worker = start(project, 'node worker.js', second)
      await untilPrinted(worker, 'job 1: 6 words')
      await untilPrinted(worker, 'job 2: 2 words')
      await expectCleanStop(worker)
    })

    deepTest(
      'simulated-test: passes, and fails with the bug that its README suggests',
      async () => {
        const project = await install('simulated-test')
        expect(await run(project, 'npm test')).toMatch(/ pass 2$/m)
        const path = join(project, 'seats.js')
        const source = await readFile(path, 'utf8')
        await writeFile(path, source.replace(/^.*t\.get\(`ticket.*$/m, ''))
        await expect(run(project, 'npm test')).rejects.toThrow('AssertionError')
      },
    )
  })
}
