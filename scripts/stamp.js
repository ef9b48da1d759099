/** Decides whether a step of the build can be skipped, because it would make what is there. */
const { createHash } = require('node:crypto')
const fs = require('node:fs')
const { dirname, join } = require('node:path')

/** Made by builds and tools, or no part of what is built. */
const LEFT_OUT = /^(node_modules|dist|bundle|test|.*\.tsbuildinfo)$/

/** Returns the files at or below `path`, in a fixed order. Paths begin at `root`. */
function filesAt(root, path, leftOut = LEFT_OUT) {
  const status = fs.statSync(join(root, path), { throwIfNoEntry: false })
  if (status === undefined) return []
  if (!status.isDirectory()) return [path]
  const names = fs.readdirSync(join(root, path)).filter((name) => !leftOut.test(name))
  return names.sort().flatMap((name) => filesAt(root, join(path, name), leftOut))
}

/** Hashes the names and contents of the files at or below `paths`. */
function hashOfFiles(root, paths, leftOut = LEFT_OUT) {
  const hash = createHash('sha256')
  for (const file of paths.flatMap((path) => filesAt(root, path, leftOut))) {
    const bytes = fs.readFileSync(join(root, file))
    hash.update(`${file}\0${bytes.length}\0`).update(bytes)
  }
  return hash.digest('hex')
}

/**
 * A record in `dist` of what one step has read and written. Sources count by their contents, since
 * times of change miss deleted files. They are read when the stamp is created, before the step
 * runs, so that an edit during the step makes the next build repeat it.
 */
class Stamp {
  /**
   * @param step `sources` and `outputs` are files or folders below `root`. `settings` is all else
   *   that the outputs depend on.
   */
  constructor({ root, name, sources, settings, outputs }) {
    this.root = root
    this.outputs = outputs
    this.path = join(root, 'dist', `${name}.stamp`)
    this.inputs = JSON.stringify([hashOfFiles(root, sources), settings])
  }

  isCurrent() {
    return fs.existsSync(this.path) && fs.readFileSync(this.path, 'utf8') === this.#text()
  }

  /** Runs `step`, and records the result unless it throws or returns false. */
  renew(step) {
    fs.rmSync(this.path, { force: true })
    if (step() === false) return
    fs.mkdirSync(dirname(this.path), { recursive: true })
    fs.writeFileSync(this.path, this.#text())
  }

  #text() {
    const files = this.outputs.flatMap((path) => filesAt(this.root, path))
    const sizes = files.map((file) => `${fs.statSync(join(this.root, file)).size} ${file}`)
    return [this.inputs, ...sizes, ''].join('\n')
  }
}

/** What all steps read. npm's own record stands for the installed packages. */
const SOURCES = [
  'packages',
  'scripts',
  'LICENSE',
  'package.json',
  'package-lock.json',
  'node_modules/.package-lock.json',
  'tsconfig.base.json',
]

module.exports = { SOURCES, Stamp, hashOfFiles }
