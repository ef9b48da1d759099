import { execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join, relative, sep } from 'node:path'
import { testFileOf } from '../sim/planted/jest'
import { isClusterBug } from '../sim/planted/planted-bug'
import { PLANTED_BUGS } from '../sim/planted-bugs'

const ROOT = join(__dirname, '../..')

function filesOf(project: string): string[] {
  const args = [require.resolve('jest/bin/jest'), '--listTests', '--selectProjects', project]
  const lines = execFileSync(process.execPath, args, { cwd: ROOT, encoding: 'utf8' }).split('\n')
  return lines
    .filter((line) => line.startsWith(ROOT))
    .map((path) => relative(ROOT, path).replaceAll(sep, '/'))
}

function testFilesUnder(folder: string): string[] {
  return readdirSync(join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`
    if (!entry.isDirectory()) return /\.(test|spec)\.[cm]?[jt]sx?$/.test(path) ? [path] : []
    return /^(node_modules|dist)$/.test(entry.name) ? [] : testFilesUnder(path)
  })
}

const ALL = ['packages', 'test'].flatMap(testFilesUnder).sort()

test('projects: every test file: is in exactly one, by the rule in CONTRIBUTING.md', () => {
  const isSlow = (path: string) => /\.slow\.test\.ts$|^test\/(?!(smoke|jest|docs)\/).*\//.test(path)
  expect(filesOf('slow').sort()).toEqual(ALL.filter(isSlow))
  expect(filesOf('quick').sort()).toEqual(ALL.filter((path) => !isSlow(path)))
})

test('projects: the test files that must find planted bugs: exist', () => {
  const suites = PLANTED_BUGS.flatMap((bug) => (isClusterBug(bug) ? [] : bug.suites))
  expect(suites.map(testFileOf).filter((path) => !ALL.includes(path))).toEqual([])
})
