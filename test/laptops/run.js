/**
 * Runs the tour on an imitation of another system, or with another runtime. It needs
 * `npm run build`.
 *
 *   node test/laptops/run.js macos|wine|bun|deno
 *   node test/laptops/run.js bun|deno --smoke
 *
 * --smoke: runs the smoke tests instead. Jest stays with Node, and the runtime runs all nodes,
 * agents and commands.
 */
const { spawnSync } = require('node:child_process')
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { NO_REPORTS, SYSTEMS } = require('./systems')

/** Deno cannot use TLS. The tour checks that it says so. */
const smokeTestsOf = (system) =>
  ['cluster', ...(system === SYSTEMS.deno ? [] : ['users-and-tls'])].map(
    (name) => `test/smoke/${name}.test.ts`,
  )

function runSmokeTests(system, folder) {
  const reporter = `--reporters=${join(__dirname, '../deep/reporter.js')}`
  const args = [
    require.resolve('jest/bin/jest'),
    reporter,
    '-i',
    '--runTestsByPath',
    ...smokeTestsOf(system),
  ]
  const runtime = { CASSIO_TEST_RUNTIME: JSON.stringify(system.command()), DENO_DIR: folder }
  const env = { ...process.env, ...NO_REPORTS, ...runtime }
  const options = { cwd: join(__dirname, '../..'), env, stdio: 'inherit' }
  return spawnSync(process.execPath, args, options).status ?? 1
}

function main(name, ...flags) {
  const system = Object.hasOwn(SYSTEMS, name) ? SYSTEMS[name] : undefined
  const isSmoke = flags.join() === '--smoke' && system?.command !== undefined
  if (system === undefined || (flags.length > 0 && !isSmoke)) {
    console.error('usage: run.js macos|wine|bun|deno, or run.js bun|deno --smoke')
    return 2
  }
  const missing = system.missing()
  if (missing.length > 0) {
    console.log(`left out, since this machine lacks ${missing.join(', ')}`)
    return 0
  }
  const folder = mkdtempSync(join(tmpdir(), `cassio-${name}-`))
  try {
    return isSmoke
      ? runSmokeTests(system, folder)
      : system.run([join(__dirname, 'tour.cjs')], folder)
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

process.exitCode = main(...process.argv.slice(2))
