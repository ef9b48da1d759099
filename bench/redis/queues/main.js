/**
 * Jobs a second by BullMQ and tasks a second by Celery, beside Redis, and transactions a second on
 * one hot key. CASSIO_TEST_PYTHON names a Python that has Celery.
 *
 *   npm run bench -- queues [--small] [--only bullmq,celery,transactions] [--nodes 1,3]
 *     [--sync periodic,group] [--rounds 5] [--jobs 1000] [--backlog 0] [--checkout DIRECTORY]...
 *     [--out bench/results/queues] [--json]
 *
 * All servers run from the start and take turns in each round. `--checkout` adds the nodes and the
 * SDK of another version, built in that directory. With `--backlog`, that many jobs wait in
 * BullMQ's queue from the start: each round adds as many as its worker takes.
 */
const { tmpdir } = require('node:os')
const { basename, join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { describeMachine } = require('../../common/machine')
const { whole } = require('../../common/markdown')
const { writeResults } = require('../../common/write-results')
const { cpuMicros } = require('../../requests/compare/usage')
const cassio = require('../../peers/cassio')
const { withServers } = require('../../peers/launch')
const redis = require('../../peers/redis')
const { addBacklog, runJobs } = require('./bullmq')
const { Celery, celeryVersion } = require('./celery')
const { connectClients, runTransactions } = require('./hot-key')
const { markdownOf } = require('./report')

const ROOT = resolve(__dirname, '../../..')
const CLIENTS = [1, 3]

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    only: { type: 'string', default: 'bullmq,celery,transactions' },
    nodes: { type: 'string', default: '1,3' },
    sync: { type: 'string', default: 'periodic,group' },
    rounds: { type: 'string' },
    jobs: { type: 'string' },
    backlog: { type: 'string', default: '0' },
    checkout: { type: 'string', multiple: true, default: [] },
    out: { type: 'string' },
    json: { type: 'boolean', default: false },
  },
})
const rounds = Number(values.rounds ?? (values.small ? 1 : 5))
const jobs = Number(values.jobs ?? (values.small ? 20 : 1_000))
const backlog = Number(values.backlog)
const transactionsMs = values.small ? 100 : 3_000
const chosen = values.only.split(',')

async function main() {
  await withServers(await wantedServers(), async (servers) => {
    const parts = []
    for (const part of chosen) parts.push(...(await PARTS[part](servers)))
    const settings = servers.map(
      (server) => `${server.name}: ${server.version}, ${server.settings}`,
    )
    report({ machine: describeMachine(tmpdir()), rounds, jobs, backlog, settings, parts })
  })
}

async function wantedServers() {
  const wanted = []
  const missing = await redis.unavailable()
  if (missing === undefined) wanted.push({ name: 'redis', peer: redis, nodes: 1 })
  else console.error(`Redis is left out: ${missing}`)
  for (const nodes of values.nodes.split(',').map(Number)) {
    for (const sync of values.sync.split(',')) {
      for (const checkout of [ROOT, ...values.checkout.map((path) => resolve(path))]) {
        const version = checkout === ROOT ? '' : ` ${basename(checkout)}`
        const name = `cassio${version} x${nodes} ${sync}`
        wanted.push({ name, peer: cassio, nodes, sync, checkout })
      }
    }
  }
  return wanted
}

/** Each runs all rounds of one kind of work. @returns tables: title, unit, figures of each server */
const PARTS = {
  async bullmq(servers) {
    const { version } = require('bullmq/package.json')
    const queues = new Map()
    for (const server of backlog > 0 ? servers : []) {
      const onProgress = (added) => console.error(`${server.name}: ${whole(added)} jobs wait`)
      queues.set(server, await addBacklog(server.addresses[0], backlog, onProgress))
    }
    const run = (server, count) =>
      runJobs({ address: server.addresses[0], count, name: queues.get(server) })
    return [await inTurns({ title: `BullMQ ${version}`, unit: 'job', servers, run })]
  },

  async celery(servers) {
    const version = await celeryVersion()
    if (version === undefined) {
      console.error(
        'Celery is left out: CASSIO_TEST_PYTHON names no Python that has celery and redis',
      )
      return []
    }
    const programs = new Map(servers.map((server) => [server, new Celery(server.addresses[0])]))
    const run = (server, count) => programs.get(server).runTasks(count)
    try {
      return [await inTurns({ title: `Celery ${version}`, unit: 'task', servers, run })]
    } finally {
      await Promise.all([...programs.values()].map((program) => program.close()))
    }
  },

  async transactions(servers) {
    const ours = servers.filter(({ peer }) => peer === cassio)
    const parts = []
    for (const count of CLIENTS) {
      const clients = new Map()
      for (const server of ours) {
        const { CassioClient } = require(join(server.checkout, 'packages/client'))
        const contactPoints = server.addresses
        clients.set(server, await connectClients(CassioClient, { contactPoints, count }))
      }
      const title = `Transactions on one hot key, ${count === 1 ? 'one client' : `${count} clients`}`
      const run = (server) => runTransactions({ clients: clients.get(server), ms: transactionsMs })
      parts.push(await inTurns({ title, unit: 'transaction', servers: ours, run }))
      await Promise.all([...clients.values()].flat().map((client) => client.disconnect()))
    }
    return parts
  },
}

/** The first round warms clients and servers up and does not count. */
async function inTurns({ title, unit, servers, run }) {
  const figures = servers.map(({ name }) => ({ name, rates: [], cpuMs: [], failures: [] }))
  for (let round = -1; round < rounds; round += 1) {
    for (const [i, server] of servers.entries()) {
      const fromMicros = cpuMicros(server.pids)
      const { done, ms, failures } = await run(server, round < 0 ? Math.ceil(jobs / 3) : jobs)
      const micros = cpuMicros(server.pids) - fromMicros
      const which = round < 0 ? 'warm-up' : `round ${round + 1} of ${rounds}`
      const rate = (done / ms) * 1_000
      console.error(`${title}, ${which}: ${server.name} ${whole(rate)}/s`)
      if (round < 0) continue
      figures[i].rates.push(rate)
      figures[i].cpuMs.push(micros / 1_000 / Math.max(1, done))
      figures[i].failures.push(...failures)
    }
  }
  return { title, unit, figures }
}

function report(results) {
  const json = `${JSON.stringify(results, undefined, 2)}\n`
  const markdown = markdownOf(results)
  process.stdout.write(values.json ? json : markdown)
  if (values.out !== undefined) writeResults(resolve(values.out), markdown, json)
}

main().then(
  // Redis clients of BullMQ may still be about to connect again.
  () => process.exit(),
  (error) => {
    console.error(error)
    process.exit(1)
  },
)
