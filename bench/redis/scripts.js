/**
 * CPU time of the interpreter for scripts: BullMQ's own, as they run for one job, and a single
 * command. Their keys are maps in this process, so nothing else is measured.
 *
 *   npm run bench -- scripts [--small] [--rounds 5] [--checkout DIRECTORY]
 */
const { createHash } = require('node:crypto')
const { existsSync } = require('node:fs')
const { dirname, join, resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { pack } = require('@cassiopeia/protocol')
const { spreadText, table } = require('../common/markdown')
const { spreadOf } = require('../common/spread')

const { values } = parseArgs({
  options: {
    small: { type: 'boolean', default: false },
    rounds: { type: 'string' },
    checkout: { type: 'string', default: resolve(__dirname, '../..') },
  },
})
const rounds = Number(values.rounds ?? (values.small ? 1 : 5))
const runs = values.small ? 10 : 3_000
const built = resolve(values.checkout, 'packages/server/dist')
const hasRedis = existsSync(join(built, '../../redis'))
// Before 0.3.0 the interpreter was part of the server.
const [runnerPath, replyPath] = existsSync(join(built, '../../lua'))
  ? [
      '../../lua',
      hasRedis ? '../../redis/dist/protocol/reply.js' : 'protocols/redis/protocol/reply.js',
    ]
  : ['redis/scripts/run-script.js', 'redis/protocol/reply.js']
const { ScriptRunner } = require(join(built, runnerPath))
const { OK } = require(join(built, replyPath))

/** Answers the commands that these scripts use, as Redis does. */
class Keys {
  values = new Map()

  call = ([name, key, ...args]) => {
    const run = this[name.toString().toLowerCase()]
    if (run === undefined) throw new Error(`${name} is not known here`)
    return run.call(this, key.toString(), ...args.map(String))
  }

  of(key, make) {
    if (!this.values.has(key)) this.values.set(key, make())
    return this.values.get(key)
  }

  hash = (key) => this.of(key, () => new Map())
  list = (key) => this.of(key, () => [])
  get = (key) => textOf(this.values.get(key))
  exists = (key) => Number(this.values.has(key))
  del = (key) => Number(this.values.delete(key))
  hget = (key, field) => textOf(this.hash(key).get(field))
  hmget = (key, ...fields) => fields.map((field) => this.hget(key, field))
  hgetall = (key) => [...this.hash(key)].flat().map(textOf)
  hexists = (key, field) => Number(this.hash(key).has(field))
  hdel = (key, field) => Number(this.hash(key).delete(field))
  llen = (key) => this.list(key).length
  lindex = (key, place) => textOf(this.list(key).at(Number(place)))
  lpush = (key, ...items) => this.list(key).unshift(...items)
  zadd = (key, score, member) => this.hset(key, member, score)
  zrem = this.hdel
  srem = this.hdel
  zscore = this.hget
  zcard = (key) => this.hash(key).size
  scard = this.zcard
  xadd = () => Buffer.from('1-1')
  pttl = () => -2
  zrangebyscore = () => []
  zrange = this.zrangebyscore
  zpopmin = this.zrangebyscore
  xtrim = () => 0

  set(key, value) {
    this.values.set(key, value)
    return OK
  }

  incr(key) {
    const next = Number(this.values.get(key) ?? 0) + 1
    this.values.set(key, next)
    return next
  }

  hset(key, ...pairs) {
    for (let i = 0; i < pairs.length; i += 2) this.hash(key).set(pairs[i], pairs[i + 1])
    return pairs.length / 2
  }

  hmset(key, ...pairs) {
    this.hset(key, ...pairs)
    return OK
  }

  hincrby(key, field, by) {
    const next = Number(this.hash(key).get(field) ?? 0) + Number(by)
    this.hash(key).set(field, next)
    return next
  }

  lrem(key, _count, item) {
    const place = this.list(key).indexOf(item)
    if (place >= 0) this.list(key).splice(place, 1)
    return Number(place >= 0)
  }

  rpoplpush(from, to) {
    const item = this.list(from).pop()
    if (item !== undefined) this.list(to).unshift(item)
    return textOf(item)
  }
}

const textOf = (value) => (value === undefined ? null : Buffer.from(String(value)))

const sources = join(dirname(require.resolve('bullmq')), 'scripts')
const sourceOf = (file) =>
  Object.values(require(join(sources, file))).find((each) => each?.content !== undefined).content

const keys = new Keys()
const runner = new ScriptRunner(() => performance.now())
function scriptOf(text) {
  const source = Buffer.from(text)
  const sha1 = createHash('sha1').update(source).digest('hex')
  return (names, args) => {
    const script = { source, sha1, keys: names.map(textOf), args: args.map(toArgument), seed: 0 }
    const reply = runner.run(script, keys.call)
    if (reply instanceof Error) throw reply
    return reply
  }
}
const toArgument = (value) => (Buffer.isBuffer(value) ? value : textOf(value))

const PREFIX = 'bull:queue:'
const named = (names) => names.split(' ').map((name) => `${PREFIX}${name}`)
const ADD = named('wait paused meta id completed delayed active events marker')
const TAKE = named('wait active prioritized events stalled limiter delayed paused meta pc marker')
const add = scriptOf(sourceOf('addStandardJob-9.js'))
const take = scriptOf(sourceOf('moveToActive-11.js'))
const finish = scriptOf(sourceOf('moveToFinished-14.js'))
const count = scriptOf("return redis.call('incr', KEYS[1])")

/** What BullMQ sends for one job. */
function job() {
  const now = Date.now()
  const options = { token: 'a:1', lockDuration: 30_000, keepJobs: { count: -1 }, attempts: 1 }
  const about = pack([PREFIX, '', 'job', now, null, null, null, null, null])
  const id = add(ADD, [about, '{"n":1}', pack({ attempts: 0 })])
  take(TAKE, [PREFIX, now, pack({ ...options, name: 'worker' })])
  const lists = [...TAKE.slice(0, 10), ...named(`completed ${id} metrics marker`)]
  const result = [
    'returnvalue',
    'null',
    'completed',
    '',
    '',
    pack({ ...options, maxMetricsSize: '' }),
  ]
  finish(lists, [id, now, ...result, ''])
}

/** @returns microseconds of CPU for one run. */
function measure(run) {
  for (let i = 0; i < runs / 10; i += 1) run()
  const before = process.cpuUsage()
  for (let i = 0; i < runs; i += 1) run()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / runs
}

const rows = {
  'three scripts of BullMQ, for one job': job,
  'a script with one INCR': () => count(['n'], []),
}
const figures = Object.entries(rows).map(([name, run]) => {
  const all = Array.from({ length: rounds }, () => measure(run))
  return [name, spreadText(spreadOf(all), 'µs')]
})
console.log(table(['', 'CPU'], figures))
