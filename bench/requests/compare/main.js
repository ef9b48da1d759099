/**
 * Cassiopeia beside Redis, etcd, Apache Cassandra and a ceiling. `npm run bench -- compare --help`
 * tells how to run it, bench/README.md what is measured.
 *
 * `compare/settings` reads the command line. `runner` starts the `systems`, which `peers/` know how
 * to run, and gives each `session` the workloads of the `groups`: by `redis-benchmark`, or by
 * `loops` over one of the `clients` in a `driver` process. `summary` makes medians and ratios, and
 * `report` renders them.
 */
const { describeMachine } = require('../../common/machine')
const { pausesWhileSyncing } = require('../../common/pauses')
const { writeResults } = require('../../common/write-results')
const { render } = require('./report')
const { Runner } = require('./runner')
const { parseSettings } = require('./settings')
const { summarize } = require('./summary')

async function main() {
  const settings = parseSettings(process.argv.slice(2))
  if (settings.help !== undefined) {
    process.stdout.write(settings.help)
    return
  }
  const pauses = settings.small ? undefined : await pausesWhileSyncing(settings.directory)
  const machine = { ...describeMachine(settings.directory), pauses }
  const runner = new Runner(settings, (line) => process.stderr.write(`${line}\n`))
  for (const [signal, code] of Object.entries({ SIGINT: 130, SIGTERM: 143, SIGHUP: 129 })) {
    process.once(signal, () => {
      runner.clean()
      process.exit(code)
    })
  }
  const { samples, systems, missing, failures } = await runner.run()
  const groups = summarize(samples)
  // Paths say nothing of the results, and are the machine's own.
  const { out: _out, checkout: _checkout, ...told } = settings
  const results = { machine, settings: told, systems, missing, groups, failures }
  const json = `${JSON.stringify(results, null, 2)}\n`
  const markdown = render(results)
  if (settings.out !== undefined) writeResults(settings.out, markdown, json)
  process.stdout.write(settings.json ? json : markdown)
  if (failures.length > 0) process.exitCode = 1
}

main().catch((error) => {
  console.error(error)
  process.exitCode = 1
})
