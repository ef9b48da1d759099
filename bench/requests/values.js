/**
 * Large values: whole nodes beside Redis, etcd and Cassandra, and the store beside LevelDB. It runs
 * the groups `values`, `sdk-values`, `beside` and `sizes` of the benchmark `compare`, then `put`
 * and `scan` of `storage` with values of 16 KiB. It takes about an hour.
 *
 *   npm run bench -- values [--rounds 5] [--seconds 1.5] [--systems PEERS] [--directory DIR]
 *     [--out FILE] [--json] [--small]
 *
 * The flags mean the same as for `compare`.
 */
const { spawn } = require('node:child_process')
const { join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { writeResults } = require('../common/write-results')
const { render: renderNodes } = require('./compare/report')
const { render: renderStore } = require('../engine/storage/report')

const GROUPS = 'values,sdk-values,beside,sizes'
const STORE_VALUE_BYTES = '16384'

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string' },
    seconds: { type: 'string' },
    systems: { type: 'string' },
    directory: { type: 'string' },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
    small: { type: 'boolean', default: false },
  },
})
let child

async function main() {
  const { small, systems, seconds, directory, rounds = small ? '1' : '5' } = flags
  const both = { rounds, directory }
  const nodes = await resultsOf('compare/main.js', { ...both, only: GROUPS, systems, seconds })
  const store = await resultsOf('../engine/storage/main.js', {
    ...both,
    only: 'put,scan',
    values: STORE_VALUE_BYTES,
    stores: 'ours,classic-level',
  })
  const json = `${JSON.stringify({ nodes, store }, null, 2)}\n`
  const parts = ['# Large values', deeper(renderNodes(nodes)), deeper(renderStore(store))]
  const markdown = `${parts.join('\n\n')}\n`
  if (flags.out !== undefined) writeResults(resolve(flags.out), markdown, json)
  process.stdout.write(flags.json ? json : markdown)
  if (nodes.failures.length + store.failures.length > 0) process.exitCode = 1
}

/** Runs one of the other benchmarks. @returns its results; the exit code says only what `failures` do */
async function resultsOf(program, options) {
  const args = Object.entries(options).flatMap(([name, value]) =>
    value === undefined ? [] : [`--${name}`, value],
  )
  if (flags.small) args.push('--small')
  child = spawn(process.execPath, [join(__dirname, program), '--json', ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const chunks = []
  for await (const chunk of child.stdout) chunks.push(chunk)
  if (chunks.length === 0) throw new Error(`${program} has ended without results`)
  return JSON.parse(Buffer.concat(chunks).toString())
}

const deeper = (markdown) => markdown.replace(/^#/gm, '##').trimEnd()

// They remove their data before they end. A terminal sends SIGINT to them too.
process.on('SIGINT', () => {})
for (const signal of ['SIGTERM', 'SIGHUP']) process.on(signal, () => child?.kill(signal))

main().catch((error) => {
  console.error(error.message)
  process.exitCode = 1
})
