/** Bundles a package with all that it needs, so that it installs without others. */
const { readFileSync, writeFileSync } = require('node:fs')
const { join } = require('node:path')
const { isBuiltin } = require('node:module')
const { brotliCompressSync, constants } = require('node:zlib')
const { build } = require('esbuild')
const { fast1a32, fast1a52 } = require('fnv-plus')
const { bundleAwsChain } = require('../aws-chain')
const { commitDefine } = require('../commit')
const { buildConsole, CONSOLE } = require('../console')
const { inlineConstants } = require('../inline-constants')
const { BINARY, define, external, luaInputs } = require('../lua-binary')
const { SQLITE_BINARY, sqliteDefine, sqliteInputs } = require('../sqlite-binary')
const { source, sourceAliases } = require('../workspaces')

const packages = join(__dirname, '..', '..', 'packages')

const SETTINGS = {
  bundle: true,
  platform: 'node',
  target: 'node20',
  metafile: true,
  external: [...external, SQLITE_BINARY],
  logLevel: 'warning',
  // Modules name others beside them by these two, which a file of many modules does not need.
  define: {
    __filename: '"index.js"',
    __dirname: '""',
    ...define,
    ...sqliteDefine,
    ...commitDefine(),
  },
  alias: sourceAliases(),
}

/**
 * Leaves out the functions of `fnv-plus` that hash no keys. They are nearly all of its code, and
 * esbuild cannot drop them. Only the server needs another one, for the vectors of nodes.
 */
const ONLY_KEY_HASHES = {
  name: 'only-key-hashes',
  setup({ onLoad }) {
    const contents = `module.exports = { fast1a32: ${fast1a32}, fast1a52: ${fast1a52} }`
    onLoad({ filter: /node_modules.fnv-plus.index\.js$/ }, () => ({ contents }))
  },
}

/**
 * Writes `code.js`, and the modules that load it. It is one function that gets `require` as an
 * argument, so that one copy serves Node and bundlers.
 *
 * @returns the paths of the modules inside, from the root of the repository.
 */
async function bundleModules(name, directory, { threads }) {
  const bundleIf = (isNeeded, entry) => (isNeeded ? bundleThread(entry) : { text: '', inputs: [] })
  const thread = await bundleIf(threads, source('storage', 'worker-entry'))
  const sqlThread = await bundleIf(
    name === 'server',
    source('server', 'services/sql/thread/sql-thread'),
  )
  const consoleInputs = name === 'server' ? buildConsole() : []
  const awsChain = name === 'server' ? bundleAwsChain() : { text: '', inputs: [] }
  const builtIn = builtInModules(STARTING_THREADS, {
    thread: thread.text,
    sqlThread: sqlThread.text,
    awsChain: awsChain.text,
    page: name === 'server' ? readFileSync(CONSOLE) : '',
  })
  const result = await build({
    ...SETTINGS,
    entryPoints: [source(name)],
    outfile: join(directory, 'code.js'),
    write: false,
    plugins: name === 'server' ? [builtIn] : [builtIn, ONLY_KEY_HASHES],
    // V8 keeps the text in memory. Names stay, for stack traces.
    minifyWhitespace: true,
    minifySyntax: true,
    lineLimit: 120,
  })
  const [{ path, text }] = result.outputFiles
  const code = name === 'client' ? inlineConstants(text) : text
  // With the parentheses, V8 compiles the function at once instead of reading it twice.
  writeFileSync(
    path,
    `module.exports = (function (require, module) {\n${code}return module.exports\n})\n`,
  )
  writeEntries(directory, result)
  const inputs = [...thread.inputs, ...sqlThread.inputs, ...awsChain.inputs, ...inputsOf(result)]
  const has = (file) => inputs.some((path) => path.endsWith(file))
  return [
    ...inputs,
    ...(has('lua-binary.ts') ? luaInputs : []),
    ...(has('sqlite-binary.ts') ? sqliteInputs : []),
    ...(has('console-page.ts') ? consoleInputs : []),
  ]
}

/**
 * Writes `index.js` and `index.mjs` for Node, which share one instance, and `bundler.mjs` for
 * programs that are bundled themselves. Bundlers cannot turn a CommonJS module that requires Node's
 * own modules into an ES module that runs, so that file imports them.
 */
function writeEntries(directory, { metafile }) {
  const write = (file, lines) => writeFileSync(join(directory, file), `${lines.join('\n')}\n`)
  const names = Object.keys(require(join(directory, 'code.js'))(require, {}))
  const exported = ['', 'export const {', ...names.map((name) => `  ${name},`), '} = whole']
  const imports = Object.values(metafile.outputs).flatMap((output) => output.imports)
  const own = [...new Set(imports.map(({ path }) => path).filter(isBuiltin))]
  write('index.js', [
    "module.exports = require('./code.js')(require, {})",
    '// Node finds the names for `import` here.',
    `0 && (module.exports = { ${names.join(', ')} })`,
  ])
  write('index.mjs', ["import whole from './index.js'", ...exported])
  write('bundler.mjs', [
    ...own.map((path, i) => `import module${i} from 'node:${path.replace(/^node:/, '')}'`),
    "import code from './code.js'",
    '',
    `const modules = { ${own.map((path, i) => `'${path}': module${i}`).join(', ')} }`,
    'const whole = code((name) => {',
    '  if (Object.hasOwn(modules, name)) return modules[name]',
    `  throw new Error("Cannot find module '" + name + "'")`,
    '}, {})',
    ...exported,
  ])
}

/**
 * All that a thread runs, as a text: then it also starts where a program was bundled into one file.
 */
async function bundleThread(entry) {
  const result = await build({
    ...SETTINGS,
    entryPoints: [source('env', 'node/threads/worker-thread')],
    write: false,
    minifyWhitespace: true,
    plugins: [builtInModules(insideThread(entry)), ONLY_KEY_HASHES],
  })
  return { text: result.outputFiles[0].text, inputs: inputsOf(result) }
}

/** Those of which something is left: what nothing uses is dropped. */
function inputsOf({ metafile }) {
  const inputs = Object.values(metafile.outputs).flatMap((output) => Object.entries(output.inputs))
  return inputs.flatMap(([path, { bytesInOutput }]) => (bytesInOutput > 0 ? [path] : []))
}

const STARTING_THREADS = `
import { Worker } from 'node:worker_threads'
import thread from 'packed:thread'
import sqlThread from 'packed:sql-thread'
import page from 'packed:console'
import lua from 'packed:lua'
export const isOneFile = false
export const readBuiltIn = () => page().toString()
export const readBuiltInBytes = () => lua()
const textOf = (name) => (name === 'runSqlView' ? sqlThread : thread)().toString()
// Threads must not inherit Node's flags: --input-type=module would change how the text is read.
export const startBuiltIn = (path, options) =>
  new Worker(textOf(options.name), { ...options, eval: true, execArgv: [] })
`

/** The library requires only modules of Node.js. Bundlers may have left no `require` for them. */
const AWS_LIBRARY = `
import { createRequire } from 'node:module'
import { runInThisContext } from 'node:vm'
import text from 'packed:aws-chain'
export function loadAwsLibrary() {
  const library = { exports: {} }
  const run = runInThisContext('(function (require, module) {' + text() + '\\n})', 'aws-chain.js')
  run(createRequire(process.execPath), library)
  return library.exports
}
`

const insideThread = (entry) => `
import * as entry from ${JSON.stringify(entry)}
export const loadBuiltIn = () => entry
// A thread needs neither these, nor the modules that import them: only their names must exist.
export const isOneFile = false
export const [readBuiltIn, readBuiltInBytes, startBuiltIn] = []
`

/** Puts `contents` in the place of `env/src/node/assets/built-in.ts`, which looks for files. */
function builtInModules(contents, { thread = '', sqlThread = '', page = '', awsChain = '' } = {}) {
  return {
    name: 'built-in-modules',
    setup({ onResolve, onLoad }) {
      const namespace = 'built-in'
      // A module of its own, so that only bundles that use SQLite contain it.
      onLoad({ filter: /env.src.node.assets.sqlite-binary\.ts$/ }, () => ({
        contents: "export { default as readSqliteBinary } from 'packed:sqlite'",
      }))
      onLoad({ filter: /env.src.node.assets.aws-library\.ts$/ }, () => ({ contents: AWS_LIBRARY }))
      const files = {
        'packed:aws-chain': () => awsChain,
        'packed:thread': () => thread,
        'packed:sql-thread': () => sqlThread,
        'packed:console': () => page,
        'packed:lua': () => readFileSync(require.resolve(BINARY)),
        'packed:sqlite': () => readFileSync(require.resolve(SQLITE_BINARY)),
      }
      onResolve({ filter: /\/built-in$|^packed:/ }, ({ path }) => ({ path, namespace }))
      onLoad({ filter: /./, namespace }, ({ path }) => ({
        contents: path in files ? packedModule(files[path]()) : contents,
        resolveDir: packages,
      }))
    },
  }
}

/**
 * A module whose default export returns these bytes. They are compressed, which halves what is
 * installed and what V8 keeps in memory. The best quality would take seconds to gain a tenth.
 */
function packedModule(bytes) {
  const params = { [constants.BROTLI_PARAM_QUALITY]: 6 }
  const base64 = brotliCompressSync(bytes, { params }).toString('base64')
  return `import { brotliDecompressSync } from 'node:zlib'
export default () => brotliDecompressSync(Buffer.from('${base64}', 'base64'))`
}

module.exports = { bundleModules }
