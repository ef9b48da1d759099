import { readFileSync } from 'node:fs'
import { basename } from 'node:path'
import { runInThisContext } from 'node:vm'
import { Worker, type WorkerOptions } from 'node:worker_threads'

/**
 * Reads the files that ship with the program. They usually lie next to the modules. But `npm run
 * binary` builds a single executable, which contains Node.js and these files. There each file is
 * found by its base name.
 */

/** The module `node:sea` of Node.js 20.12 and later. */
interface Executable {
  /** @throws Error when there is no file of this name, or this is not a single executable. */
  getRawAsset(name: string): ArrayBuffer
}

const executable = thisExecutable()

/** Whether this process runs from a single executable that contains Node.js and all modules. */
export const isOneFile: boolean = executable !== undefined

export function readBuiltIn(path: string): string {
  return readBuiltInBytes(path).toString()
}

/**
 * Reads a binary file of the program. Do not write to the result: in a single executable this is
 * the executable's own memory.
 */
export function readBuiltInBytes(path: string): Buffer<ArrayBuffer> {
  return executable === undefined
    ? readFileSync(path)
    : Buffer.from(executable.getRawAsset(basename(path)))
}

/** Loads a CommonJS module that imports only the built-in modules of Node.js, as bundles do. */
export function loadBuiltIn(path: string): Record<string, unknown> {
  if (executable === undefined) return require(path)
  const module = { exports: {} }
  const run = runInThisContext(
    `(function (exports, require, module, __filename) {${readBuiltIn(path)}\n})`,
    path,
  )
  run(module.exports, require, module, path)
  return module.exports
}

/** Starts a thread that runs a bundled module of the program. */
export function startBuiltIn(path: string, options: WorkerOptions): Worker {
  return executable === undefined
    ? new Worker(path, options)
    : new Worker(readBuiltIn(path), { ...options, eval: true })
}

/**
 * Returns the `node:sea` module if this process is our single executable. Undefined otherwise, also
 * in older versions of Node.js and in another program's executable that embeds our packages.
 */
function thisExecutable(): Executable | undefined {
  try {
    const executable: Executable = require('node:sea')
    executable.getRawAsset('cassio.js')
    return executable
  } catch {
    return undefined
  }
}
