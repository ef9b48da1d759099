/** The packages of this repository, as `package.json` lists them. */
const { join } = require('node:path')
const { workspaces } = require('../package.json')

const FOLDER = 'packages/'

/** @type {string[]} */
const PACKAGES = workspaces.flatMap((path) =>
  path.startsWith(FOLDER) ? [path.slice(FOLDER.length)] : [],
)

/**
 * @param {string} name
 * @param {string} [file] Below the package's `src`, without its ending.
 * @returns {string}
 */
const source = (name, file = 'index') => join(__dirname, '..', FOLDER, name, 'src', `${file}.ts`)

/**
 * Returns esbuild's `alias` that resolves every package to its sources, so that a bundle reads
 * nothing that the compiler writes.
 * @returns {Record<string, string>}
 */
const sourceAliases = () =>
  Object.fromEntries(PACKAGES.map((name) => [`@cassiopeia/${name}`, source(name)]))

module.exports = { PACKAGES, source, sourceAliases }
