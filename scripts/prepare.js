/**
 * Makes what the package of this repository holds. npm runs it when it has installed here, when it
 * installs this repository from its URL or folder, and before the first `npx cassio` in a clone.
 */
const { spawnSync } = require('node:child_process')
const { existsSync, mkdirSync, realpathSync, unlinkSync } = require('node:fs')
const { join, sep } = require('node:path')
const { SOURCES, Stamp } = require('./stamp')

const ROOT = realpathSync(join(__dirname, '..'))
const { env } = process

/** @throws Error when it fails; it has said why. */
function run(command, environment = env) {
  const options = { cwd: ROOT, env: environment, shell: true, stdio: 'inherit' }
  if (spawnSync(command, options).status !== 0) throw new Error(`${command} failed`)
}

/** The folders that `package.json` exports or runs. */
const OUTPUTS = [
  'packages/cli/bundle',
  ...['client', 'server', 'sql', 'storage'].map((name) => `dist/packages/${name}`),
]

/** Whether npm has cloned this repository to install it from its URL. */
function isCloneOfNpm() {
  const { npm_config_cache: cache } = env
  if (cache === undefined || !existsSync(cache)) return false
  return ROOT.startsWith(join(realpathSync(cache), '_cacache') + sep)
}

/** Whether this is `npm ci` in a clone, and not in a project that depends on this repository. */
function isOwnInstallation() {
  const { npm_command: command, npm_config_local_prefix: project } = env
  return (
    command === 'ci' && project !== undefined && realpathSync(project) === ROOT && !isCloneOfNpm()
  )
}

/**
 * `npm install --global URL` makes a clone, installs the clone, and then installs what it packs
 * there. The former leaves a link in the place of the latter, which would be unpacked into the
 * clone, and removed with it.
 *
 * @see https://github.com/npm/cli/issues/3692
 */
function removeLinkToClone() {
  const { npm_config_global_prefix: prefix } = env
  // Set while the clone itself is being installed.
  const isEarly = env._PACOTE_NO_PREPARE_ !== undefined
  if (isEarly || prefix === undefined) return
  const place = process.platform === 'win32' ? prefix : join(prefix, 'lib')
  const link = join(place, 'node_modules', 'cassiopeia')
  if (!isCloneOfNpm() || !existsSync(link) || realpathSync(link) !== ROOT) return
  unlinkSync(link)
  mkdirSync(link)
}

/**
 * npm shows nothing of a build that it starts for another folder, so none begins there without
 * need.
 */
function build() {
  // `npx cassio` runs what is there, or is told by the command to build it.
  if (env.npm_command === 'exec') return
  // Only other projects use the folders of `pack.js`, and npm runs this script again for them.
  if (isOwnInstallation()) return run('npm run build -- --no-check')
  const sources = [...SOURCES, 'docs']
  const stamp = new Stamp({ root: ROOT, name: 'prepare', sources, settings: [], outputs: OUTPUTS })
  if (stamp.isCurrent()) return
  stamp.renew(() => {
    // With --global npm installs no dependencies, and `npm start` none of those that pack.
    run('node scripts/install.js')
    const environment = isCloneOfNpm() ? { ...env, CASSIO_BUILD_TO_INSTALL: '1' } : env
    run('npm run build -- --no-check', environment)
    run('node scripts/pack.js --folders')
  })
}

try {
  build()
  removeLinkToClone()
} catch (error) {
  console.error(error.message)
  process.exitCode = 1
}
