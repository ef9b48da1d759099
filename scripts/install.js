// @ts-check
/**
 * Runs `npm ci` if `node_modules` lacks a package of the lock file, or has another version of it.
 *
 * The build's tools are dependencies of the workspace `scripts`. So `--omit=dev` leaves out only
 * what tests, benchmarks and packing need, and users of the root package get no tools.
 */
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { existsSync, readFileSync } = require('node:fs')
const { join } = require('node:path')
const { createInterface } = require('node:readline')

/**
 * @typedef {Partial<Record<'dev' | 'optional' | 'devOptional', boolean>>} Flags
 * @typedef {Flags & { version?: string, resolved?: string }} LockedPackage
 */

const ROOT = join(__dirname, '..')
const PACKAGES_PER_DOT = 10
const NETWORK_ERROR =
  /\bE(CONN(REFUSED|RESET)|NOTFOUND|AI_AGAIN|(NET|HOST)UNREACH|\w*TIMED?OUT|NOTCACHED|50[234])\b/
/** An outer npm passes on where it installs, which is not this folder with `--global`. */
const INSTALL_LOCATION = /^npm_config_(global|location|(local_|global_)?prefix)$/i
const NPM_CI = [
  // `prepare` would start a second build, and the dependencies come with their binaries.
  'npm ci --ignore-scripts --include=optional --no-audit --no-fund --loglevel=http --no-color',
  // By default npm waits 70 s between its attempts to reach the registry.
  '--fetch-retry-mintimeout=1000 --fetch-retry-maxtimeout=4000',
].join(' ')

/** @param {string} lockFile @returns {Record<string, LockedPackage>} */
function packagesIn(lockFile) {
  return JSON.parse(readFileSync(join(ROOT, lockFile), 'utf8')).packages
}

/**
 * npm writes this record last, so an interrupted install leaves none, or a torn one.
 * @returns {Record<string, LockedPackage>}
 */
function installedPackages() {
  try {
    return packagesIn('node_modules/.package-lock.json')
  } catch {
    return {}
  }
}

/** @returns {boolean} */
const hasDevDependencies = () => Object.values(installedPackages()).some(({ dev }) => dev)

/** @param {string} path @param {LockedPackage} locked @param {boolean} withDev */
function isRequired(path, { dev, optional, devOptional, resolved }, withDev) {
  // Nothing imports the link to this folder.
  if (!path.includes('node_modules/') || resolved === 'scripts') return false
  // The binaries of esbuild and the compiler are optional, so npm ignores a failed download.
  if (optional) return !dev && path.endsWith(`${process.platform}-${process.arch}`)
  return withDev || !(dev || devOptional)
}

/** @param {boolean} withDev @returns {string | undefined} a missing or outdated package's path. */
function findMissing(withDev) {
  const installed = installedPackages()
  for (const [path, locked] of Object.entries(packagesIn('package-lock.json'))) {
    if (!isRequired(path, locked, withDev)) continue
    if (installed[path]?.version !== locked.version || !existsSync(join(ROOT, path))) return path
  }
  return undefined
}

/** @param {boolean} withDev @returns {Promise<{ code: number | null, log: string[] }>} */
async function runNpmCi(withDev) {
  const variables = Object.entries(process.env).filter(([name]) => !INSTALL_LOCATION.test(name))
  const npm = spawn(`${NPM_CI} ${withDev ? '--include=dev' : '--omit=dev'}`, {
    cwd: ROOT,
    env: Object.fromEntries(variables),
    shell: true,
    // Standard input and output belong to the shell of `npm start`.
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  process.stderr.write(`Installing ${withDev ? 'all' : "the build's"} dependencies...`)
  /** @type {string[]} */
  const log = []
  let fetched = 0
  createInterface(npm.stderr).on('line', (line) => {
    log.push(line)
    if (!line.includes('.tgz')) return
    fetched += 1
    if (fetched % PACKAGES_PER_DOT === 0) process.stderr.write('.')
  })
  const [code] = await once(npm, 'close')
  process.stderr.write('\n')
  return { code, log }
}

/** @param {string[]} log @param {string} missing @returns {string} */
function explainFailure(log, missing) {
  const errors = log.filter((line) => !/^npm (http|warn|notice)/i.test(line))
  // Some versions of npm give no code, and name the cause only in their log of requests.
  const cause = errors.find((line) => /^npm \S+ code /.test(line)) ?? log.join('\n')
  const code = NETWORK_ERROR.exec(cause)?.[0]
  if (code === undefined) return [...errors, `npm ci could not install ${missing}.`].join('\n')
  return `The npm registry is unreachable (${code}): check your network and "npm config get registry".`
}

/**
 * Installs if necessary, and ends the process if that fails.
 * @param {{ withDev: boolean }} options
 * @returns {Promise<boolean>} whether anything was installed.
 */
async function install({ withDev }) {
  if (findMissing(withDev) === undefined) return false
  // `npm ci` empties `node_modules` first, and a developer should not lose the test libraries.
  const { code, log } = await runNpmCi(withDev || hasDevDependencies())
  const missing = code === 0 ? findMissing(withDev) : 'the dependencies'
  if (missing === undefined) return true
  console.error(explainFailure(log, missing))
  process.exit(1)
}

if (require.main === module) void install({ withDev: true })

module.exports = { hasDevDependencies, install }
