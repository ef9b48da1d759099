import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { KERNEL_BASE64 } from '../../tables/src/indexes/vectors/kernel-binary'

const bin = join(__dirname, '..', 'bin')
const { bundleFor } = require(join(bin, 'load-bundle.js')) as {
  bundleFor(args: readonly string[]): string
}

const SOURCE = '// a × b\nexports.answer = require("node:path").sep'

/** In a process of its own, as the bytecode depends on the flags that Node was started with. */
function run(body: string, path: string): string {
  const program = `
    const { keepBytecode, loadBundle } = require(${JSON.stringify(join(bin, 'load-bundle.js'))})
    const path = ${JSON.stringify(path)}
    ${body}`
  return execFileSync(process.execPath, ['-e', program], { encoding: 'utf8' })
}

/** `rejected` is V8's verdict, and missing when it was given no bytecode. */
function load(path: string): { rejected?: boolean; exports: string[] } {
  const body = `
    const { script, exports } = loadBundle(path)
    console.log(JSON.stringify({ rejected: script.cachedDataRejected, exports: Object.keys(exports) }))`
  return JSON.parse(run(body, path))
}

describe('bundles and bytecode of the cassio command', () => {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bundle-'))
  const path = join(directory, 'module.js')
  writeFileSync(path, SOURCE)
  afterAll(() => rmSync(directory, { recursive: true }))

  test.each([
    ['node', '--listen', '127.0.0.1:1'],
    ['get', 'node'],
    ['node', '--man-page'],
  ])('cassio %s %s: the built command has bytecode that this Node takes', (...args) => {
    const { rejected, exports } = load(join(bin, '..', 'bundle', bundleFor(args)))
    expect(rejected).toBe(false)
    expect(exports).toContain('runProcess')
  })

  test("a node's bundle: has no code that only other commands need", () => {
    const bundle = readFileSync(join(bin, '..', 'bundle', bundleFor(['node'])), 'latin1')
    // The bundler breaks long lines between any two tokens.
    const text = bundle.replaceAll('\n', '')
    // The SDK, and a verb.
    const found = ['CassioError=class', 'CassioClient=class', 'delete-all'].filter((part) =>
      text.includes(part),
    )
    expect(found).toEqual(['CassioError=class'])
    // Its only WebAssembly is the kernel of vector search, and not the interpreter of Lua.
    expect(text.match(/AGFzbQ.{14}/g)).toEqual([KERNEL_BASE64.slice(0, 20)])
  })

  test.each(['node.js', 'cassio.js', 'agent.js'])('%s: is ASCII, as the loader assumes', (name) => {
    const bundle = readFileSync(join(bin, '..', 'bundle', name), 'utf8')
    expect(bundle.match(/\P{ASCII}+/gu)).toBeNull()
    expect(bundle.match(/String\.\s*raw`[^`]*\\u[0-9a-f]{4}/g)).toBeNull()
  })

  test('a module without bytecode is compiled', () => {
    expect(load(path)).toEqual({ exports: ['answer'] })
  })

  test('bytecode that is damaged, or of another source, is not used', () => {
    run(`const { script } = loadBundle(path); keepBytecode(path, script)`, path)
    expect(load(path)).toEqual({ rejected: false, exports: ['answer'] })
    const kept = readFileSync(`${path}.cache`)
    for (const at of [0, 40, kept.length >>> 1, kept.length - 1]) {
      const damaged = Buffer.from(kept)
      damaged[at]! ^= 1
      writeFileSync(`${path}.cache`, damaged)
      expect([at, load(path)]).toEqual([at, { exports: ['answer'] }])
    }
    writeFileSync(`${path}.cache`, kept)
    writeFileSync(path, SOURCE.replace('answer', 'anther'))
    expect(load(path)).toEqual({ exports: ['anther'] })
  })
})
