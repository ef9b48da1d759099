/**
 * Makes the console of `packages/console`, as one document of HTML: `packages/console/dist/console.html`. Nodes
 * serve it as it is (`packages/server/src/protocols/http/routes/console-routes.ts`), so it needs nothing from elsewhere.
 */
const { createHash } = require('node:crypto')
const { mkdirSync, readFileSync, renameSync, writeFileSync } = require('node:fs')
const { join } = require('node:path')
const { buildSync } = require('esbuild')

const PACKAGE = join(__dirname, '..', 'packages', 'console')
const CONSOLE = join(PACKAGE, 'dist', 'console.html')

/** @returns the paths of the modules inside, from the root of the repository. */
function buildConsole() {
  const source = (name) => join(PACKAGE, 'src', name)
  const result = buildSync({
    entryPoints: [source('index.tsx'), source('styles.css')],
    outdir: PACKAGE,
    write: false,
    bundle: true,
    minify: true,
    platform: 'browser',
    // The page takes only types and this table from the package, whose other files need Node.
    alias: { '@cassiopeia/protocol': join(PACKAGE, '../protocol/src/cells/key-kinds.ts') },
    // Light and dark colours in one rule are as old as these.
    target: ['chrome123', 'firefox120', 'safari17.5'],
    jsx: 'automatic',
    jsxImportSource: 'preact',
    charset: 'ascii',
    metafile: true,
    logLevel: 'warning',
  })
  const made = (ending) => result.outputFiles.find(({ path }) => path.endsWith(ending)).text
  const [script, styles] = [made('index.js'), made('styles.css')]
  const icon = readFileSync(source('icon.svg')).toString('base64')
  const parts = {
    policy: policyFor(script, styles),
    icon: `data:image/svg+xml;base64,${icon}`,
    script,
    styles,
  }
  const template = readFileSync(source('page.html'), 'utf8')
  const page = template.replaceAll(/(?:\/\*)?\[([a-z]+)\](?:\*\/)?/g, (_, name) => parts[name])
  mkdirSync(join(PACKAGE, 'dist'), { recursive: true })
  // Whoever reads it meanwhile gets a whole one.
  const whole = `${CONSOLE}.${process.pid}`
  writeFileSync(whole, page)
  renameSync(whole, CONSOLE)
  return Object.keys(result.metafile.inputs)
}

/** Only this script and these styles, no requests but to the node, and nothing but text where markup could get in. */
function policyFor(script, styles) {
  const hashOf = (text) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`
  return [
    "default-src 'none'",
    `script-src ${hashOf(script)}`,
    `style-src ${hashOf(styles)}`,
    "connect-src 'self'",
    'img-src data:',
    "base-uri 'none'",
    "form-action 'none'",
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ].join('; ')
}

module.exports = { CONSOLE, buildConsole }
