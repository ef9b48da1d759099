/**
 * What a developer does on a first day, step by step, with the build of this clone: clusters in a
 * test, the store, and a local cluster of the command. It needs nothing but Node, Bun or Deno.
 *
 *   node test/laptops/tour.cjs
 *
 * It prints a line for each step, and exits with 1 if one has failed.
 */
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { commandSteps } = require('./command-steps')
const { storeSteps, testClusterSteps } = require('./library-steps')

async function main() {
  const runtime = ['bun', 'deno', 'node'].find((name) => process.versions[name] !== undefined)
  console.log(`${runtime} ${process.versions[runtime]} on ${process.platform}-${process.arch}`)
  const counts = { passed: 0, failed: 0 }
  const step = async (name, work) => {
    try {
      await work()
      counts.passed += 1
      console.log(`passed: ${name}`)
    } catch (error) {
      counts.failed += 1
      console.log(`FAILED: ${name}\n${error.stack}`)
    }
  }
  // Home folders often have spaces and letters outside ASCII.
  const folder = mkdtempSync(join(tmpdir(), 'cassio töur '))
  for (const steps of [testClusterSteps, storeSteps, commandSteps]) await steps(step, folder)
  await step('all files can be deleted', () => rmSync(folder, { recursive: true, maxRetries: 5 }))
  console.log(`${counts.passed} steps passed, ${counts.failed} failed`)
  return counts.failed === 0 ? 0 : 1
}

// A step that has failed may leave a node running.
void main().then((code) => process.stdout.write('', () => process.exit(code)))
