/**
 * What the order of a Redis connection costs. One connection to one node of a cluster keeps some
 * commands in flight, as a program's shared connection does. The nodes sync each write.
 *
 *   npm run bench -- pipelines [--repository DIRECTORY] [--simulated] [--small] [--turns 5]
 *     [--nodes 1,3] [--only NAME,NAME] [--shorten FACTOR]
 *
 * `--repository` names another built version, and the clusters take turns. `--simulated` measures
 * virtual time, which other work on the machine cannot disturb. On a busy machine, real nodes need
 * many short turns: `--turns 31 --shorten 5`.
 */
const { once } = require('node:events')
const { connect } = require('node:net')
const { resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { parseAddress } = require('@cassiopeia/protocol')
const { threadMicros } = require('../common/cpu-time')
const { table } = require('../common/markdown')
const { NodeProcess } = require('../common/node-process')

const { values } = parseArgs({
  options: {
    repository: { type: 'string' },
    simulated: { type: 'boolean', default: false },
    small: { type: 'boolean', default: false },
    turns: { type: 'string', default: '5' },
    shorten: { type: 'string' },
    only: { type: 'string' },
    nodes: { type: 'string', default: '1,3' },
  },
})
const ROOT = resolve(__dirname, '../..')
const DEPTH = 64
/** The first turns are not counted, because the nodes are still compiling. */
const WARM_TURNS = values.small || values.simulated ? 1 : 3
/** Each reply has exactly one line that begins like this, and an array one for each item. */
const REPLY_LINE = /^[-+:$]/

/**
 * @typedef {object} Load
 * @property {string[]} items Sent in turn. `;` separates the commands of one item, and `$` becomes a
 *   key that no other item of the turn has.
 * @property {number} depth The items in flight.
 * @property {[number, number]} counts The items of a turn with one node, and with three. 0: none.
 * @property {'once' | 'always'} [stored] Whether the keys are set before the first turn, or each.
 * @property {number} [replyLines] See `REPLY_LINE`. Default 1.
 * @property {string} [level]
 */

/** @type {Record<string, Load>} */
const LOADS = {
  'get-alone': { items: ['GET $'], depth: 1, counts: [4_000, 2_000], stored: 'once' },
  'set-alone': { items: ['SET $ 1'], depth: 1, counts: [500, 300] },
  'incr-alone': { items: ['INCR $'], depth: 1, counts: [500, 200] },
  get: { items: ['GET $'], depth: DEPTH, counts: [100_000, 20_000], stored: 'once' },
  set: { items: ['SET $ 1'], depth: DEPTH, counts: [20_000, 4_000] },
  'set-at-one': { items: ['SET $ 1'], depth: DEPTH, counts: [0, 4_000], level: 'ONE' },
  incr: { items: ['INCR $'], depth: DEPTH, counts: [10_000, 2_000] },
  'hset-lpush': { items: ['HSET $ f v', 'LPUSH jobs v'], depth: DEPTH, counts: [0, 640] },
  'get-set-del': {
    items: ['GET $', 'SET $ 1', 'DEL $'],
    depth: DEPTH - 1,
    counts: [0, 630],
    stored: 'always',
  },
  multi: { items: ['MULTI;INCR $;INCR $;EXEC'], depth: 16, counts: [0, 160], replyLines: 5 },
}

/** @typedef {InstanceType<typeof NodeProcess> & { address: string }} RealNode */

/**
 * @typedef {object} Subject A cluster and one connection to it.
 * @property {(text: string) => void} write
 * @property {(chunk: Buffer) => void} [onData]
 * @property {(work: Promise<void>) => Promise<void>} run
 * @property {() => number} nowMs
 * @property {() => number} cpuMicros
 */

/** @param {string} item */
function encode(item) {
  const bulk = (/** @type {string} */ word) => `$${word.length}\r\n${word}\r\n`
  const commands = item.split(';').map((command) => command.split(' '))
  return commands.map((words) => `*${words.length}\r\n${words.map(bulk).join('')}`).join('')
}

/** @param {Subject} subject @param {string[]} requests Encoded items. @param {number} depth */
function send(subject, requests, depth, replyLines = 1) {
  let [sent, lines, rest] = [0, 0, '']
  const fill = () => {
    const next = requests.slice(sent, Math.floor(lines / replyLines) + depth)
    sent += next.length
    if (next.length > 0) subject.write(next.join(''))
  }
  /** @type {Promise<void>} */
  const done = new Promise((end, fail) => {
    subject.onData = (chunk) => {
      const replies = (rest + chunk).split('\r\n')
      rest = replies.pop() ?? ''
      const error = replies.find((line) => line.startsWith('-'))
      if (error !== undefined) fail(new Error(error))
      lines += replies.filter((line) => REPLY_LINE.test(line)).length
      if (lines === requests.length * replyLines) end()
      else fill()
    }
  })
  fill()
  return subject.run(done)
}

/** @param {Subject} subject @param {string} name @param {number} count @param {number} turn */
async function measure(subject, name, count, turn) {
  const { items, depth, stored, replyLines, level = 'QUORUM' } = LOADS[name]
  /** @type {string[]} */
  const keys = []
  const prefix = `${name}:${stored === 'once' ? 0 : turn}`
  const newKey = () => keys[keys.push(`${prefix}:${keys.length}`) - 1]
  const length = Math.ceil(
    count / Number(values.shorten ?? (values.small ? 100 : values.simulated ? 5 : 1)),
  )
  const requests = Array.from({ length }, (_, i) =>
    encode(items[i % items.length].replaceAll('$', newKey)),
  )
  const sets = stored === 'always' || (stored === 'once' && turn === 0) ? keys : []
  const before = [...sets.map((key) => `SET ${key} 1`), `CASSIO.CONSISTENCY ${level}`]
  await send(subject, before.map(encode), 4 * DEPTH)
  const [beganMs, beganMicros] = [subject.nowMs(), subject.cpuMicros()]
  await send(subject, requests, depth, replyLines)
  const result = {
    rate: (length * 1_000) / (subject.nowMs() - beganMs),
    micros: (subject.cpuMicros() - beganMicros) / length,
  }
  await send(subject, ['CASSIO.CONSISTENCY QUORUM', 'DEL jobs'].map(encode), 1)
  return result
}

/** @param {string} repository @param {number} nodes @param {(subject: Subject) => Promise<void>} use */
async function withSimulated(repository, nodes, use) {
  const { startCluster } = require(resolve(repository, 'packages/server'))
  const cluster = await startCluster({
    simulated: true,
    seed: 1,
    nodes,
    node: { partitionBits: 10 },
  })
  await cluster.advance(2_000)
  const socket = cluster.clientPorts().network.dial(parseAddress(cluster.contactPoints[0]), {
    onData: (/** @type {Buffer} */ chunk) => subject.onData?.(chunk),
    onClose: () => {},
  })
  /** @type {Subject} */
  const subject = {
    write: (text) => socket.write(Buffer.from(text)),
    run: (work) => cluster.run(work),
    nowMs: () => cluster.simulation.nowMs,
    cpuMicros: () => process.cpuUsage().user,
  }
  await use(subject).finally(() => cluster.close())
}

/** @type {typeof withSimulated} */
function withProcesses(repository, count, use) {
  return NodeProcess.use(count, { repository }, async (/** @type {RealNode[]} */ nodes) => {
    await Promise.all(nodes.map((node) => node.start()))
    const socket = connect({ ...parseAddress(nodes[0].address), noDelay: true })
    await once(socket, 'connect')
    /** @type {Subject} */
    const subject = {
      write: (text) => socket.write(text),
      run: (work) => work,
      nowMs: () => performance.now(),
      cpuMicros: () => threadMicros(nodes.flatMap((node) => node.servingPids())),
    }
    socket.on('data', (chunk) => subject.onData?.(chunk))
    await use(subject).finally(() => socket.destroy())
  })
}

/** @type {string[][]} */
const rows = []

/** @param {number} nodes @param {Subject[]} subjects This version, and perhaps the other one. */
async function compare(nodes, subjects) {
  /** @param {number[]} all */
  const median = (all) => all.sort((a, b) => a - b)[all.length >> 1]
  for (const name of values.only?.split(',') ?? Object.keys(LOADS)) {
    const count = LOADS[name].counts[Number(nodes > 1)]
    if (count === 0) continue
    /** @type {Record<string, number>[][]} */
    const results = subjects.map(() => [])
    for (let turn = 0; turn < WARM_TURNS + (values.small ? 1 : Number(values.turns)); turn += 1) {
      for (const i of turn % 2 === 0 ? subjects.keys() : [...subjects.keys()].reverse()) {
        const result = await measure(subjects[i], name, count, turn)
        if (turn >= WARM_TURNS) results[i].push(result)
      }
    }
    const cells = ['rate', 'micros'].flatMap((what) => {
      const [own, other] = results.map((all) => all.map((each) => each[what]))
      // Neighbouring turns meet the same disturbances, so their ratio is steadier than either.
      const ratios = other && own.map((each, turn) => each / other[turn])
      const figures = [own, other, ratios].filter(Boolean).map(median)
      return figures.map((each) => `${Number(each.toPrecision(3))}`)
    })
    rows.push([name, `${nodes}`, ...cells])
    console.error(rows.at(-1)?.join(' '))
  }
}

async function main() {
  const withSubject = values.simulated ? withSimulated : withProcesses
  const { repository } = values
  for (const nodes of values.nodes.split(',').map(Number)) {
    await withSubject(ROOT, nodes, (own) =>
      repository === undefined
        ? compare(nodes, [own])
        : withSubject(repository, nodes, (other) => compare(nodes, [own, other])),
    )
  }
  const beside = repository === undefined ? [] : ['other version', 'ratio']
  const head = ['work', 'nodes', 'a second', ...beside, 'µs of processor time', ...beside]
  console.log(table(head, rows))
}

void main()
