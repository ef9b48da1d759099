/** Celery with one worker, driven by `celery_tasks.py`. */
const { spawn } = require('node:child_process')
const { join } = require('node:path')
const { createInterface } = require('node:readline')
const { outputOf } = require('../../peers/launch')

/** A Python that has Celery, as the tests of conformance use it. */
const PYTHON = process.env.CASSIO_TEST_PYTHON ?? 'python3'

/** @returns the version, or undefined where it is not installed */
async function celeryVersion() {
  const program = 'import celery, redis; print(celery.__version__)'
  return (await outputOf(PYTHON, ['-c', program]))?.trim()
}

/** One worker and one program that sends tasks to it, which stay until `close()`. */
class Celery {
  constructor(address) {
    const args = [join(__dirname, 'celery_tasks.py'), `redis://${address}/0`]
    this.child = spawn(PYTHON, args, { stdio: ['pipe', 'pipe', 'inherit'] })
    this.ended = new Promise((resolve) => this.child.once('exit', resolve))
    this.answers = createInterface(this.child.stdout)[Symbol.asyncIterator]()
  }

  async runTasks(count) {
    this.child.stdin.write(`${count}\n`)
    const { value, done } = await this.answers.next()
    if (done) throw new Error('the program with Celery has ended: its error stands above')
    const [tasks, seconds] = value.split(' ').map(Number)
    return { done: tasks, ms: seconds * 1_000, failures: [] }
  }

  async close() {
    this.child.stdin.end()
    await this.ended
  }
}

module.exports = { Celery, celeryVersion, PYTHON }
