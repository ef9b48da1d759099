/**
 * The processor time that a program needs for a call of the SDK, beside another version's SDK. Both
 * programs share the second core and call at the same time, so a change of the machine's speed
 * affects both alike. One node of this version serves them from the first core. It needs `taskset`.
 *
 *   npm run bench -- sdk-cost --repository DIRECTORY [--small] [--starts 8] [--turns 4]
 *     [--only get,set] [--out FILE] [--json]
 *
 * It measures the packages that users install, so run `npm run pack` in the other directory first.
 * Without a directory, this version meets itself, which shows the noise.
 */
const { fork } = require('node:child_process')
const { once } = require('node:events')
const { resolve } = require('node:path')
const { describeMachine } = require('../common/machine')
const { table } = require('../common/markdown')
const { NodeProcess } = require('../common/node-process')
const { fail, machineLine, printReport, quartiles, readFlags } = require('../common/report')

const ROOT = resolve(__dirname, '../..')

/** The bytes of a key, and the kind of its value. Each value has about 100 bytes. */
const DATA = [
  [16, 'bytes'],
  [64, 'object'],
  [256, 'bytes'],
]

const values = readFlags({
  small: { type: 'boolean', default: false },
  starts: { type: 'string', default: '8' },
  turns: { type: 'string', default: '4' },
  only: { type: 'string', default: 'get,set' },
})
const size = values.small ? { warmMs: 20, turnMs: 20 } : { warmMs: 2_500, turnMs: 700 }
const repositories = [ROOT, resolve(values.repository)]

/** Starts a program for each version. @returns pairs of microseconds for a call, one per turn. */
async function takeTurns(address, { command, keyBytes, value }) {
  const execArgv = ['-c', '1', process.execPath]
  const programs = repositories.map((repository) => {
    const words = [repository, address, command, keyBytes, value]
    return fork(resolve(__dirname, 'versions/caller.js'), words, { execPath: 'taskset', execArgv })
  })
  for (const each of programs) each.on('exit', (code) => code && fail('a program has failed'))
  const answers = () => Promise.all(programs.map(async (each) => (await once(each, 'message'))[0]))
  const turn = (ms) => {
    for (const each of programs) each.send(ms)
    return answers()
  }
  await answers()
  await turn(size.warmMs)
  const pairs = []
  while (pairs.length < Number(values.turns)) pairs.push(await turn(size.turnMs))
  for (const each of programs) each.disconnect()
  return pairs
}

async function measure([node]) {
  await node.start({ through: ['taskset', '-c', '0'] })
  const rows = []
  for (const command of values.only.split(',')) {
    for (const [keyBytes, value] of DATA) {
      console.error(`${command}, keys of ${keyBytes} bytes`)
      const work = { command, keyBytes, value }
      const turns = []
      // Two processes of one version can differ by a few percent in all their turns.
      for (let start = 0; start < Number(values.starts); start += 1) {
        turns.push(...(await takeTurns(node.address, work)))
      }
      rows.push({ ...work, turns })
    }
  }
  return rows
}

async function main() {
  const machine = describeMachine(ROOT)
  const versions = repositories.map((each) => require(resolve(each, 'package.json')).version)
  const rows = await NodeProcess.use(1, { flags: ['--sync', 'periodic'] }, measure)
  const figures = [([ours]) => ours, ([, other]) => other, ([ours, other]) => ours / other]
  const parts = [
    "# The SDK's cost, beside another version",
    `\`npm run bench -- sdk-cost --repository DIRECTORY\`. ${machineLine(machine)}.`,
    `Processor time of the program for a call, in µs: medians and quartiles of ${values.starts} × ${values.turns} turns (starts × turns).`,
    table(
      ['call', 'bytes of a key', 'value', `this version, ${versions[0]}`, versions[1], 'ratio'],
      rows.map(({ command, keyBytes, value, turns }) => [
        ...[command, `${keyBytes}`, value],
        ...figures.map((figure) => quartiles(turns.map(figure))),
      ]),
    ),
  ]
  printReport(values, `${parts.join('\n\n')}\n`, { machine, versions, rows })
}

main().catch(fail)
