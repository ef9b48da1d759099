// @ts-check
/**
 * Preloaded into each node. It records what may delay a request, and adds no wake-up: the event
 * loop's delay is the lateness of the node's own timers. SIGWINCH writes the record to a file.
 */
const fs = require('node:fs')
const { basename } = require('node:path')
const { constants, PerformanceObserver } = require('node:perf_hooks')
const { isMainThread, Worker } = require('node:worker_threads')
const { machineMs } = require('./events')

/** Shorter syncs and delays are ordinary. */
const LONG_MS = 2

/** @type {import('./events').Event[]} */
const events = []

/** @param {string} kind @param {number} fromMs By `performance.now`, like `toMs`. */
function note(kind, fromMs, minMs = LONG_MS, toMs = performance.now()) {
  if (toMs - fromMs < minMs) return
  const offsetMs = machineMs() - performance.now()
  events.push({ kind, fromMs: fromMs + offsetMs, toMs: toMs + offsetMs })
}

/** @param {any} owner @param {string} name @param {(original: Function) => Function} replace */
function wrap(owner, name, replace) {
  owner[name] = Object.defineProperties(
    replace(owner[name]),
    Object.fromEntries(
      Object.getOwnPropertySymbols(owner[name]).map((key) => [key, { value: owner[name][key] }]),
    ),
  )
}

function recordDisk() {
  wrap(fs, 'fdatasyncSync', (sync) => (/** @type {number} */ file) => {
    const fromMs = performance.now()
    sync(file)
    note('slow sync on the event loop', fromMs)
  })
  wrap(fs, 'fdatasync', (sync) => (/** @type {number} */ file, /** @type {Function} */ done) => {
    const fromMs = performance.now()
    sync(file, (/** @type {unknown} */ error) => {
      note('slow sync on a thread', fromMs)
      done(error)
    })
  })
  wrap(fs.promises, 'rename', (rename) => async (/** @type {string[]} */ ...paths) => {
    const fromMs = performance.now()
    await rename(...paths)
    note(`replacing the file ${basename(paths[1] ?? '').replace(/\d+/, 'N')}`, fromMs, 0)
  })
}

function recordTimers() {
  /** @type {(start: Function) => (run: Function, ms?: number, ...rest: unknown[]) => unknown} */
  const timed =
    (start) =>
    (run, ms = 1, ...rest) => {
      const dueMs = performance.now() + ms
      return start(() => {
        const fromMs = performance.now()
        // Timers have a resolution of 1 ms.
        note('event loop late', dueMs + 1)
        run(...rest)
        note('long work of a timer', fromMs)
      }, ms)
    }
  wrap(globalThis, 'setTimeout', timed)
}

function recordJobs() {
  const { postMessage } = Worker.prototype
  Worker.prototype.postMessage = function (
    /** @type {any} */ request,
    /** @type {any} */ transfers,
  ) {
    const fromMs = performance.now()
    const onReply = (/** @type {{ type: string }} */ { type }) => {
      if (type === 'progress') return
      this.off('message', onReply)
      note(`job: ${request.job.type}`, fromMs, 0)
    }
    if (request.job !== undefined) this.on('message', onReply)
    postMessage.call(this, request, transfers)
  }
}

function recordCollections() {
  new PerformanceObserver((list) => {
    for (const { detail, startTime, duration } of /** @type {any[]} */ (list.getEntries())) {
      const age = detail.kind === constants.NODE_PERFORMANCE_GC_MINOR ? 'young' : 'old'
      note(`collection of ${age} objects`, startTime, 0, startTime + duration)
    }
  }).observe({ entryTypes: ['gc'] })
}

if (isMainThread) {
  for (const record of [recordDisk, recordTimers, recordJobs, recordCollections]) record()
  process.on('SIGWINCH', () => {
    fs.writeFileSync(`${process.pid}.part`, JSON.stringify(events))
    fs.renameSync(`${process.pid}.part`, `${process.pid}.events`)
  })
}
