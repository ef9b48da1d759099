/** Keeps compose.yaml and the workflows in step with the program, without Docker or GitHub. */
import { execFile, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { parse } from 'yaml'
import { CASSIO, ROOT } from './integration/processes'
import { testOnUnix } from './needs'

interface Service {
  readonly command: string[]
  readonly environment: Record<string, string>
  readonly healthcheck: { readonly test: string[] }
  readonly network_mode: string
  readonly volumes: string[]
}

interface Job {
  readonly uses?: string
  readonly steps?: { readonly run?: string }[]
}

const run = promisify(execFile)
const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8')
const compose = parse(read('compose.yaml'), { merge: true })
const dockerfile = read('packaging/Dockerfile')
const { version } = JSON.parse(read('packages/cli/package.json'))

/** Returns the settings that a service's command has in the image, as the node reads them. */
async function settingsOf({ command, environment }: Service): Promise<Record<string, unknown>> {
  const ofImage = [...dockerfile.matchAll(/(CASSIO_\w+)=(\S+)/g)].map((match) => match.slice(1))
  const env = { ...Object.fromEntries(ofImage), ...environment }
  const args = [CASSIO, ...command, '--check-config', '--json']
  const { stdout, stderr } = await run(process.execPath, args, { env })
  // A misspelt variable causes only a note.
  expect(stderr).toBe('')
  const settings: { name: string; value: unknown }[] = JSON.parse(stdout).settings
  return Object.fromEntries(settings.map(({ name, value }) => [name, value]))
}

test.each([1, 2, 3])(
  'compose: node%d: the host reaches the address that it advertises',
  async (n) => {
    const service: Service = compose.services[`node${n}`]
    const port = 8999 + n
    expect(await settingsOf(service)).toMatchObject({
      listen: `0.0.0.0:${port}`,
      advertise: `127.0.0.1:${port}`,
      members: ['127.0.0.1:9000', '127.0.0.1:9001', '127.0.0.1:9002'],
      data: '/data',
    })
    expect(service.network_mode).toBe('service:network')
    expect(compose.services.network.ports[n - 1]).toBe(`127.0.0.1:${port}:${port}`)
    expect(service.volumes).toEqual([`node${n}:/data`])
    expect(service.healthcheck.test).toEqual(['CMD', 'cassio-ready', String(port)])
  },
)

test('compose: the image: has the target that is built, and the health check', () => {
  const { build } = compose.services.network
  expect(read(build.dockerfile)).toContain(` AS ${build.target}\n`)
  expect(dockerfile).toContain(' packaging/cassio-ready /usr/bin/cassio-ready\n')
  expect(read('packaging/Dockerfile.dockerignore')).toContain('\n!packaging/cassio-ready\n')
})

testOnUnix('bash')('compose: the health check: passes only while /ready answers 200', async () => {
  let status = 200
  const server = createServer(({ url }, response) => {
    response.writeHead(url === '/ready' ? status : 404).end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  const check = () => run(join(ROOT, 'packaging', 'cassio-ready'), [String(port)])
  try {
    await check()
    status = 503
    await expect(check()).rejects.toMatchObject({ code: 1 })
  } finally {
    server.close()
  }
})

test('workflows: the scripts that they, the release and the image call: exist', () => {
  const jobs = readdirSync(join(ROOT, '.github', 'workflows')).flatMap((name) =>
    Object.values<Job>(parse(read(`.github/workflows/${name}`)).jobs),
  )
  const steps = jobs.flatMap(({ uses, steps = [] }) => [uses, ...steps.map((step) => step.run)])
  const { scripts } = JSON.parse(read('package.json'))
  const text = [...steps, scripts.release, read('scripts/release.sh'), dockerfile].join('\n')

  const names = text.match(/(?<=npm run )[\w:-]+/g)!
  expect(names).toEqual(expect.arrayContaining(['release', 'pack', 'binary', 'linux-packages']))
  expect(names.filter((name) => !(name in scripts))).toEqual([])

  const paths = text.match(/(?:\.ci|\.github|packaging|scripts|test)\/[\w./-]+(?=\s|$)/g)!
  expect(paths).toEqual(expect.arrayContaining(['.ci/run', 'scripts/release.sh']))
  expect(paths.filter((path) => !existsSync(join(ROOT, path)))).toEqual([])
})

testOnUnix('bash')('release: the tag: must name the version of the sources', () => {
  // With --help, it builds nothing.
  const release = (tag: string) =>
    spawnSync(join(ROOT, 'scripts', 'release.sh'), ['--tag', tag, '--help'], { encoding: 'utf8' })
  expect(release(`v${version}`).status).toBe(0)
  expect(release('v0.0.1')).toMatchObject({ status: 1, stderr: expect.stringContaining(version) })
})

testOnUnix('bash')(
  'ubuntu_init: settings that were edited by hand: are replaced as a whole',
  () => {
    const [functions] = read('scripts/ubuntu_init.sh').split('# ---- What is asked')
    const script = `${functions}\nwith_setting members c:1 join`
    for (const members of [
      'members:\n  - a:1\n#  - old:1\n\n  - b:1\n',
      '\ufeffmembers:\r\n  - a:1\r\n',
      '"members" : [\n  a:1\n]\n',
      'Join:\n- a:1\n',
    ]) {
      const input = `${members}tls-names:\n  - db\n`
      const { stdout } = spawnSync('bash', ['-c', script], { input, encoding: 'utf8' })
      expect(parse(stdout)).toEqual({ members: 'c:1', 'tls-names': ['db'] })
    }
  },
)

testOnUnix('bash')('ubuntu_init: a node with data: only other members are refused', () => {
  const [functions] = read('scripts/ubuntu_init.sh').split('# ---- What is asked')
  const run = (members: string) => {
    const script = `work="$(mktemp -d)"; trap 'rm -r "$work"' EXIT
      cp packaging/cassiopeia.yaml "$work/earlier"
      ${functions!.replace(/SETTINGS=\S+/, 'SETTINGS="$work/earlier"')}
      has_data() { true; }
      put() { false; }
      listen=127.0.0.1:9000 members=${members}
      write_settings`
    return spawnSync('bash', ['-c', script], { cwd: ROOT, encoding: 'utf8' })
  }
  expect(run('127.0.0.1:9000').status).toBe(0)
  expect(run('127.0.0.1:9000,a:1').stderr).toContain('this node has data of a cluster already')
})

/** Runs the script's `write_settings` on temporary files, and prints them afterwards. */
function writeSettings(setUp: string, input = '') {
  const [functions] = read('scripts/ubuntu_init.sh').split('# ---- What is asked')
  const script = `work="$(mktemp -d)"; trap 'cat "$work"/etc/*; rm -r "$work"' EXIT
    mkdir "$work/etc"
    ${functions!.replace(/(SETTINGS|SECRET)=\S+/g, '$1="$work/etc/$1"')}
    as_root=(env)
    put() { cp "$1" "$2"; }
    ${setUp}
    write_settings`
  return spawnSync('bash', ['-c', script], { input, encoding: 'utf8' })
}

testOnUnix('bash')('ubuntu_init: settings in JSON: are left as they are', () => {
  const settings = '# Ours\n{\n  "listen": "a:1"\n}\n'
  const setUp = 'has_data() { false; }; cat > "$SETTINGS"; listen=b:1 members=b:1'
  expect(writeSettings(setUp, settings)).toMatchObject({
    status: 1,
    stdout: settings,
    stderr: expect.stringContaining('JSON'),
  })
})

testOnUnix('bash')(
  'ubuntu_init: another secret for a node with data: asks, and keeps a copy',
  () => {
    const setUp = (secret: string, isTerminal: boolean) => `has_data() { true; }
    has_terminal() { ${isTerminal}; }
    secret_file="$work/copy"; echo old > "$SECRET"; echo ${secret} > "$secret_file"`
    const replaced = { status: 0, stdout: expect.stringMatching(/another secret.*\nnew\nold\n$/s) }
    expect(writeSettings(setUp('new', true), '\n')).toMatchObject({
      status: 1,
      stdout: expect.stringMatching(/\nold\n$/),
    })
    expect(writeSettings(setUp('new', true), 'y\n')).toMatchObject(replaced)
    expect(writeSettings(setUp('new', false))).toMatchObject(replaced)
    expect(writeSettings(setUp('old', true))).toMatchObject({ status: 0, stdout: 'old\n' })
  },
)
