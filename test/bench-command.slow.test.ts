import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { byTier } from './tiers'

const ROOT = join(__dirname, '..')

function bench(...args: string[]) {
  return spawnSync(process.execPath, ['bench/run.js', ...args], { cwd: ROOT, encoding: 'utf8' })
}

const BENCHMARK = /^(?!ceiling|common|peers)\w+\/([\w-]+)(\/main)?\.js$/
const FILES = readdirSync(join(ROOT, 'bench'), { recursive: true, encoding: 'utf8' }).filter(
  (file) => BENCHMARK.test(file),
)
const nameOf = (file: string) => file.replace(BENCHMARK, '$1')

test('npm run bench: no name: lists every benchmark', () => {
  const listed = bench().stdout.match(/(?<=^ {2})\S+/gm)
  expect(listed).toEqual(FILES.map(nameOf).sort())
})

test.each(byTier(FILES.slice(0, 2), FILES))(
  'npm run bench: --help for %s: shows the command and its flags',
  (file) => {
    const { status, stdout } = bench(nameOf(file), '--help')
    expect(status).toBe(0)
    expect(stdout).toContain(`npm run bench -- ${nameOf(file)}`)
    const source = readFileSync(join(ROOT, 'bench', file), 'utf8')
    const flags = source.match(/[a-z-]+(?='?: \{ type: '(string|boolean)')/g) ?? []
    expect(flags.filter((flag) => !stdout.includes(`--${flag}`))).toEqual([])
  },
)

test('npm run bench: an unknown name: exit code 2, and the list', () => {
  const { status, stderr } = bench('constructor')
  expect(status).toBe(2)
  expect(stderr).toMatch(/no benchmark 'constructor'.*storage/s)
})

test("npm run bench: flags: reach the benchmark, and its exit code is the command's", () => {
  const { status, stderr } = bench('--no-build', 'storage', '--only', 'everything')
  expect(status).toBe(1)
  expect(stderr).toContain('--only knows put')
})
