/**
 * Redis' common commands beside Redis, sent by redis-benchmark with 50 connections, without a
 * pipeline and with one of 16. Then 300 pushes to one list in one pipeline, beside 300 SETs.
 *
 *   npm run bench -- redis-commands [--small] [--only set,incr,one-key] [--depths 1,16] [--nodes 1]
 *     [--rounds 3] [--times 10] [--repository DIRECTORY] [--out bench/results/redis-commands]
 *     [--json]
 *
 * Rows: set, get, set-ex, mset, incr, lpush, lpop, lrange, sadd, hset, zadd, xadd, one-key.
 * `--times` multiplies the requests of a run. With 1, a collection stays within the 4 MiB of
 * earlier versions, and V8 is still compiling when the last round ends. `--repository` measures
 * another version, built in that directory. It needs Linux.
 */
const { resolve } = require('node:path')
const { tmpdir } = require('node:os')
const { describeMachine } = require('../../common/machine')
const { number, spreadText, table, whole } = require('../../common/markdown')
const { fail, machineLine, printReport, readFlags } = require('../../common/report')
const { spreadOf } = require('../../common/spread')
const redisBenchmark = require('../../requests/compare/redis-benchmark')
const cassio = require('../../peers/cassio')
const { withServers } = require('../../peers/launch')
const redis = require('../../peers/redis')
const { COMMANDS, timeOneKey } = require('./one-key')
const { measure, ROWS } = require('./rows')

const flags = readFlags({
  small: { type: 'boolean', default: false },
  only: { type: 'string', default: [...Object.keys(ROWS), 'one-key'].join() },
  depths: { type: 'string', default: '1,16' },
  nodes: { type: 'string', default: '1' },
  rounds: { type: 'string' },
  times: { type: 'string', default: '10' },
})
const rounds = Number(flags.rounds ?? (flags.small ? 1 : 3))
const times = flags.small ? 0 : Number(flags.times)
const chosen = flags.only.split(',')
const ours = { peer: cassio, nodes: Number(flags.nodes), checkout: resolve(flags.repository) }

async function main() {
  const unknown = chosen.find((name) => !Object.hasOwn(ROWS, name) && name !== 'one-key')
  if (unknown !== undefined) throw new Error(`There is no row '${unknown}': see --help`)
  const results = { machine: describeMachine(tmpdir()), rounds, times, settings: [], commands: [] }
  const names = chosen.filter((name) => name !== 'one-key')
  const missing = (await redis.unavailable()) ?? (await redisBenchmark.unavailable())
  if (names.length > 0 && missing !== undefined) console.error(`Redis is left out: ${missing}`)
  else if (names.length > 0) {
    const wanted = [
      { ...ours, sync: 'periodic' },
      { peer: redis, nodes: 1 },
    ]
    await withServers(wanted, async (servers) => {
      results.settings = servers.map(
        (each) => `${each.peer.name} ${each.version}: ${each.settings}`,
      )
      results.commands = await compare(servers, names)
    })
  }
  if (chosen.includes('one-key')) {
    results.oneKey = await withServers([ours], ([{ addresses }]) =>
      timeOneKey(addresses[0], flags.small ? 1 : 9),
    )
  }
  printReport(flags, markdownOf(results), results)
}

/** The servers take turns. The first round warms them up, and does not count. */
async function compare(servers, names) {
  const depths = flags.depths.split(',').map(Number)
  const rows = names.flatMap((name) => depths.map((depth) => ({ name, depth, pairs: [] })))
  for (let round = flags.small ? 1 : 0; round <= rounds; round += 1) {
    console.error(round === 0 ? 'warm-up' : `round ${round} of ${rounds}`)
    for (const { name, depth, pairs } of rows) {
      const pair = []
      for (const server of servers) pair.push(await measure(server, ROWS[name], depth, times))
      if (round > 0) pairs.push(pair)
    }
  }
  return rows.map(({ name, depth, pairs }) => ({
    name,
    depth,
    rate: spreadOf(pairs.map(([own]) => own.rate)),
    rateOverRedis: spreadOf(pairs.map(([own, peer]) => own.rate / peer.rate)),
    micros: spreadOf(pairs.map(([own]) => own.micros)),
    redisMicros: spreadOf(pairs.map(([, peer]) => peer.micros)),
    redisMicrosOverOurs: spreadOf(pairs.map(([own, peer]) => peer.micros / own.micros)),
  }))
}

function markdownOf({ machine, settings, commands, oneKey }) {
  const parts = ['# Redis commands', machineLine(machine)]
  if (commands.length > 0) {
    const head = ['', 'pipeline', 'a second', 'over Redis', 'µs', "Redis' µs", "Redis' over ours"]
    const rows = commands.map((row) => [
      ROWS[row.name].title,
      String(row.depth),
      whole(row.rate.median),
      ...[row.rateOverRedis, row.micros, row.redisMicros].map(({ median }) => number(median)),
      spreadText(row.redisMicrosOverOurs),
    ])
    parts.push(
      settings.map((line) => `- ${line}`).join('\n'),
      `Medians of ${rounds} rounds, with --times ${times}. µs are the processor time of all threads for one request.`,
      table(head, rows),
    )
  }
  if (oneKey !== undefined) {
    const row = (title, { ms, overSets }) => [title, spreadText(ms, 'ms'), spreadText(overSets)]
    const rows = Object.entries(oneKey).map(([title, figures]) => row(title, figures))
    parts.push(
      `## ${COMMANDS} commands in one pipeline, with the default sync`,
      table(['', 'time', 'over the SETs'], rows),
    )
  }
  return `${parts.join('\n\n')}\n`
}

main().catch(fail)
