import { readFileSync } from 'node:fs'
import { basename } from 'node:path'
import { runInThisContext } from 'node:vm'
import { Worker, type WorkerOptions } from 'node:worker_threads'

/**
 * Reads the files that belong to the program. `npm run binary` makes a single executable with
 * Node.js and all these files, each stored under its name without folders. Otherwise they are next
 * to the modules.
 */

/** The module `node:sea` of Node.js 20.12 and later. */
interface Executable {
  /** @throws Error when there is no file of this name, or this is not a single executable. */
  getRawAsset(name: string): ArrayBuffer
}

const executable = thisExecutable()

/** Whether this process runs from a single executable that contains Node.js and all modules. */
export const isOneFile: boolean = executable !== undefined

/** Reads a text file of the program. */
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

/** Starts a thread that runs such a module. */
export function startBuiltIn(path: string, options: WorkerOptions): Worker {
  return executable === undefined
    ? new Worker(path, options)
    : new Worker(readBuiltIn(path), { ...options, eval: true })
}

/**
 * Undefined in older versions of Node.js, and in another program's executable that contains our
 * packages.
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
