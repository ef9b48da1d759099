/** `redis-benchmark`, Redis' own load generator: one run of one command. */
const { execFile } = require('node:child_process')
const { promisify } = require('node:util')
const { outputOf, pinned } = require('../../peers/launch')

const CONNECTIONS = 50

/**
 * @param command 'set' or 'get'
 * @param depth requests that each connection sends at once; with more than one, latency is that of
 *   the whole pipeline
 * @returns what the loops of ours return; percentiles in milliseconds
 */
function redisBenchmark({ command, valueBytes, ...options }) {
  return repeatCommand({ ...options, words: ['-t', command, '-d', String(valueBytes)] })
}

/** Like `redisBenchmark`, for the `words` of any command. */
async function repeatCommand({ address, words, depth, keys, operations, cpus }) {
  const [host, port] = address.split(':')
  const flags = {
    ...{ '-h': host, '-p': port, '-c': CONNECTIONS, '-P': depth },
    ...{ '-r': keys, '-n': operations },
  }
  const args = Object.entries(flags).flatMap(([name, value]) => [name, String(value)])
  const { stdout } = await promisify(execFile)(
    ...pinned(cpus, 'redis-benchmark', [...args, '--precision', '3', ...words]),
    { maxBuffer: 64 * 2 ** 20 },
  )
  return { operations, ...figuresOf(stdout, operations) }
}

/** From its long form: the short one, --csv, lacks p99.9. */
function figuresOf(output, operations) {
  const rate = /throughput summary: ([\d.]+|inf) requests per second/.exec(output)?.[1]
  const summary = /avg +min +p50 +p95 +p99 +max\n +(.+)/.exec(output)?.[1]
  if (rate === undefined || summary === undefined) {
    throw new Error(`redis-benchmark says: ${output.slice(-500)}`)
  }
  const [, , p50, , p99] = summary.split(/ +/).map(Number)
  // The steps of its distribution are finer towards the end: here 99.902 %.
  const steps = output.matchAll(/^([\d.]+)% <= ([\d.]+) milliseconds/gm)
  const [, , p999] = [...steps].find(([, percentile]) => Number(percentile) >= 99.9)
  // It counts whole milliseconds, so a run of less than one has an infinite rate.
  return { rate: rate === 'inf' ? operations * 1_000 : Number(rate), p50, p99, p999: Number(p999) }
}

async function unavailable() {
  const version = await outputOf('redis-benchmark', ['--version'])
  return version === undefined ? 'apt-get install redis-tools' : undefined
}

module.exports = { CONNECTIONS, redisBenchmark, repeatCommand, unavailable }
