// @ts-check
/** What happened in the nodes and on the machine, and how it coincides with slow calls. */
const { existsSync, openSync, readdirSync, readFileSync, readSync } = require('node:fs')
const { join } = require('node:path')
const { setTimeout: pause } = require('node:timers/promises')

/** @typedef {{ kind: string, fromMs: number, toMs: number }} Event A call is an event too. */

const SAMPLE_MS = 100
/** Threads are busy if they work this long between two samples. */
const BUSY_MS = 5

/** A monotonic clock that all processes share. */
const machineMs = () => Number(process.hrtime.bigint()) / 1e6

/**
 * Samples what no node can see: V8's own threads, and the time that the host takes from a virtual
 * machine.
 * @param {number[]} pids
 * @returns {Event[]} a list that grows until this process ends.
 */
function sampleMachine(pids) {
  const buffer = Buffer.alloc(128)
  /** @param {string} path @param {number} field @param {number} unitMs */
  const counter = (path, field, unitMs) => {
    const file = openSync(path, 'r')
    const text = () => buffer.toString('latin1', 0, readSync(file, buffer, 0, buffer.length, 0))
    return () => unitMs * Number(text().split(/ +/)[field])
  }
  // Node starts V8's four threads after the main thread and a scheduler.
  const ofV8 = pids.flatMap((pid) =>
    readdirSync(`/proc/${pid}/task`)
      .sort((a, b) => Number(a) - Number(b))
      .slice(2, 6)
      .map((thread) => counter(`/proc/${pid}/task/${thread}/schedstat`, 0, 1e-6)),
  )
  const sources = [
    { kind: "V8's threads compile or collect", counters: ofV8, ms: Number.NaN },
    { kind: 'the host takes the cores', counters: [counter('/proc/stat', 8, 10)], ms: Number.NaN },
  ]
  /** @type {Event[]} */
  const events = []
  let fromMs = machineMs()
  const timer = setInterval(() => {
    const toMs = machineMs()
    for (const source of sources) {
      try {
        const ms = source.counters.reduce((sum, read) => sum + read(), 0)
        if (ms - source.ms >= BUSY_MS) events.push({ kind: source.kind, fromMs, toMs })
        source.ms = ms
      } catch {
        // The nodes have ended.
        clearInterval(timer)
      }
    }
    fromMs = toMs
  }, SAMPLE_MS).unref()
  return events
}

/** Fetches what `recorder.js` has seen. @param {string} directory @param {number} pid */
async function eventsOfNode(directory, pid) {
  const path = join(directory, `${pid}.events`)
  process.kill(pid, 'SIGWINCH')
  // The signal 0 throws if the node has ended.
  while (process.kill(pid, 0) && !existsSync(path)) await pause(20)
  return /** @type {Event[]} */ (JSON.parse(readFileSync(path, 'utf8')))
}

/** The share of `calls` that overlap one of `events`. @param {Event[]} calls @param {Event[]} events */
function shareDuring(calls, events) {
  const byStart = (/** @type {Event[]} */ list) => list.toSorted((a, b) => a.fromMs - b.fromMs)
  const coming = byStart(events).reverse()
  const during = byStart(calls).filter(({ fromMs, toMs }) => {
    while ((coming.at(-1)?.toMs ?? fromMs) < fromMs) coming.pop()
    return (coming.at(-1)?.fromMs ?? toMs) < toMs
  })
  return during.length / calls.length
}

module.exports = { eventsOfNode, machineMs, sampleMachine, shareDuring }
