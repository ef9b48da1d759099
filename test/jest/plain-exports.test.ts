import * as protocol from '@cassiopeia/protocol'
import { transformSync } from '@swc/core'

const { plainExportsFooter } = require('./plain-exports')

/** Runs `source` as a module whose imports all get `imported`. @returns its exports. */
function load(source: string, imported: object = {}): Record<string, unknown> {
  const { code } = transformSync(source, {
    jsc: { target: 'es2022' },
    module: { type: 'commonjs' },
  })
  const loaded = { exports: {} }
  const run = new Function('module', 'exports', 'require', code + plainExportsFooter(source))
  run(loaded, loaded.exports, () => imported)
  return loaded.exports
}

test('plain exports: the index of a package: has values, not getters', () => {
  const descriptors = Object.values(Object.getOwnPropertyDescriptors(protocol))
  expect(descriptors.length).toBeGreaterThan(1)
  expect(descriptors.filter(({ get }) => get !== undefined)).toEqual([])
})

test('plain exports: a variable that changes: importers see the change', () => {
  const loaded = load('export let count = 0\nexport function raise() { count += 1 }')
  ;(loaded.raise as () => void)()
  expect(loaded.count).toBe(1)
})

test('plain exports: a cycle initializes a value later: importers see it', () => {
  const missing: { late?: number } = {}
  const throwing = {
    get late() {
      if (missing.late === undefined) throw new ReferenceError('not initialized')
      return missing.late
    },
  }
  const modules = [missing, throwing].map((other) => load("export { late } from 'other'", other))
  missing.late = 7
  expect(modules.map(({ late }) => late)).toEqual([7, 7])
})
