import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'

/**
 * The executable of `npm run binary`, built once for all tests of a checkout:
 *
 *   import { oneFile, testWithOneFile } from './one-file'
 *
 *   testWithOneFile('one file: …', async () => {
 *     execFileSync(oneFile, ['--version'])
 *   })
 *
 * Where npm cannot get Node, those tests are left out. `npm run build` comes first, as for all tests of
 * real processes.
 */

const ROOT = resolve(__dirname, '..', '..')
const CACHE = join(ROOT, 'node_modules', '.cache', 'cassiopeia', 'tests')

/** What the executable is made from: other files, another executable. */
const PARTS = ['packages/cli/bundle', 'packages/cli/bin', 'scripts', 'scripts/binary']

/** `npm run binary` ends so when Node cannot be downloaded. */
const UNREACHABLE = 3

const built = build()

/** Its path. */
export const oneFile: string = built.path

/** `test` when there is an executable; else a test that is left out, and a line that says why. */
export const testWithOneFile: jest.It = built.isThere ? test : test.skip

function build(): { path: string; isThere: boolean } {
  const name = `cassio-${hashOfParts()}`
  const path = join(CACHE, name, 'cassio')
  if (existsSync(path)) return { path, isThere: true }
  mkdirSync(CACHE, { recursive: true })
  for (const old of readdirSync(CACHE)) {
    // Another worker may be removing it, too.
    if (old !== name) rmSync(join(CACHE, old), { recursive: true, force: true })
  }
  const args = [join(ROOT, 'scripts', 'binary.js'), '--out', path]
  // `jest.config.js` has moved the variable.
  const env = { ...process.env, NODE_EXTRA_CA_CERTS: process.env.CASSIO_TEST_REGISTRY_CAS }
  const { status, stderr } = spawnSync(process.execPath, args, { env, encoding: 'utf8' })
  if (status !== 0 && status !== UNREACHABLE) throw new Error(`npm run binary failed:\n${stderr}`)
  if (status === UNREACHABLE)
    process.stderr.write(`left out, since there is no Node to build from:\n${stderr}`)
  return { path, isThere: status === 0 }
}

function hashOfParts(): string {
  const hash = createHash('sha256')
  for (const part of PARTS) {
    for (const name of readdirSync(join(ROOT, part)).sort()) {
      if (name.endsWith('.js')) hash.update(name).update(readFileSync(join(ROOT, part, name)))
    }
  }
  return hash.digest('hex').slice(0, 16)
}
