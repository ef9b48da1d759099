/**
 * Lets Node run the TypeScript sources as they are, as jest does: what the simulation runs is what
 * stands in the files, built or not, and every process of it has each class once, so that a planted bug
 * is planted for all.
 */
const { createHash } = require('node:crypto')
const { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } = require('node:fs')
const Module = require('node:module')
const { join } = require('node:path')
const { transformSync, version } = require('@swc/core')
const { plainExportsFooter } = require('../jest/plain-exports')

const PACKAGES = join(__dirname, '../../packages')
const OURS = /^@cassiopeia\/([a-z]+)$/
const CACHE = join(__dirname, '../../node_modules/.cache/cassiopeia/typescript')
const OPTIONS = {
  jsc: { parser: { syntax: 'typescript' }, target: 'es2022' },
  module: { type: 'commonjs' },
  sourceMaps: 'inline',
}

const hashOf = (text) => createHash('sha1').update(text).digest('hex')

process.setSourceMapsEnabled(true)

/** Compiling all sources takes seconds, which each process of a search would pay. */
function compile(filename) {
  const source = readFileSync(filename, 'utf8')
  const footer = plainExportsFooter(source)
  const cached = join(CACHE, `${hashOf(filename)}.js`)
  const tail = `\n// ${hashOf(JSON.stringify([version, OPTIONS, footer, source]))}`
  const stored = existsSync(cached) ? readFileSync(cached, 'utf8') : ''
  if (stored.endsWith(tail)) return stored
  const code = transformSync(source, { ...OPTIONS, filename }).code + footer + tail
  // Other processes may read it meanwhile.
  writeFileSync(`${cached}.${process.pid}`, code)
  renameSync(`${cached}.${process.pid}`, cached)
  return code
}

mkdirSync(CACHE, { recursive: true })
Module._extensions['.ts'] = (module, filename) => module._compile(compile(filename), filename)

const resolveFilename = Module._resolveFilename
Module._resolveFilename = (request, ...rest) => {
  const ours = OURS.exec(request)
  const wanted = ours === null ? request : join(PACKAGES, ours[1], 'src/index.ts')
  return resolveFilename.call(Module, wanted, ...rest)
}
