import { mkdirSync, renameSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Cleanup } from './integration/world'

const { Stamp } = require('../scripts/stamp')

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

let root: string
const write = (path: string, text: string) => writeFileSync(join(root, path), text)
const stamp = (settings = ['v20']) =>
  new Stamp({ root, name: 'step', sources: ['src'], settings, outputs: ['out'] })

beforeEach(async () => {
  root = await cleanup.directory()
  for (const folder of ['src/test', 'out']) mkdirSync(join(root, folder), { recursive: true })
  write('src/a.ts', 'one')
  stamp().renew(() => write('out/a.js', 'built'))
})

test.each([
  ['nothing changes', true, () => {}],
  ['a source is touched', true, () => utimesSync(join(root, 'src/a.ts'), 1, 1)],
  ['a test is added', true, () => write('src/test/a.test.ts', '')],
  ['a source changes', false, () => write('src/a.ts', 'two')],
  ['a source is deleted', false, () => rmSync(join(root, 'src/a.ts'))],
  ['a source is renamed', false, () => renameSync(join(root, 'src/a.ts'), join(root, 'src/b.ts'))],
  ['an output is deleted', false, () => rmSync(join(root, 'out/a.js'))],
  ['an output is cut off', false, () => write('out/a.js', 'bu')],
  ['a source changes during the step', false, () => stamp().renew(() => write('src/a.ts', 'two'))],
  ['the step has worked in part', false, () => stamp().renew(() => false)],
])('build stamp: %s: the step is skipped: %s', (_, isCurrent, change) => {
  change()
  expect(stamp().isCurrent()).toBe(isCurrent)
})

test('build stamp: another setting: the step runs', () => {
  expect(stamp(['v22']).isCurrent()).toBe(false)
})
