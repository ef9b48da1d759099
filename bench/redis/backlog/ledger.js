const { openSync, readSync } = require('node:fs')

const READ_BYTES = 64 * 1_024
const MISSING_NAMED = 10

/** A file outside the database. Workers append a line with its number for each job they do. */
class Ledger {
  /** Different jobs. */
  done = 0
  repeated = 0
  #file
  #isDone
  #buffer = Buffer.alloc(READ_BYTES)
  #unfinishedLine = ''

  constructor(path, jobs) {
    this.path = path
    this.#file = openSync(path, 'w+')
    this.#isDone = new Uint8Array(jobs)
  }

  /** @returns the number of new lines */
  read() {
    for (let count = 0; ; ) {
      const length = readSync(this.#file, this.#buffer)
      if (length === 0) return count
      const lines = (this.#unfinishedLine + this.#buffer.toString('latin1', 0, length)).split('\n')
      this.#unfinishedLine = lines.pop()
      for (const line of lines) this.#record(Number.parseInt(line, 10))
      count += lines.length
    }
  }

  #record(number) {
    this.#assertKnown(number)
    if (this.#isDone[number] === 1) this.repeated += 1
    else this.done += 1
    this.#isDone[number] = 1
  }

  #assertKnown(number) {
    if (this.#isDone[number] === undefined) throw new Error(`job ${number} was never added`)
  }

  /** A job that waits though it is done, or waits twice, would run again: it counts as repeated. */
  check(waitingNumbers) {
    const isFound = this.#isDone.slice()
    let waiting = 0
    for (const number of waitingNumbers) {
      this.#assertKnown(number)
      if (isFound[number] === 0) waiting += 1
      isFound[number] = 1
    }
    const missing = [...isFound.keys()].filter((number) => isFound[number] === 0)
    return {
      done: this.done,
      waiting,
      repeated: this.repeated + waitingNumbers.length - waiting,
      missing: missing.length,
      firstMissing: missing.slice(0, MISSING_NAMED),
    }
  }
}

module.exports = { Ledger }
