import { spawnSync } from 'node:child_process'
import {
  chownSync,
  closeSync,
  cpSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { type Child, Cluster, ROOT } from '../integration/processes'
import { Cleanup, freePorts, LOCAL_HOST, until } from '../integration/world'
import { deepTest } from '../tiers'
import { DebianRoot, whyNoDebianRoot } from './debian-root'
import { oneFile, testWithOneFile } from './one-file'

/** Packages are installed and run in a bare Debian of their own; nothing of this machine changes. */

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const SETTINGS = '/etc/cassiopeia/cassiopeia.yaml'

/** `test` if there is nothing against it; else a test that is left out, and a line that says why. */
function testUnless(reason: string | undefined, tier = test): jest.It {
  if (reason === undefined) return tier === test ? testWithOneFile : tier
  process.stderr.write(`left out, since ${reason}\n`)
  return test.skip
}

const noRoot = whyNoDebianRoot()
const noRpm = spawnSync('rpmbuild', ['--version']).error && 'there is no rpmbuild'

/** @returns the path of the package. */
async function pack(format: 'deb' | 'rpm', version: string): Promise<string> {
  const out = await cleanup.directory()
  const args = ['--quick', '--format', format, '--version', version, '--out', out, oneFile]
  const script = join(ROOT, 'scripts', 'linux-packages.sh')
  // A strict umask must not show in the package.
  const strict = ['-c', 'umask 077 && exec "$@"', 'sh', script, ...args]
  const { status, stderr } = spawnSync('sh', strict, { encoding: 'utf8' })
  // Without --quick that takes minutes: it says what it does before it begins.
  expect([status, stderr]).toEqual([0, expect.stringMatching(/^packing \d+M into .*\.(deb|rpm)$/m)])
  return join(out, readdirSync(out)[0]!)
}

/** The node that a package has installed in `root`, on a port of its own. */
class InstalledNode {
  private child: Child | undefined

  constructor(
    private readonly root: DebianRoot,
    private readonly command: string,
  ) {}

  async start(): Promise<void> {
    const child = this.root.start(['sh', '-c', `exec ${this.command}`])
    this.child = child
    await until('the cluster has formed', () => {
      if (child.exit !== undefined) throw new Error(child.stderr)
      return child.stdout.includes('"type":"formed"')
    })
  }

  async stop(): Promise<void> {
    this.child!.signal('SIGTERM')
    expect(await this.child!.exited).toMatchObject({ code: 0 })
  }
}

/** A bare machine, and how to set it up as a node on a port of its own. */
async function bareMachine() {
  const root = await DebianRoot.make(cleanup)
  cpSync(join(ROOT, 'scripts', 'ubuntu_init.sh'), root.path('ubuntu_init.sh'))
  cpSync(await pack('deb', '0.1.0'), root.path('cassiopeia_0.1.0_test.deb'))
  const listen = `${LOCAL_HOST}:${await freePorts(5)}`
  const setUp = ['/ubuntu_init.sh', '--listen', listen, '--file', '/cassiopeia_0.1.0_test.deb']
  return { root, listen, setUp }
}

testUnless(noRoot, deepTest)(
  'deb: a bare machine is set up, upgraded with its data, and left',
  async () => {
    const { root, listen, setUp } = await bareMachine()

    const { stdout } = await root.run(...setUp)
    // What it says is what a person does.
    const [, start, set, get] = /leave it running:\n +(.*)\n\nThen try:\n +(.*)\n +(.*)\n$/.exec(
      stdout,
    )!
    const node = new InstalledNode(root, start!)
    await node.start()
    expect(await root.run('sh', '-c', set!)).toMatchObject({ stdout: 'OK\n', stderr: '' })
    expect((await root.run(...setUp)).stdout).not.toMatch(/^running:/m)
    await expect(root.run(...setUp, '--members', `${listen},a:1`)).rejects.toThrow(
      'whose members are changed by: cassio members',
    )

    const secret = readFileSync(root.path('etc/cassiopeia/secret'), 'utf8')
    expect(statSync(root.path('etc/cassiopeia/secret')).mode & 0o777).toBe(0o640)
    expect(statSync(root.path('var/lib/cassiopeia')).mode & 0o777).toBe(0o700)

    cpSync(await pack('deb', '0.2.0'), root.path('next.deb'))
    await root.run('dpkg', '--install', '/next.deb')
    await node.stop()
    await node.start()
    expect((await root.run('sh', '-c', get!)).stdout).toBe('"jiang"\n')
    expect(readFileSync(root.path('etc/cassiopeia/secret'), 'utf8')).toBe(secret)
    await node.stop()

    await root.run('dpkg', '--remove', 'cassiopeia')
    expect(existsSync(root.path('usr/bin/cassio'))).toBe(false)
    expect(readFileSync(root.path(SETTINGS), 'utf8')).toContain(listen)
    const purged = await root.run('dpkg', '--purge', 'cassiopeia')
    expect(purged.stdout).toContain('Data is left in /var/lib/cassiopeia')
    expect(existsSync(root.path('etc/cassiopeia'))).toBe(false)
    expect(readdirSync(root.path('var/lib/cassiopeia'))).not.toEqual([])
  },
)

testUnless(noRoot, deepTest)('deb: a bare machine joins a cluster that runs', async () => {
  const { root, listen, setUp } = await bareMachine()
  // The data directory is the top of a new volume.
  await root.run('install', '-d', '-m', '700', '/var/lib/cassiopeia/lost+found')
  const secret = { text: 'that of the first machine', file: root.path('copy') }
  writeFileSync(secret.file, secret.text)
  const cluster = await Cluster.start(cleanup, { nodes: 1, rf: 1 }, secret)
  const toJoin = [...setUp, '--join', cluster.addresses[0]!]
  const refusals = [
    [[...toJoin, '--members', listen], 'give one of them'],
    [[...setUp, '--add'], '--add needs --join'],
    [[...setUp, '--cores', '3'], '--cores takes'],
    [[...setUp, '--join', 'srv:db.invalid'], "needs the cluster's secret"],
    [toJoin, "needs the cluster's secret"],
    [[...setUp, '--join', listen, '--secret-file', '/copy'], 'not this one'],
    [[...toJoin, '--listen', '0.0.0.0:9000', '--secret-file', '/copy'], 'by which others reach'],
  ] as const
  for (const [command, reason] of refusals) {
    await expect(root.run(...command)).rejects.toThrow(reason)
  }
  expect(existsSync(root.path(SETTINGS))).toBe(false)

  const { stdout } = await root.run(...toJoin, '--secret-file', '/copy')
  const [, start, add] = /leave it running:\n +(.*)\n\n.* by:\n +(.*)\n/.exec(stdout)!
  const node = new InstalledNode(root, start!)
  await node.start()
  expect((await root.run(...toJoin, '--secret-file', '/copy')).stdout).not.toMatch(/^running:/m)
  await root.run('sh', '-c', `${add} --yes`)
  const client = await cluster.client()
  const { members } = await client.status(cluster.addresses[0]!)
  expect(members.map(({ address }) => address).sort()).toEqual(
    [...cluster.addresses, listen].sort(),
  )
  await node.stop()
})

testUnless(noRoot, deepTest)('deb: a bare machine with --add: it takes its share', async () => {
  const { root, listen, setUp } = await bareMachine()
  const secret = { text: 'that of the first machine', file: root.path('copy') }
  writeFileSync(secret.file, secret.text)
  const cluster = await Cluster.start(cleanup, { nodes: 1, rf: 1 }, secret)
  const toJoin = [...setUp, '--join', cluster.addresses[0]!, '--secret-file', '/copy']
  const { stdout } = await root.run(...toJoin, '--add')
  const [, start, show] = /leave it running:\n +(.*)\n\n.* progress:\n +(.*)\n/.exec(stdout)!
  const node = new InstalledNode(root, start!)
  await node.start()
  const client = await cluster.client()
  await until('it has its share', async () => {
    return (await client.selectMembers('role=normal')).length === 2
  })
  expect((await root.run('sh', '-c', show!)).stdout).toContain(listen)
  for (const again of [[...toJoin, '--add'], toJoin]) {
    expect((await root.run(...again)).stdout).not.toMatch(/^running:|members --add/m)
  }
  await node.stop()
})

testUnless(noRoot, deepTest)('deb: from 1 core to 4 and back: no write is lost', async () => {
  const { root, listen, setUp } = await bareMachine()
  const [, start] = /leave it running:\n +(.*)/.exec((await root.run(...setUp)).stdout)!
  const node = new InstalledNode(root, start!)
  await node.start()
  const secret = readFileSync(root.path('etc/cassiopeia/secret'), 'utf8').trim()
  const keys: string[] = []
  for (const cores of [4, 1]) {
    const toSwitch = [...setUp, '--cores', `${cores}`]
    const { stdout } = await root.run(...toSwitch)
    const port = Number(listen.split(':')[1])
    expect(stdout.includes(`TCP ports ${port} to ${port + cores}`)).toBe(cores > 1)
    expect((await root.run(...toSwitch)).stdout).not.toMatch(/^running:/m)
    await node.stop()
    await node.start()
    const client = new CassioClient({ contactPoints: [listen], secret })
    cleanup.add(() => client.disconnect())
    await client.connect()
    const has = (count: number) => async () => (await client.selectMembers()).length === count
    await until('all lanes have joined', has(4))
    const add = root.start(['sh', '-c', `${/cores by:\n +(.*)/.exec(stdout)![1]} --yes`])
    while (add.exit === undefined) {
      const key = `key-${keys.length}`
      await client.set(key, key)
      keys.push(key)
    }
    expect(await add.exited).toMatchObject({ code: 0 })
    await until('the surplus lanes have left', has(cores))
    expect(await client.selectMembers('role=normal')).toHaveLength(cores)
    expect(await client.getMany(keys)).toEqual(keys)
    await client.disconnect()
  }
  await node.stop()
})

testUnless(noRoot ?? noRpm, deepTest)(
  'rpm: installed, upgraded with its data, and removed',
  async () => {
    const root = await DebianRoot.make(cleanup)
    mkdirSync(root.path('var/lib/rpm'))
    // Debian's packages have what it needs, but RPM does not know them.
    const rpm = async (...args: readonly string[]) =>
      root.runBeside(
        'rpm',
        '--root',
        root.directory,
        '--dbpath',
        '/var/lib/rpm',
        '--nodeps',
        ...args,
      )
    await rpm('--install', await pack('rpm', '0.1.0'))
    const listen = `${LOCAL_HOST}:${await freePorts(1)}`
    await root.run('sed', '-i', `s/127.0.0.1:9000/${listen}/`, SETTINGS)
    const asNode = 'setpriv --reuid cassiopeia --regid cassiopeia --init-groups'
    const node = new InstalledNode(root, `${asNode} cassio node --config ${SETTINGS}`)
    await node.start()
    await root.run('cassio', 'set', 'ryan', 'jiang')
    await node.stop()

    await rpm('--upgrade', await pack('rpm', '0.2.0'))
    await node.start()
    expect((await root.run('cassio', 'get', 'ryan')).stdout).toBe('"jiang"\n')
    await node.stop()

    await rpm('--erase', 'cassiopeia')
    expect(existsSync(root.path('usr/bin/cassio'))).toBe(false)
    expect(readFileSync(root.path(`${SETTINGS}.rpmsave`), 'utf8')).toContain(listen)
    expect(readdirSync(root.path('var/lib/cassiopeia'))).not.toEqual([])
  },
)

/** A container's first process: with pids of its own, on a root that cannot be written, as a user without a name. */
class Container {
  private readonly child: Child

  constructor(image: DebianRoot, command: readonly string[]) {
    // Recursive, to keep /dev. Without /dev/null, `flock` cannot be started, and the lock of a killed
    // node is free only after ten seconds.
    const enter = `
      mount --rbind "$0" "$0"
      mount --bind "$0/data" "$0/data"
      mount -o remount,bind,ro "$0"
      exec unshare --pid --fork sh -ec 'mount -t proc proc "$0/proc"
        exec chroot --userspec=65532:65532 "$0" env -i "$@"' "$0" "$@"`
    this.child = image.startBeside(['sh', '-ec', enter, image.directory, ...command])
    // Only it holds the output then.
    cleanup.add(() => this.signal('SIGKILL'))
  }

  async untilFormed(): Promise<void> {
    await until('the cluster has formed', () => {
      if (this.child.exit !== undefined) throw new Error(this.child.stderr)
      return this.child.stdout.includes('"type":"formed"')
    }).catch((error: Error) => {
      throw new Error(`${error.message}\nIts log:\n${this.child.stderr}`)
    })
  }

  /** @returns a descriptor that keeps its pid namespace. */
  openNamespace(): number {
    return openSync(`/proc/${this.child.pid}/ns/pid_for_children`, 'r')
  }

  /** As an engine does, and says how it ended. */
  async end(signal: NodeJS.Signals): Promise<number | null> {
    this.signal(signal)
    return (await this.child.exited).code
  }

  private signal(signal: NodeJS.Signals): void {
    if (this.child.exit !== undefined) return
    const { pid } = this.child
    const first = Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'))
    // 0 would be all of our own processes.
    if (first > 1) process.kill(first, signal)
  }
}

testUnless(noRoot)(
  'container: is process 1, takes SIGTERM, and starts again after a kill',
  async () => {
    const image = await DebianRoot.make(cleanup)
    const dockerfile = readFileSync(join(ROOT, 'packaging', 'Dockerfile'), 'utf8')
    const port = String(await freePorts(1))
    const settings = [...dockerfile.matchAll(/CASSIO_\w+=\S+/g)].map(([text]) =>
      text.replace('9000', port),
    )
    const environment = ['PATH=/usr/bin', 'CASSIO_SECRET=test', ...settings]
    cpSync(oneFile, image.path('usr/bin/cassio'))
    mkdirSync(image.path('data'))
    chownSync(image.path('data'), 65532, 65532)

    const first = new Container(image, [...environment, 'cassio', 'node'])
    await first.untilFormed()
    const ask = ['chroot', image.directory, 'env', '-i', ...environment, 'cassio']
    const contact = ['--contact', `${LOCAL_HOST}:${port}`]
    await image.runBeside(...ask, 'set', 'ryan', 'jiang', ...contact)
    // The system may give the number of a freed namespace to the next one. Kept, it cannot.
    const namespace = first.openNamespace()
    cleanup.add(() => closeSync(namespace))
    expect(await first.end('SIGKILL')).not.toBe(0)
    const signs = readdirSync(image.path('data')).filter((name) => name.startsWith('owner-'))
    expect(signs.map((name) => readFileSync(image.path('data', name), 'utf8'))).toEqual(['flock\n'])

    // Its pid is 1 again, as that of the dead one, which has left its lock.
    const second = new Container(image, [...environment, 'cassio', 'node'])
    await second.untilFormed()
    expect((await image.runBeside(...ask, 'get', 'ryan', ...contact)).stdout).toBe('"jiang"\n')
    expect(await second.end('SIGTERM')).toBe(0)
  },
)
