/** Whether pipelined changes of one key share rounds and syncs, as writes of many keys do. */
const { connect } = require('node:net')
const { once } = require('node:events')
const { performance } = require('node:perf_hooks')
const { spreadOf } = require('../../common/spread')

const COMMANDS = 300
const SETS = 'SET of different keys'

/** Command i of each pipeline, and its answer. */
const PIPELINES = {
  [SETS]: (i) => [`SET key${i} ${i}`, '+OK'],
  'RPUSH to one list': (i) => [`RPUSH list ${i}`, `:${i + 1}`],
  'LPOP from it': (i) => ['LPOP list', `$${String(i).length}\r\n${i}`],
}

/** @returns for each pipeline its time, and that over the time of the SETs in the same round. */
async function timeOneKey(address, rounds) {
  const [host, port] = address.split(':')
  const socket = connect({ host, port: Number(port), noDelay: true }).setEncoding('latin1')
  await once(socket, 'connect')
  const chunks = socket[Symbol.asyncIterator]()
  const times = Object.fromEntries(Object.keys(PIPELINES).map((title) => [title, []]))
  try {
    for (let round = 0; round < rounds; round += 1) {
      for (const [title, exchange] of Object.entries(PIPELINES)) {
        times[title].push(await timePipeline(socket, chunks, exchange))
      }
    }
  } finally {
    socket.destroy()
  }
  const figures = (all) => ({
    ms: spreadOf(all),
    overSets: spreadOf(all.map((ms, round) => ms / times[SETS][round])),
  })
  return Object.fromEntries(Object.entries(times).map(([title, all]) => [title, figures(all)]))
}

/** @throws Error if an answer is not the expected one. */
async function timePipeline(socket, chunks, exchange) {
  const pairs = Array.from({ length: COMMANDS }, (_, i) => exchange(i))
  const [requests, expected] = [0, 1].map((i) => pairs.map((pair) => `${pair[i]}\r\n`).join(''))
  const startedMs = performance.now()
  socket.write(requests)
  let received = ''
  while (received !== expected) {
    const { value, done } = await chunks.next()
    received += value
    if (done || !expected.startsWith(received)) throw new Error(`wrong answers: ${received}`)
  }
  return performance.now() - startedMs
}

module.exports = { COMMANDS, timeOneKey }
