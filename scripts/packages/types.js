/**
 * Rolls the types of a package up into one file, which needs no other packages, and no types for
 * Node.
 */
const { once } = require('node:events')
const { join } = require('node:path')
const { isMainThread, parentPort, Worker, workerData } = require('node:worker_threads')

const packages = join(__dirname, '..', '..', 'packages')
const declarations = (name) => join(packages, name, 'dist', 'index.d.ts')

/** What the types use of Node's. */
const NODE_TYPES = `/// <reference lib="esnext.disposable" />
// Types for Node are used where a project has them, and not missed elsewhere. TypeScript 6 and
// later load them on demand only.
// @ts-ignore
import type {} from 'node'

type Buffer = typeof globalThis extends { Buffer: { isBuffer(value: any): value is infer Type } }
  ? Type
  : BytesOfNode

interface BytesOfNode extends Uint8Array {
  toString(encoding?: string, start?: number, end?: number): string
  equals(other: Uint8Array): boolean
}

type AbortSignal = typeof globalThis extends { AbortSignal: { prototype: infer Type } }
  ? Type
  : { readonly aborted: boolean; readonly reason: any }
`

const ownPackages = {
  name: 'own-packages',
  resolveId: (id) => (id.startsWith('@cassiopeia/') ? declarations(id.slice(12)) : undefined),
  // Only the other packages of this repository may use this method.
  transform: (code) => code.replace(/\/\*\*.*\s+static controlOf\(.*/, ''),
}

/** @returns the text of `index.d.ts`, from what the compiler wrote. */
async function rollUp(name) {
  const { rollup } = require('rollup')
  const { dts } = require('rollup-plugin-dts')
  const bundle = await rollup({
    input: declarations(name),
    external: (id) => id.startsWith('node:'),
    plugins: [ownPackages, dts()],
  })
  const { output } = await bundle.generate({ format: 'es' })
  const text = output[0].code
    // Before TypeScript 5.7 a Buffer has no parameter.
    .replaceAll(/\bBuffer<ArrayBuffer(Like)?>/g, 'Buffer')
    // What is left are types of Node's modules.
    .replaceAll(/^import /gm, '// @ts-ignore\n$&')
  return `${NODE_TYPES}\n${text}`
}

/**
 * Returns that text for each package, by name. The work takes seconds, so a thread does it while
 * the caller bundles the code.
 */
async function rollUpTypes(names) {
  const [texts] = await once(new Worker(__filename, { workerData: names }), 'message')
  return Object.fromEntries(names.map((name, i) => [name, texts[i]]))
}

if (!isMainThread) void Promise.all(workerData.map(rollUp)).then((it) => parentPort.postMessage(it))

module.exports = { rollUpTypes }
