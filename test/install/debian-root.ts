import { execFileSync, spawn, spawnSync } from 'node:child_process'
import {
  cpSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { Child, type Finished } from '../integration/processes'
import type { Cleanup } from '../integration/world'

/** Besides the essential packages: what installs others, and what the executable needs. */
const PACKAGES = Object.freeze(['apt', 'mawk', 'adduser', 'libatomic1', 'libstdc++6'])

/** Nobody reads them there. */
const LEFT_OUT = /^\/usr\/share\/(doc|info|locale|man)\//

const LOOK_UP = ['--recurse', '--installed', '--no-recommends', '--no-suggests', '--no-conflicts']
const LOOK_UP_LESS = ['--no-breaks', '--no-replaces', '--no-enhances']

/** The packages of each root. Looking them up takes seconds. */
let basePackages: readonly string[] | undefined

/** Why this machine cannot make a `DebianRoot`; undefined if it can. */
export function whyNoDebianRoot(): string | undefined {
  if (process.getuid?.() !== 0) return 'only root can enter another root directory'
  const programs = ['apt-cache', 'dpkg-query', 'unshare', 'chroot']
  const missing = programs.find((name) => spawnSync(name, ['--version']).error !== undefined)
  if (missing !== undefined) return `there is no ${missing}`
  const { status, stderr } = spawnSync('unshare', ['--mount', '--pid', '--fork', 'true'])
  if (status !== 0) return `the system allows no namespaces: ${stderr}`
  const installed = new Set(showPackages('db:Status-Status', 'Package').map(([, name]) => name))
  const absent = PACKAGES.filter((name) => !installed.has(name))
  return absent.length === 0 ? undefined : `these packages are not installed: ${absent.join(', ')}`
}

/**
 * A bare Debian or Ubuntu in a directory: a few packages of this machine, copied in some seconds, with the records
 * that dpkg has of them. Programs in it see other files than ours, and the same ports.
 */
export class DebianRoot {
  private constructor(
    readonly directory: string,
    private readonly cleanup: Cleanup,
  ) {}

  static async make(cleanup: Cleanup): Promise<DebianRoot> {
    const root = new DebianRoot(await cleanup.directory(), cleanup)
    for (const name of ['bin', 'sbin', 'lib', 'lib64']) {
      if (!lstatSync(`/${name}`, { throwIfNoEntry: false })?.isSymbolicLink()) continue
      mkdirSync(root.path(`usr/${name}`), { recursive: true })
      symlinkSync(`usr/${name}`, root.path(name))
    }
    basePackages ??= installedPackages()
    root.copyFiles(basePackages)
    root.copyRecords(basePackages)
    for (const name of ['passwd', 'group']) {
      cpSync(`/usr/share/base-passwd/${name}.master`, root.path(`etc/${name}`))
    }
    // Syncs are slow, and no test cuts the power.
    writeFileSync(root.path('etc/dpkg/dpkg.cfg.d/no-syncs'), 'force-unsafe-io\n')
    return root
  }

  path(...names: readonly string[]): string {
    return join(this.directory, ...names)
  }

  /** Starts a program in it, as root. */
  start(command: readonly string[]): Child {
    return this.startBeside(['chroot', this.directory, ...command])
  }

  /** Starts a program of this machine, that knows how to work on another root directory. */
  startBeside(command: readonly string[]): Child {
    const prepare = 'mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"; exec "$@"'
    const child = spawn('unshare', ['--mount', 'sh', '-ec', prepare, this.directory, ...command], {
      env: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', HOME: '/root' },
      stdio: 'pipe',
    })
    child.stdin.end()
    const found = new Child(child)
    this.cleanup.add(() => found.kill())
    return found
  }

  /** Runs a program in it to its end. @throws Error with what it said, if it fails. */
  async run(...command: readonly string[]): Promise<Finished> {
    return succeeded(command, await this.start(command).exited)
  }

  /** Runs a program of this machine to its end. @throws as `run`. */
  async runBeside(...command: readonly string[]): Promise<Finished> {
    return succeeded(command, await this.startBeside(command).exited)
  }

  private copyFiles(packages: readonly string[]): void {
    const lists = execFileSync('dpkg-query', ['--listfiles', ...packages], { encoding: 'utf8' })
    const files = new Set(lists.split('\n').filter((path) => path.startsWith('/')))
    const wanted = [...files].filter((path) => !LEFT_OUT.test(path) && existsSync(path))
    // Made when it was installed.
    wanted.push('/usr/bin/awk', '/etc/alternatives/awk')
    writeFileSync(this.path('files'), wanted.map((path) => `.${path}\n`).join(''))
    const pack = `tar -C / --no-recursion -T "$1/files" -cf - | tar -C "$1" --keep-directory-symlink -xf -`
    execFileSync('bash', ['-o', 'pipefail', '-c', pack, 'bash', this.directory])
  }

  private copyRecords(packages: readonly string[]): void {
    const records = this.path('var/lib/dpkg')
    const status = execFileSync('dpkg-query', ['--status', ...packages])
    writeFileSync(join(records, 'status'), status)
    writeFileSync(join(records, 'info', 'format'), '1\n')
    const info = '/var/lib/dpkg/info'
    const known = new Set(packages)
    for (const file of readdirSync(info)) {
      const [, name = '', kind = ''] = /^(.*)\.(list|md5sums)$/.exec(file) ?? []
      if (known.has(name)) cpSync(join(info, file), join(records, 'info', `${name}.${kind}`))
    }
  }
}

function succeeded(command: readonly string[], finished: Finished): Finished {
  if (finished.code === 0) return finished
  const { code, stdout, stderr } = finished
  throw new Error(`${command.join(' ')} ended with ${code}:\n${stdout}${stderr}`)
}

/** By the names that dpkg's files have. */
function installedPackages(): string[] {
  const essential = showPackages('Essential', 'Package').filter(([first]) => first === 'yes')
  const names = [...PACKAGES, ...essential.map(([, name]) => name!)]
  const args = ['depends', ...LOOK_UP, ...LOOK_UP_LESS, ...names]
  const needed = new Set(execFileSync('apt-cache', args, { encoding: 'utf8' }).match(/^\w.*$/gm))
  const installed = showPackages('db:Status-Status', 'Package', 'binary:Package')
  const wanted = installed.filter(([status, name]) => status === 'installed' && needed.has(name!))
  return wanted.map(([, , name]) => name!)
}

function showPackages(...fields: readonly string[]): string[][] {
  const format = `${fields.map((field) => `\${${field}}`).join('\t')}\n`
  const output = execFileSync('dpkg-query', ['--show', '--showformat', format], {
    encoding: 'utf8',
  })
  return output.split('\n').map((line) => line.split('\t'))
}
