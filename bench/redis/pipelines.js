/**
 * What the order of pipelines and an atomic DEL cost. One connection to one of three nodes keeps
 * some commands in flight, as a program's shared connection does.
 *
 *   npm run bench -- pipelines [--repository DIRECTORY] [--simulated] [--small] [--turns 5]
 *     [--only NAME,NAME] [--full-order] [--shorten FACTOR]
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
const { NodeProcess } = require('../common/node-process')

const { values } = parseArgs({
  options: {
    repository: { type: 'string' },
    simulated: { type: 'boolean', default: false },
    small: { type: 'boolean', default: false },
    turns: { type: 'string', default: '5' },
    shorten: { type: 'string' },
    only: { type: 'string' },
    'full-order': { type: 'boolean', default: false },
  },
})
const ROOT = resolve(__dirname, '../..')
const DEPTH = 64
/** Each reply has exactly one line that begins like this. */
const REPLY_LINE = /^[-+:$]/

/**
 * In a command, `$` becomes a key that no other command of the turn has. `stored` keys exist.
 * @type {Record<string, { commands: string[], depth: number, count: number, stored?: boolean }>}
 */
const LOADS = {
  'get-set-incr': {
    commands: ['GET $', 'SET $ 1', 'INCR $'],
    depth: DEPTH,
    count: 6_000,
    stored: true,
  },
  'get-set': { commands: ['GET $', 'SET $ 1'], depth: DEPTH, count: 20_000, stored: true },
  'del-alone': { commands: ['DEL $'], depth: 1, count: 300, stored: true },
  'del-missing-alone': { commands: ['DEL $'], depth: 1, count: 300 },
  del: { commands: ['DEL $'], depth: DEPTH, count: 2_000, stored: true },
  'del-100-keys': { commands: [`DEL${' $'.repeat(100)}`], depth: 1, count: 20, stored: true },
  lpush: { commands: ['LPUSH $ v'], depth: DEPTH, count: 2_000 },
  'set-nx': { commands: ['SET $ 1 NX'], depth: DEPTH, count: 2_000 },
  'hset-lpush': { commands: ['HSET $ f v', 'LPUSH $ v'], depth: DEPTH, count: 400 },
  'get-set-del': {
    commands: [...Array(5).fill('GET $'), ...Array(4).fill('SET $ 1'), 'DEL $'],
    depth: DEPTH,
    count: 2_000,
    stored: true,
  },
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

/** @param {Subject} subject @param {string[]} lines @param {number} depth */
function send(subject, lines, depth) {
  let [sent, answered, rest] = [0, 0, '']
  const fill = () => {
    const next = lines.slice(sent, answered + depth)
    sent += next.length
    if (next.length > 0) subject.write(`${next.join('\r\n')}\r\n`)
  }
  /** @type {Promise<void>} */
  const done = new Promise((end, fail) => {
    subject.onData = (chunk) => {
      const replies = (rest + chunk).split('\r\n')
      rest = replies.pop() ?? ''
      const error = replies.find((line) => line.startsWith('-'))
      if (error !== undefined) fail(new Error(error))
      answered += replies.filter((line) => REPLY_LINE.test(line)).length
      if (answered === lines.length) end()
      else fill()
    }
  })
  fill()
  return subject.run(done)
}

/** @param {Subject} subject @param {string} name @param {number} turn */
async function measure(subject, name, turn) {
  const { commands, depth, count, stored } = LOADS[name]
  /** @type {string[]} */
  const keys = []
  const newKey = () => keys[keys.push(`${name}:${turn}:${keys.length}`) - 1]
  const length = Math.ceil(
    count / Number(values.shorten ?? (values.small ? 100 : values.simulated ? 5 : 1)),
  )
  const lines = Array.from({ length }, (_, i) =>
    commands[i % commands.length].replaceAll('$', newKey),
  )
  if (stored)
    await send(
      subject,
      keys.map((key) => `SET ${key} 1`),
      DEPTH,
    )
  const [beganMs, beganMicros] = [subject.nowMs(), subject.cpuMicros()]
  await send(subject, lines, depth)
  return {
    rate: (length * 1_000) / (subject.nowMs() - beganMs),
    micros: (subject.cpuMicros() - beganMicros) / length,
  }
}

/** @param {string} repository @param {boolean} isOrdered @param {(subject: Subject) => Promise<void>} use */
async function withSimulated(repository, isOrdered, use) {
  const { startCluster } = require(resolve(repository, 'packages/server'))
  const node = { partitionBits: 10, ...(isOrdered && { respFullOrder: true }) }
  const cluster = await startCluster({ simulated: true, seed: 1, node })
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
function withProcesses(repository, isOrdered, use) {
  const flags = isOrdered ? ['--resp-full-order'] : []
  return NodeProcess.use(3, { repository, flags }, async (/** @type {RealNode[]} */ nodes) => {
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

/** @param {Subject[]} subjects This version, and perhaps the other one. */
async function compare(subjects) {
  /** @param {number[]} all */
  const median = (all) => all.sort((a, b) => a - b)[all.length >> 1]
  for (const name of values.only?.split(',') ?? Object.keys(LOADS)) {
    /** @type {Record<string, number>[][]} */
    const results = subjects.map(() => [])
    // Turn 0 warms up.
    for (let turn = 0; turn <= (values.small ? 1 : Number(values.turns)); turn += 1) {
      for (const i of turn % 2 === 0 ? subjects.keys() : [...subjects.keys()].reverse()) {
        const result = await measure(subjects[i], name, turn)
        if (turn > 0) results[i].push(result)
      }
    }
    const texts = results.map((all) => {
      const [rate, micros] = ['rate', 'micros'].map((what) => median(all.map((each) => each[what])))
      return `${Math.round(rate)} a second, ${Math.round(micros)} µs of processor time each`
    })
    // Neighbouring turns meet the same disturbances, so their ratio is steadier than either rate.
    const ratios = results[1]?.map(({ rate }, turn) => results[0][turn].rate / rate)
    const ratio = ratios ? `; median ratio of rates ${median(ratios).toFixed(2)}` : ''
    console.log(`${name}: ${texts.join('; the other version: ')}${ratio}`)
  }
}

const withSubject = values.simulated ? withSimulated : withProcesses
withSubject(ROOT, values['full-order'], (own) =>
  values.repository === undefined
    ? compare([own])
    : withSubject(values.repository, false, (other) => compare([own, other])),
)
