#!/usr/bin/env node
/**
 * Makes `test/formats/released/COMMIT`: the `cassio` command and the SDK of a release, from git and
 * npm. The console, Lua, SQLite and AWS's library are left out. Needs a clone that has the commit:
 *
 *   node test/formats/make-released.js a77e67a4
 */
const { execFileSync } = require('node:child_process')
const {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} = require('node:fs')
const { tmpdir } = require('node:os')
const { join, relative } = require('node:path')
const { brotliCompressSync, constants } = require('node:zlib')

const ROOT = join(__dirname, '..', '..')

/** What the installed command consists of, beside its bundle. */
const AS_THEY_ARE = ['package.json', 'bin/cassio.js', 'bin/load-bundle.js']

function main(commit) {
  if (!/^[0-9a-f]{7,8}$/.test(commit)) throw new Error('name a commit by its first 7 or 8 digits')
  const target = join(__dirname, 'released', commit)
  const tree = join(mkdtempSync(join(tmpdir(), 'cassiopeia-released-')), 'tree')
  const run = (program, args, cwd) => execFileSync(program, args, { cwd, stdio: 'inherit' })
  try {
    mkdirSync(tree)
    run('git', ['archive', '--output', `${tree}.tar`, commit], ROOT)
    run('tar', ['-xf', `${tree}.tar`], tree)
    run('npm', ['ci', '--ignore-scripts'], tree)
    const { files, licenses } = bundle(tree)
    for (const path of AS_THEY_ARE) {
      files[path] = readFileSync(join(tree, 'packages', 'cli', path), 'utf8')
    }
    mkdirSync(target, { recursive: true })
    writeFileSync(join(target, 'cassio.json.br'), compress(JSON.stringify(files)))
    writeFileSync(join(target, 'licenses.txt'), licenses)
  } finally {
    rmSync(join(tree, '..'), { recursive: true, force: true })
  }
}

/** As `scripts/bundle.js` of that commit does it, but without comments, and with the SDK in the same module. */
function bundle(tree) {
  const { buildSync } = require(join(tree, 'node_modules', 'esbuild'))
  const source = (name, file = 'index') => join(tree, 'packages', name, 'src', `${file}.ts`)
  const both = join(tree, 'both.ts')
  writeFileSync(
    both,
    "export * from '@cassiopeia/client'\nexport { runProcess } from '@cassiopeia/cli'\n",
  )
  const packages = readdirSync(join(tree, 'packages'))
  const { define, external, luaInputs } = require(join(tree, 'scripts', 'lua-binary.js'))
  const { outputFiles, metafile } = buildSync({
    absWorkingDir: tree,
    entryPoints: {
      cassio: both,
      'worker-thread': source('env', 'node/threads/worker-thread'),
      'worker-entry': source('storage', 'worker-entry'),
    },
    outdir: 'bundle',
    bundle: true,
    platform: 'node',
    target: 'node20',
    define,
    external: [...external, '@sqlite.org/sqlite-wasm', '@sqlite.org/sqlite-wasm/*', '@aws-sdk/*'],
    minify: true,
    keepNames: true,
    legalComments: 'none',
    alias: Object.fromEntries(packages.map((name) => [`@cassiopeia/${name}`, source(name)])),
    metafile: true,
    write: false,
  })
  const { licensesOf } = require(join(tree, 'scripts', 'licenses.js'))
  const files = Object.fromEntries(
    outputFiles.map(({ path, text }) => [relative(tree, path), text]),
  )
  // `cassio node` begins with a bundle of its own.
  files['bundle/node.js'] = "module.exports = require('./cassio.js')\n"
  return {
    files,
    licenses: licensesOf([...Object.keys(metafile.inputs), ...luaInputs]),
  }
}

function compress(text) {
  return brotliCompressSync(text, {
    params: { [constants.BROTLI_PARAM_LGWIN]: constants.BROTLI_MAX_WINDOW_BITS },
  })
}

main(process.argv[2])
