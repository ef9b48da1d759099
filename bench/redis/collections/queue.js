/** A list through which jobs pass while some always wait, so that its key is never deleted. */
const { equal } = require('node:assert/strict')
const { randomBytes } = require('node:crypto')
const { whole } = require('../../common/markdown')
const { spreadOf } = require('../../common/spread')

const KEY = 'queue'
const WAITING = 1_000
const PASSED_TOGETHER = 250
/** The queue is measured when it is new, and after each of this many parts of the jobs. */
const STAGES = 4
const NUMBER_DIGITS = 12
/** With its number, a job has 100 bytes. They are random, so that compression hides nothing. */
const RANDOM_BYTES = 44

class JobQueue {
  added = 0
  passed = 0

  constructor(redis) {
    this.redis = redis
  }

  async add(count) {
    const job = (_, i) =>
      String(this.added + i).padStart(NUMBER_DIGITS, '0') +
      randomBytes(RANDOM_BYTES).toString('hex')
    await this.redis.rpush(KEY, Array.from({ length: count }, job))
    this.added += count
  }

  /** Adds jobs, and takes as many. @throws AssertionError if one is out of order. */
  async pass(count) {
    await this.add(count)
    const taken = await this.redis.lpop(KEY, count)
    equal(taken.length, count)
    for (const job of taken) equal(Number(job.slice(0, NUMBER_DIGITS)), this.passed++)
  }
}

async function measureQueue(subject, { jobs, rounds, small }) {
  const queue = new JobQueue(subject.redis)
  await queue.add(WAITING)
  const rows = []
  for (let stage = 0; stage <= STAGES; stage += 1) {
    const wanted = Math.floor((jobs * stage) / STAGES)
    while (queue.passed < wanted) await queue.pass(Math.min(PASSED_TOGETHER, wanted - queue.passed))
    await subject.rest()
    const { passed } = queue
    const { diskBytes } = subject
    console.error(`queue: ${whole(passed)} of ${whole(jobs)} jobs`)
    const all = []
    // The first round warms the nodes up, and does not count.
    for (let round = small ? 1 : 0; round <= rounds; round += 1) {
      const figures = await subject.time(() => queue.pass(1))
      if (round > 0) all.push(figures)
    }
    const [rate, micros] = ['rate', 'micros'].map((name) => spreadOf(all.map((each) => each[name])))
    rows.push({ passed, rate, micros, diskBytes })
  }
  return rows
}

module.exports = { measureQueue }
