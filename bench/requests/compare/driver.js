/**
 * The process that loads one system through one client. It gets a message `connect`, then one for
 * each workload, and answers each with its result or an error.
 */
const { CHOICES, Values, storedKey, texts } = require('../../common/keys')
const clients = require('./clients')
const { closedLoop, openLoop } = require('./loops')

/** Choices of keys and of reads or writes are made before the clock runs, then gone through again. */
const CHOICES_MADE = 1 << 18
const SEED = 7
/** Some take a minute for what others do in a second. */
const READ_ALL_MS_MAX = 5_000
/** Of different values: thousands of large ones would not fit into memory. */
const VALUES_BYTES_MAX = 64 * 2 ** 20

let client
let keys
let values

const HANDLERS = {
  async connect({ name, addresses, consistency, checkout, keyPrefix, keys: count, valueBytes }) {
    client = await clients[name](addresses, { consistency, checkout })
    keys = texts(count, (i) => `${keyPrefix}${storedKey(i)}`)
    // Text of one byte a character, as most systems give back text.
    const bytes = new Values(Math.ceil((valueBytes * 3) / 4))
    const views = bytes.views.slice(0, VALUES_BYTES_MAX / valueBytes)
    values = views.map((view) => view.toString('base64').slice(0, valueBytes))
  },

  /** Each key once; as with `readAll` both sides are warm afterwards. */
  fill: ({ inFlight }) => closedLoop((i) => set(i), { inFlight, ms: Infinity, count: keys.length }),

  readAll({ inFlight, times }) {
    const count = times * keys.length
    return closedLoop((i) => get(i % keys.length), { inFlight, ms: READ_ALL_MS_MAX, count })
  },

  closed: (task) => closedLoop(mixOf(task), task),

  /** Each caller counts, takes a lock and gives it back, or moves something to a key that nobody else uses at the time. */
  atomic({ call, ofKeys, ...task }) {
    const names = texts(ofKeys, (i) => `${call} ${storedKey(i)}`)
    const half = ofKeys >> 1
    return closedLoop((i) => ATOMIC[call](names[i % ofKeys], names[(i + half) % ofKeys]), task)
  },

  open: (task) => openLoop(mixOf(task), task),

  close: () => client.close(),
}

const ATOMIC = {
  increment: (name) => client.increment(name),
  lock: async (name) => (await client.take(name))(),
  transfer: (from, to) => client.transfer(from, to),
}

const set = (i) => client.set(keys[i], values[i % values.length])

async function get(i) {
  const value = await client.get(keys[i])
  if (value?.length !== values[0].length) throw new Error(`a wrong answer for ${keys[i]}: ${value}`)
}

/** @returns calls of which a share of `reads` are gets, to keys chosen as `choice` says */
function mixOf({ reads, choice = 'uniform' }) {
  const picks = CHOICES[choice](CHOICES_MADE, keys.length, SEED)
  const chances = CHOICES.uniform(CHOICES_MADE, 1_000, SEED + 1)
  return (i) => {
    const at = i % CHOICES_MADE
    return chances[at] < reads * 1_000 ? get(picks[at]) : set(picks[at])
  }
}

async function answer({ type, ...task }) {
  try {
    process.send({ result: (await HANDLERS[type](task)) ?? {} })
  } catch (error) {
    process.send({ error: error instanceof Error ? error.stack : String(error) })
  }
}

// The parent has ended, or needs this process no more.
process.once('disconnect', () => process.exit(0))
process.on('message', answer)
