/**
 * Our storage engine beside LevelDB and LMDB. `npm run bench -- storage --help` tells how to run
 * it, bench/README.md what is measured.
 *
 * `storage/settings` reads the command line, `runner` forks a `driver` for each of the `scenarios`
 * and `stores`, `summary` makes medians and ratios of `figures`, and `report` renders them.
 */
const { describeMachine } = require('../../common/machine')
const { writeResults } = require('../../common/write-results')
const { render } = require('./report')
const { Runner } = require('./runner')
const { parseSettings } = require('./settings')
const { ratiosOf, summarize } = require('./summary')

async function main() {
  const settings = parseSettings(process.argv.slice(2))
  if (settings.help !== undefined) {
    process.stdout.write(settings.help)
    return
  }
  const machine = describeMachine(settings.directory)
  const runner = new Runner(settings, (line) => process.stderr.write(`${line}\n`))
  for (const [signal, code] of Object.entries({ SIGINT: 130, SIGTERM: 143, SIGHUP: 129 })) {
    process.once(signal, () => {
      runner.clean()
      process.exit(code)
    })
  }
  const { stores, series, failures } = await runner.run()
  const figures = summarize(series)
  const ratios = ratiosOf(figures)
  const results = { machine, settings, stores, figures, ratios, failures }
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
