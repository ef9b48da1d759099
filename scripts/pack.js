/**
 * Makes npm packages that need no others: `dist/packages/cassiopeia-client-0.7.0.tgz` and so on,
 * each with all code, types, licenses and pages of the manual that belong to it.
 *
 *   node scripts/pack.js [--folders]
 *
 * --folders: only the folders of client, server, sql and storage, which `package.json` exports:
 * what npm installs from the URL of this repository. `npm run build` comes first.
 */
const { execFileSync } = require('node:child_process')
const fs = require('node:fs')
const { basename, dirname, join, posix } = require('node:path')
const { licensesOf } = require('./licenses')
const { bundleModules } = require('./packages/modules')
const { rollUpTypes } = require('./packages/types')

const ROOT = join(__dirname, '..')
const OUT = join(ROOT, 'dist', 'packages')
const LAUNCHER = ['cassio.js', 'load-bundle.js']
const LIBRARIES = {
  client: { threads: false },
  server: { threads: true },
  sql: { threads: false },
  storage: { threads: true },
}

/** A package of modules, for `import`, `require` and bundlers. */
async function makeLibrary(name, { threads }, allTypes) {
  const directory = makeFolder(name)
  const [inputs, types] = await Promise.all([bundleModules(name, directory, { threads }), allTypes])
  const write = (file, text) => fs.writeFileSync(join(directory, file), text)
  write('index.d.ts', types[name])
  write('index.d.mts', "export * from './index.js'\n")
  write('licenses.txt', licensesOf(inputs))
  writeManifest(name, directory, {
    main: 'index.js',
    types: 'index.d.ts',
    sideEffects: false,
    exports: {
      '.': {
        module: './bundler.mjs',
        import: { types: './index.d.mts', default: './index.mjs' },
        require: { types: './index.d.ts', default: './index.js' },
      },
      './package.json': './package.json',
    },
    // Where packages see only what they name, types for Node are found by this.
    peerDependencies: { '@types/node': '*' },
    peerDependenciesMeta: { '@types/node': { optional: true } },
  })
  return directory
}

/**
 * The `cassio` command, with the files that `package.json` names for the whole repository. It has
 * no source maps, no bytecode, which only the Node that made it accepts, and one bundle less.
 */
function makeCommand(name) {
  const directory = makeFolder(name)
  const source = join(ROOT, 'packages', name)
  for (const folder of ['bin', 'bundle']) fs.mkdirSync(join(directory, folder))
  for (const file of LAUNCHER)
    fs.copyFileSync(join(source, 'bin', file), join(directory, 'bin', file))
  for (const file of fs.readdirSync(join(source, 'bundle'))) {
    if (/\.(map|cache)$|^cassio\.js$/.test(file)) continue
    const text = fs.readFileSync(join(source, 'bundle', file), 'latin1')
    const withoutMap = text.replace(/\n\/\/# sourceMappingURL=\S+\s*$/, '\n')
    fs.writeFileSync(join(directory, 'bundle', file), withoutMap, 'latin1')
  }
  writeManifest(name, directory, { bin: { cassio: 'bin/cassio.js' } })
  return directory
}

function makeFolder(name) {
  const directory = join(OUT, name)
  fs.rmSync(directory, { recursive: true, force: true })
  fs.mkdirSync(directory, { recursive: true })
  fs.copyFileSync(join(ROOT, 'LICENSE'), join(directory, 'LICENSE'))
  copyPages(join(ROOT, 'packages', name, 'README.md'), directory)
  return directory
}

/** Fenced code, which stays as it is, or a link or picture with its label and its file. */
const CODE_OR_LINK = /^ *```[\s\S]*?^ *```$|!?\[([^[\]]+)\]\(([^)#:]+)(?:#[^)]*)?\)/gm

/**
 * Copies the README, and the pages of the manual that it links to. Links to other pages become
 * plain text, and the comments that only our tests read are removed.
 */
function copyPages(readme, directory) {
  const text = withoutComments(fs.readFileSync(readme, 'utf8')).replaceAll('../../docs/', 'docs/')
  fs.writeFileSync(join(directory, 'README.md'), text)
  fs.mkdirSync(join(directory, 'docs'))
  const pages = new Set([...text.matchAll(/\]\(docs\/([^)#]+)/g)].map(([, page]) => page))
  for (const page of pages) {
    const whole = withoutComments(fs.readFileSync(join(ROOT, 'docs', page), 'utf8'))
    const own = whole.replace(CODE_OR_LINK, (text, label, target) =>
      target === undefined || pages.has(posix.join(posix.dirname(page), target)) ? text : label,
    )
    fs.mkdirSync(join(directory, 'docs', dirname(page)), { recursive: true })
    fs.writeFileSync(join(directory, 'docs', page), own)
  }
}

function withoutComments(page) {
  return page.replace(/^<!-- [\s\S]*? -->\n/gm, '')
}

/** The package's own manifest stays private, so that nobody publishes it as it is. */
function writeManifest(name, directory, fields) {
  const path = join(ROOT, 'packages', name, 'package.json')
  const own = JSON.parse(fs.readFileSync(path, 'utf8'))
  const kept = ['name', 'version', 'description', 'keywords', 'license', 'engines']
  const manifest = {
    ...Object.fromEntries(kept.map((key) => [key, own[key]])),
    ...fields,
    // Or npm would ask for a paid account.
    publishConfig: { access: 'public' },
  }
  fs.writeFileSync(join(directory, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
}

function pack(directories) {
  const npm = process.env.npm_execpath
  const [command, first] = npm === undefined ? ['npm', []] : [process.execPath, [npm]]
  const args = ['pack', '--json', '--ignore-scripts', '--pack-destination', OUT, ...directories]
  const output = execFileSync(command, [...first, ...args], {
    cwd: ROOT,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  for (const { filename, size } of Object.values(JSON.parse(output))) {
    process.stderr.write(
      `${join('dist', 'packages', basename(filename))}: ${Math.ceil(size / 1024)} KiB\n`,
    )
  }
}

async function main() {
  const types = rollUpTypes(Object.keys(LIBRARIES))
  const libraries = await Promise.all(
    Object.entries(LIBRARIES).map(([name, options]) => makeLibrary(name, options, types)),
  )
  if (!process.argv.includes('--folders')) pack([...libraries, makeCommand('cli')])
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
