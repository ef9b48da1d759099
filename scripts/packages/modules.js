/** Bundles a package with all that it needs, so that it installs without others. */
const { readFileSync } = require('node:fs')
const { join } = require('node:path')
const { builtinModules } = require('node:module')
const { build } = require('esbuild')
const { buildConsole, CONSOLE } = require('../console')
const { BINARY, define, external, luaInputs } = require('../lua-binary')
const { SQLITE_BINARY, sqliteDefine, sqliteInputs } = require('../sqlite-binary')

const packages = join(__dirname, '..', '..', 'packages')
const source = (name, file = 'index') => join(packages, name, 'src', `${file}.ts`)

const SETTINGS = {
  bundle: true,
  platform: 'node',
  target: 'node20',
  metafile: true,
  external: [...external, SQLITE_BINARY],
  logLevel: 'warning',
  // Modules name others beside them by these two, which a file of many modules does not need.
  define: { __filename: '"index.js"', __dirname: '""', ...define, ...sqliteDefine },
  alias: Object.fromEntries(
    ['env', 'files', 'mirror', 'placement', 'protocol', 'sql', 'storage'].map((name) => [
      `@cassiopeia/${name}`,
      source(name),
    ]),
  ),
}

/**
 * Writes `index.js` for Node, and `bundler.mjs` for programs that are bundled themselves: bundlers cannot
 * turn a CommonJS module that requires Node's own into an ES module that runs.
 *
 * @returns the paths of the modules inside, from the root of the repository.
 */
async function bundleModules(name, directory, { threads }) {
  const bundleIf = (entry) => (threads ? bundleThread(entry) : { text: '', inputs: [] })
  const thread = await bundleIf(source('storage', 'worker-entry'))
  const sqlThread = await bundleIf(source('server', 'sql/thread/sql-thread'))
  const common = { ...SETTINGS, entryPoints: [source(name)] }
  const consoleInputs = buildConsole()
  const builtIn = builtInModules(STARTING_THREADS, thread.text, sqlThread.text)
  const results = await Promise.all([
    build({ ...common, outfile: join(directory, 'index.js'), plugins: [builtIn] }),
    build({
      ...common,
      outfile: join(directory, 'bundler.mjs'),
      format: 'esm',
      plugins: [builtIn, importNodeModules],
    }),
  ])
  const inputs = [...thread.inputs, ...sqlThread.inputs, ...results.flatMap(inputsOf)]
  const has = (file) => inputs.some((path) => path.endsWith(file))
  return [
    ...inputs,
    ...(has('lua-binary.ts') ? luaInputs : []),
    ...(has('sqlite-binary.ts') ? sqliteInputs : []),
    ...(has('console-page.ts') ? consoleInputs : []),
  ]
}

/** All that a thread runs, as a text: then it also starts where a program was bundled into one file. */
async function bundleThread(entry) {
  const result = await build({
    ...SETTINGS,
    entryPoints: [source('env', 'node/worker-thread')],
    write: false,
    minifyWhitespace: true,
    plugins: [builtInModules(insideThread(entry))],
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
import text from 'text-of-thread'
import sqlText from 'text-of-sql-thread'
import page from 'text-of-console'
import lua from 'base64-of-lua'
export const isOneFile = false
export const readBuiltIn = () => page
export const readBuiltInBytes = () => Buffer.from(lua, 'base64')
// Node's flags are the program's: --input-type=module would have the text read as another kind of module.
export const startBuiltIn = (path, options) =>
  new Worker(options.name === 'runSqlView' ? sqlText : text, { ...options, eval: true, execArgv: [] })
`

const insideThread = (entry) => `
import * as entry from ${JSON.stringify(entry)}
export const loadBuiltIn = () => entry
// A thread needs neither these, nor the modules that import them: only their names must exist.
export const isOneFile = false
export const [readBuiltIn, readBuiltInBytes, startBuiltIn] = []
`

/** Puts `contents` in the place of `packages/env/src/node/built-in.ts`, which looks for files. */
function builtInModules(contents, textOfThread = '', textOfSqlThread = '') {
  return {
    name: 'built-in-modules',
    setup({ onResolve, onLoad }) {
      const namespace = 'built-in'
      // A module of its own, so that only bundles that use SQLite contain it.
      onLoad({ filter: /env.src.node.sqlite-binary\.ts$/ }, () => {
        const base64 = readFileSync(require.resolve(SQLITE_BINARY), 'base64')
        return {
          contents: `export const readSqliteBinary = () => Buffer.from('${base64}', 'base64')`,
        }
      })
      const texts = {
        'text-of-thread': () => textOfThread,
        'text-of-sql-thread': () => textOfSqlThread,
        'text-of-console': () => readFileSync(CONSOLE, 'utf8'),
        'base64-of-lua': () => readFileSync(require.resolve(BINARY), 'base64'),
      }
      onResolve(
        { filter: /(\/built-in|^text-of-(thread|sql-thread|console)|^base64-of-lua)$/ },
        ({ path }) => ({
          path,
          namespace,
        }),
      )
      onLoad({ filter: /./, namespace }, ({ path }) =>
        path in texts
          ? { contents: texts[path](), loader: 'text' }
          : { contents, resolveDir: packages },
      )
    },
  }
}

/** Makes `require` of Node's own modules an import, as ES modules have no `require`. */
const importNodeModules = {
  name: 'import-node-modules',
  setup({ onResolve, onLoad }) {
    const namespace = 'node-module'
    const names = new Set(builtinModules)
    onResolve({ filter: /./ }, ({ kind, path }) => {
      const name = path.replace(/^node:/, '')
      return kind === 'require-call' && names.has(name) ? { path: name, namespace } : undefined
    })
    onLoad({ filter: /./, namespace }, ({ path }) => ({
      contents: `import whole from 'node:${path}'\nmodule.exports = whole`,
    }))
  },
}

module.exports = { bundleModules }
