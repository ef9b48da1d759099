/**
 * `npm start` and `npm test` without `npm ci`. npm and the scripts that install are real. The
 * dependencies are two local tarballs, and the compiler, the command and Jest are stubs.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { Cleanup } from '../integration/world'

const { freePorts } = require('../../bench/common/processes')
const { scripts, engines } = require('../../package.json')

const cleanup = new Cleanup()
let clone = ''

function write(path: string, content: string | object): void {
  mkdirSync(dirname(join(clone, path)), { recursive: true })
  writeFileSync(join(clone, path), typeof content === 'string' ? content : JSON.stringify(content))
}

/** Packs a program that prints its name and version, and returns its entry for the lock file. */
function pack(name: string, version: string): object {
  const bin = { [name]: 'index.js' }
  write('package/package.json', { name, version, bin })
  write('package/index.js', `#!/usr/bin/env node\nconsole.log('${name} ${version}')`)
  execFileSync('tar', ['czf', `${name}-${version}.tgz`, 'package'], { cwd: clone })
  return { version, bin, resolved: `file:${name}-${version}.tgz` }
}

function lock(esbuild: object): void {
  const root = { dependencies: { esbuild: '*' }, devDependencies: { jest: '*' } }
  const packages = {
    '': root,
    'node_modules/esbuild': esbuild,
    'node_modules/jest': { ...pack('jest', '1.0.0'), dev: true },
  }
  write('package.json', { ...root, scripts, engines })
  write('package-lock.json', { lockfileVersion: 3, packages })
}

/** Runs an npm script without the outer npm, whose start would double the cost. */
function run(script: 'start' | 'test', variables: NodeJS.ProcessEnv = {}) {
  const env = {
    PATH: `${join(clone, 'node_modules', '.bin')}:${process.env.PATH}`,
    npm_config_cache: join(clone, 'cache'),
    npm_config_offline: 'true',
    npm_config_update_notifier: 'false',
    ...variables,
  }
  const input = 'get key\n'
  return spawnSync(scripts[script], { cwd: clone, env, input, shell: true, encoding: 'utf8' })
}

beforeEach(async () => {
  clone = await cleanup.directory()
  for (const name of ['build.js', 'check-node.js', 'install.js']) {
    write(`scripts/${name}`, readFileSync(join(__dirname, '../../scripts', name), 'utf8'))
  }
  write('scripts/side-by-side.js', "exports.tsc = exports.runSideBySide = () => require('esbuild')")
  write('scripts/check.js', '')
  write('packages/cli/bin/cassio.js', 'process.stdin.pipe(process.stdout)')
  lock(pack('esbuild', '1.0.0'))
})
afterAll(() => cleanup.run())

test('fresh clone: npm start: installs once, without test libraries, and keeps the input', () => {
  const stderr = expect.stringContaining('Installing')
  expect(run('start')).toMatchObject({ status: 0, stdout: 'get key\n', stderr })
  expect(existsSync(join(clone, 'node_modules/jest'))).toBe(false)
  expect(run('start').stderr).toBe('esbuild 1.0.0\n')
})

test('fresh clone: npm test after npm start, with NODE_ENV=production: installs the rest', () => {
  run('start')
  expect(run('test', { NODE_ENV: 'production' }).stdout).toContain('jest 1.0.0')
})

test('fresh clone: the lock file changes: npm start updates, and keeps test libraries', () => {
  run('test')
  lock(pack('esbuild', '2.0.0'))
  expect(run('start').stderr).toContain('esbuild 2.0.0')
  expect(run('test')).toMatchObject({ status: 0, stderr: '' })
})

test('fresh clone: npm was interrupted while unpacking or removing: installs again', () => {
  for (const name of ['esbuild', 'jest']) write(`node_modules/${name}/package.json`, {})
  expect(run('test').stdout).toContain('jest 1.0.0')
  rmSync(join(clone, 'node_modules/esbuild'), { recursive: true })
  expect(run('test').stdout).toContain('jest 1.0.0')
})

test('fresh clone: the registry is unreachable: one sentence', async () => {
  lock({ version: '1.0.0' })
  const [port] = await freePorts(1)
  const { status, stderr } = run('start', {
    npm_config_registry: `http://127.0.0.1:${port}`,
    npm_config_offline: 'false',
    npm_config_fetch_retries: '0',
  })
  expect(status).toBe(1)
  expect(stderr).toMatch(/^Installing.*\nThe npm registry is unreachable \(ECONNREFUSED\).*\n$/)
})

test("fresh clone: npm fails for another reason: shows npm's error", () => {
  rmSync(join(clone, 'esbuild-1.0.0.tgz'))
  expect(run('start')).toMatchObject({ status: 1, stderr: expect.stringContaining('ENOENT') })
})

test('fresh clone: Node is too old: one sentence', () => {
  write('old.js', "Object.defineProperty(process.versions, 'node', { value: '20.2.0' })")
  expect(run('start', { NODE_OPTIONS: '--require ./old.js' })).toMatchObject({
    status: 1,
    stderr: 'This is Node 20.2.0: install Node 20.3.0 or later to run Cassiopeia.\n',
  })
})
