/**
 * Makes `packages/cli/bundle` from the sources: the `cassio` command and `cassio node` alone, each
 * with all that it needs and its bytecode, what threads run, the interpreter of Lua, SQLite, the
 * console, and the licenses of what is inside. Functions of other modules are then called directly,
 * not through the modules' exports: a node spends a fifth less time on each request. Run by `npm
 * run build` beside the compiler, so it reads nothing that the compiler writes.
 *
 *   node scripts/bundle.js [--clean]
 *
 * With CASSIO_BUILD_TO_INSTALL it makes no source maps and no bytecode, which are not installed.
 * Nor does it without devDependencies: they would only delay the first `npm start`.
 */
const { spawnSync } = require('node:child_process')
const { copyFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } = require('node:fs')
const { join } = require('node:path')
const { buildSync } = require('esbuild')
const { AWS_CHAIN, AWS_CHAIN_FILE, awsChainDefine, bundleAwsChain } = require('./aws-chain')
const { commitDefine } = require('./commit')
const { buildConsole, CONSOLE } = require('./console')
const { inlineConstants } = require('./inline-constants')
const { hasDevDependencies } = require('./install')
const { licensesOf } = require('./licenses')
const { copyLua, define, external, luaInputs } = require('./lua-binary')
const { SQLITE_BINARY, SQLITE_FILE, sqliteDefine, sqliteInputs } = require('./sqlite-binary')
const { SOURCES, Stamp } = require('./stamp')
const { source, sourceAliases } = require('./workspaces')

const packages = join(__dirname, '..', 'packages')

/** The modules that `packages/cli/bin` begins with. */
const COMMANDS = ['cassio.js', 'node.js', 'agent.js']

/**
 * Bundles the command into `outdir`, without its bytecode.
 * @param sharesServer Whether only node.js contains the server, and the other commands load it from
 *   there. The executable has no files to load.
 */
function bundle(outdir, { sourcemap = 'linked', sharesServer = true } = {}) {
  mkdirSync(outdir, { recursive: true })
  copyLua(outdir)
  copyFileSync(require.resolve(SQLITE_BINARY), join(outdir, SQLITE_FILE))
  const awsChain = bundleAwsChain()
  writeFileSync(join(outdir, AWS_CHAIN_FILE), awsChain.text)
  const options = {
    outdir,
    bundle: true,
    platform: 'node',
    target: 'node20',
    define: {
      ...define,
      ...sqliteDefine,
      ...awsChainDefine,
      ...commitDefine(),
      CONSOLE_PATH: '"console.html"',
    },
    external: [...external, SQLITE_BINARY, AWS_CHAIN],
    sourcemap,
    // The global `Buffer` is a getter, which would be called at each use.
    banner: { js: '"use strict";const{Buffer}=require("node:buffer");' },
    // V8 keeps the text in memory. Names stay, and lines short enough to tell where an error was
    // thrown.
    minifyWhitespace: true,
    minifySyntax: true,
    lineLimit: 120,
    legalComments: 'none',
    alias: sourceAliases(),
    metafile: true,
    logLevel: 'warning',
  }
  // See `bundleFor`: the commands that need this package run from agent.js.
  delete options.alias['@cassiopeia/agent']
  // Only the view's thread has the engine of SQL, so that nothing else is slower to start.
  const withSql = buildSync({
    ...options,
    entryPoints: { 'sql-thread': source('server', 'services/sql/thread/sql-thread') },
  })
  delete options.alias['@cassiopeia/sql']
  options.external.push('@cassiopeia/sql')
  const { metafile } = buildSync({
    ...options,
    entryPoints: {
      node: source('cli', 'node-main'),
      // What threads begin with is looked for beside the module that starts them.
      'worker-thread': source('env', 'node/threads/worker-thread'),
      'worker-entry': source('storage', 'worker-entry'),
    },
  })
  // An import needs SQLite, but not the engine.
  options.external.pop()
  options.alias['@cassiopeia/sql'] = join(__dirname, 'packages', 'local-sql.js')
  if (sharesServer) {
    options.alias['@cassiopeia/server'] = join(__dirname, 'packages', 'shared-server.js')
    options.external.push('../bin/load-bundle.js')
  }
  buildSync({
    ...options,
    entryPoints: { cassio: source('cli') },
    external: [...options.external, '@cassiopeia/agent'],
  })
  const withAgent = buildSync({
    ...options,
    entryPoints: { agent: source('cli') },
    alias: { ...options.alias, '@cassiopeia/agent': source('agent') },
  })
  rewrite(join(outdir, 'node.js'), inlineConstants)
  for (const name of COMMANDS) rewrite(join(outdir, name), toAscii)
  const consoleInputs = buildConsole()
  copyFileSync(CONSOLE, join(outdir, 'console.html'))
  const inputs = [
    ...Object.keys({ ...metafile.inputs, ...withAgent.metafile.inputs }),
    ...Object.keys(withSql.metafile.inputs),
    ...awsChain.inputs,
    ...luaInputs,
    ...sqliteInputs,
    ...consoleInputs,
  ]
  writeFileSync(join(outdir, 'licenses.txt'), licensesOf(inputs))
}

function rewrite(path, change) {
  writeFileSync(path, change(readFileSync(path, 'utf8')))
}

/**
 * Escapes the characters outside ASCII, because `load-bundle.js` reads a bundle as latin1. esbuild
 * escapes them everywhere but in regular expressions and tagged templates. An escape would change
 * the text of `String.raw`, so a test checks that no such template has one.
 */
function toAscii(text) {
  const escaped = (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  return text.replace(/\\\\|\\?([\x80-\uffff])/g, (all, unit) => (unit ? escaped(unit) : all))
}

/** @returns whether it has worked. */
function makeBytecode() {
  const script = join(__dirname, 'code-cache.js')
  const made = spawnSync(process.execPath, [script], { stdio: 'inherit', timeout: 60_000 })
  // After the timeout the script's node stops in order, so the exit code is 0.
  if (made.status === 0 && made.error === undefined) return true
  console.error('cassio has no bytecode: it works, but starts more slowly')
  return false
}

function main() {
  const outdir = join(packages, 'cli', 'bundle')
  const clean = () => rmSync(outdir, { recursive: true, force: true })
  if (process.argv.includes('--clean')) return clean()
  const isToInstall = process.env.CASSIO_BUILD_TO_INSTALL !== undefined || !hasDevDependencies()
  const stamp = new Stamp({
    root: join(__dirname, '..'),
    name: 'bundle',
    sources: SOURCES,
    // Only the Node that has made bytecode accepts it.
    settings: [commitDefine(), process.version, process.arch, isToInstall],
    outputs: ['packages/cli/bundle', 'packages/console/dist/console.html'],
  })
  if (stamp.isCurrent()) return
  stamp.renew(() => {
    clean()
    bundle(outdir, isToInstall ? { sourcemap: false } : {})
    return isToInstall || makeBytecode()
  })
}

if (require.main === module) main()

module.exports = { COMMANDS, bundle }
