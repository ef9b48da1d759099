const { existsSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { GROUPS } = require('./groups')
const { PEERS } = require('./systems')

const GROUP_NAMES = GROUPS.map(({ name }) => name)
const PEER_NAMES = Object.keys(PEERS).filter((name) => name !== 'checkout')

const HELP = `Cassiopeia beside Redis, etcd, Apache Cassandra, and what Node can do in memory.

  npm run bench -- compare                   everything that is here; hours with Cassandra
  npm run bench -- compare --small           a minute or two: does it run? Its figures mean nothing
  npm run bench -- compare --only one-node --systems cassio,redis

  --only GROUPS            of: ${GROUP_NAMES.slice(0, 7).join(', ')},
                           ${GROUP_NAMES.slice(7).join(', ')}
  --systems PEERS          of: ${PEER_NAMES.join(', ')}; bench/peers/install.sh
                           installs them on Debian and Ubuntu; what is not here is left out
  --checkout DIR           adds the nodes and the SDK of another version that was built there
  --rounds 3               rounds; figures are their medians. Systems take turns in each round, so
                           that a noisy minute hits them all
  --seconds 1.5            how long each workload is measured; at least 15 beside Cassandra
  --soak-minutes 1         how long the soak lasts; less than 15 says little
  --keys 100000            keys that are set, got and set again
  --in-flight 256          calls under way, for the Node clients
  --server-cpus LIST       CPUs for the servers, as taskset has them, or 'all'
  --load-cpus LIST         the same for what loads them
  --directory DIR          where data lies meanwhile (${tmpdir()}); a real disk, or syncs mean nothing
  --json                   results as JSON on stdout
  --out FILE               also writes FILE.md and FILE.json, as in bench/results
  --help

Progress goes to stderr. Compare ratios within one run; absolute figures follow the machine and the
hour. bench/README.md says how each figure is taken and where the systems differ.
`

const OPTIONS = {
  only: { type: 'string' },
  systems: { type: 'string' },
  checkout: { type: 'string' },
  rounds: { type: 'string' },
  seconds: { type: 'string' },
  'soak-minutes': { type: 'string' },
  keys: { type: 'string' },
  'in-flight': { type: 'string' },
  'server-cpus': { type: 'string' },
  'load-cpus': { type: 'string' },
  directory: { type: 'string' },
  out: { type: 'string' },
  json: { type: 'boolean', default: false },
  small: { type: 'boolean', default: false },
  help: { type: 'boolean', default: false },
}

const FULL = {
  rounds: 3,
  seconds: 1.5,
  soakMinutes: 1,
  keys: 100_000,
  inFlight: 256,
  idleMs: 2_000,
  compactionMs: 10_000,
  /** Stored of each size of value that is compared. */
  sizeBytes: 64 * 2 ** 20,
}

const SMALL = {
  rounds: 1,
  seconds: 0.05,
  soakMinutes: 0.01,
  keys: 200,
  inFlight: 8,
  idleMs: 50,
  compactionMs: 200,
  sizeBytes: 8 * 2 ** 20,
}

/** @throws Error that says what is wrong with the command line. */
function parseSettings(args) {
  const { values: flags } = parseArgs({ args, options: OPTIONS })
  if (flags.help) return { help: HELP }
  const sizes = flags.small ? SMALL : FULL
  const number = (flag, usual, min) => {
    if (flags[flag] === undefined) return usual
    const value = Number(flags[flag])
    if (value >= min && value < Number.POSITIVE_INFINITY) return value
    throw new Error(`--${flag} takes numbers from ${min} on, not '${flags[flag]}'`)
  }
  const checkout = builtCheckout(flags.checkout)
  const peers = choices('--systems', flags.systems, PEER_NAMES)
  return {
    ...sizes,
    groups: choices('--only', flags.only, GROUP_NAMES),
    peers: checkout === undefined ? peers : [...peers, 'checkout'],
    checkout,
    rounds: Math.round(number('rounds', sizes.rounds, 1)),
    measureMs: number('seconds', sizes.seconds, 0.01) * 1_000,
    soakMinutes: number('soak-minutes', sizes.soakMinutes, 0.01),
    keys: Math.round(number('keys', sizes.keys, 100)),
    inFlight: Math.round(number('in-flight', sizes.inFlight, 1)),
    serverCpus: cpus(flags['server-cpus']),
    loadCpus: cpus(flags['load-cpus']),
    directory: resolve(flags.directory ?? tmpdir()),
    out: flags.out === undefined ? undefined : resolve(flags.out),
    json: flags.json,
    small: flags.small,
  }
}

function builtCheckout(flag) {
  if (flag === undefined) return undefined
  if (existsSync(join(flag, 'packages/cli/dist'))) return resolve(flag)
  throw new Error(`--checkout: '${flag}' has no build; run npm ci && npm run build there`)
}

function cpus(flag) {
  return flag === undefined || flag === 'all' ? undefined : flag
}

function choices(name, text, all) {
  if (text === undefined) return all
  const chosen = text.split(',')
  const unknown = chosen.filter((each) => !all.includes(each))
  if (unknown.length > 0) {
    throw new Error(`${name} knows ${all.join(', ')}, not '${unknown.join(', ')}'`)
  }
  return all.filter((each) => chosen.includes(each))
}

module.exports = { parseSettings }
