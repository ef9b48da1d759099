/**
 * Upgrades three real nodes from the last release to this build, under load, by the steps of
 * docs/operating/upgrades.md. It needs `npm run build`, and takes some minutes.
 *
 *   node test/deep/upgrade/run.js [--trial] [--datacenters] [--lanes] [--release DIRECTORY]
 *
 *   --trial        holds the feature level first, goes back to the release, and upgrades again
 *   --datacenters  puts one of the nodes into a second datacenter
 *   --lanes        gives each machine two lanes
 *   --release      a built checkout of the release; also CASSIO_TEST_RELEASE. Without it, the
 *                  release is built from git once, and kept in the cache directory
 */
const { execFileSync, spawnSync } = require('node:child_process')
const fs = require('node:fs')
const Module = require('node:module')
const { homedir } = require('node:os')
const { join, sep } = require('node:path')
const { parseArgs } = require('node:util')

const ROOT = join(__dirname, '../../..')
const CACHE = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'cassiopeia')

/** Returns a built checkout of a commit, or undefined if this clone lacks the commit. */
function build(commit) {
  const checkout = join(CACHE, `release-${commit}`)
  if (fs.existsSync(checkout)) return checkout
  if (spawnSync('git', ['cat-file', '-e', commit], { cwd: ROOT }).status !== 0) return undefined
  fs.mkdirSync(CACHE, { recursive: true })
  // The checkout gets its name last, so a build that was stopped is never used.
  const draft = fs.mkdtempSync(`${checkout}-`)
  const run = (program, ...args) => execFileSync(program, args, { cwd: draft, stdio: 'inherit' })
  try {
    run('git', 'clone', '--quiet', '--no-checkout', ROOT, '.')
    run('git', 'checkout', '--quiet', commit)
    run('npm', 'ci', '--ignore-scripts', '--no-audit', '--no-fund')
    run('npm', 'run', 'build')
    // Another job may have built it meanwhile.
    if (!fs.existsSync(checkout)) fs.renameSync(draft, checkout)
  } finally {
    fs.rmSync(draft, { recursive: true, force: true })
  }
  return checkout
}

async function main() {
  const flag = { type: 'boolean', default: false }
  const { values } = parseArgs({
    options: { trial: flag, datacenters: flag, lanes: flag, release: { type: 'string' } },
  })
  const resolveAsNode = Module._resolveFilename
  require('../../sim/load-typescript')
  const { RELEASE: commit } = require('../../formats/released.ts')
  const found = values.release ?? process.env.CASSIO_TEST_RELEASE ?? build(commit)
  if (found === undefined) {
    console.log(`left out, since this clone lacks the commit ${commit}`)
    return
  }
  const checkout = fs.realpathSync(found)

  // The loader would give the release's SDK the present sources of the packages that it imports.
  const resolveToSources = Module._resolveFilename
  Module._resolveFilename = (request, parent, ...rest) => {
    const resolve = parent?.filename?.startsWith(checkout + sep) ? resolveAsNode : resolveToSources
    return resolve.call(Module, request, parent, ...rest)
  }
  // The programs get no proxy or cloud credentials of the caller.
  for (const name of Object.keys(process.env)) {
    if (/^AWS_|_PROXY$/i.test(name)) delete process.env[name]
  }
  // Some helpers of the tests read Jest's `test` when they are loaded. Nothing calls it here.
  globalThis.test = {}
  await require('./scenario.ts').main({
    release: { checkout, commit },
    isTrial: values.trial,
    hasDatacenters: values.datacenters,
    cores: values.lanes ? 2 : 1,
  })
}

main().then(
  () => process.exit(0),
  (error) => {
    console.log('FAILED: upgrade:', error)
    process.exit(1)
  },
)
