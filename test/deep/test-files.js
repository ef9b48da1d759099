/** Finds test files by what they import, so that the search needs no list of them. */
const { readdirSync, readFileSync } = require('node:fs')
const { join, posix } = require('node:path')

const ROOT = join(__dirname, '../..')

/** Stands for the simulator among the imported modules. Tests get it from a package's index. */
const SIMULATOR = 'the simulator'
const SIMULATES = /\bsimulated: true|\bnew Simulation\(/
/** `tiers.ts` imports `seed.ts`, but new seeds change only those of its users that match this. */
const USES_SEEDS = /\bdeepTestSeeds\b|\bCASSIO_TEST_(SEED|AMOUNT)\b/

/** For each module of the tests, the modules that import it. Read on first use. */
let importers

function readImporters() {
  const folders = [
    'test',
    ...readdirSync(join(ROOT, 'packages')).map((it) => `packages/${it}/test`),
  ]
  const found = new Map()
  for (const path of folders.flatMap(modulesIn).filter((it) => it !== 'test/tiers.ts')) {
    const text = readFileSync(join(ROOT, path), 'utf8')
    const add = (imported) => found.set(imported, [...(found.get(imported) ?? []), path])
    for (const [, target] of text.matchAll(/ from '(\.[^']*)'/g)) {
      add(`${posix.join(posix.dirname(path), target)}.ts`)
    }
    if (SIMULATES.test(text)) add(SIMULATOR)
    if (USES_SEEDS.test(text)) add('test/seed.ts')
  }
  return found
}

function modulesIn(folder) {
  return readdirSync(join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`
    if (entry.isDirectory()) return entry.name === 'node_modules' ? [] : modulesIn(path)
    return path.endsWith('.ts') ? [path] : []
  })
}

/**
 * Returns the test files that import one of `modules`, also through helpers. Paths begin at ROOT.
 */
function testFilesThatImport(...modules) {
  importers ??= readImporters()
  const reached = new Set(modules)
  // The loop also visits what it adds.
  for (const path of reached) for (const next of importers.get(path) ?? []) reached.add(next)
  return [...reached].filter((path) => path.endsWith('.test.ts')).sort()
}

/** Returns the test files that use the simulator, by folder. */
function simulatedFolders() {
  const folders = new Map()
  // Fixtures of formats were recorded in the world of one seed.
  for (const path of testFilesThatImport(SIMULATOR).filter((it) => !/^test\/formats\//.test(it))) {
    const folder = posix.dirname(path)
    folders.set(folder, [...(folders.get(folder) ?? []), path])
  }
  return folders
}

module.exports = { ROOT, simulatedFolders, testFilesThatImport }
