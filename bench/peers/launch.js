/** Starting processes of servers alike: pinned, their output in a file, and stopped for certain. */
const { execFile, spawn } = require('node:child_process')
const { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync } = require('node:fs')
const { connect } = require('node:net')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { performance } = require('node:perf_hooks')
const { nodeBelow } = require('../common/node-process')

const LOG_TAIL_BYTES = 2_000
const ATTEMPT_PAUSE_MS_MIN = 2
/** Three nodes of Cassandra take minutes to start on a busy machine with two cores. */
const START_MS_MAX = 600_000
/** All that run, so that none outlives this process. */
const alive = new Set()
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))

/** A command line that runs only on those CPUs (`taskset -c`); as it was where none are named. */
function pinned(cpus, command, args) {
  return cpus === undefined ? [command, args] : ['taskset', ['-c', cpus, command, ...args]]
}

/**
 * Starts one server. What it prints goes to `<directory>/<name>.log`.
 * @returns its child process, with `startedMs`, `logPath` and `launchAgain()`
 */
function launch(name, command, args, { cpus, directory, cwd = directory, env }) {
  const logPath = join(directory, `${name}.log`)
  const log = openSync(logPath, 'a')
  const startedMs = performance.now()
  const child = spawn(...pinned(cpus, command, args), {
    cwd,
    env: { ...process.env, ...env },
    stdio: ['ignore', log, log],
  })
  closeSync(log)
  // A program that is not there: the child has no pid then, which is what is looked at.
  child.once('error', () => {})
  alive.add(child)
  child.once('exit', () => alive.delete(child))
  const launchAgain = () => launch(name, command, args, { cpus, directory, cwd, env })
  return Object.assign(child, { startedMs, logPath, launchAgain })
}

const logTail = ({ logPath }) => readFileSync(logPath, 'utf8').slice(-LOG_TAIL_BYTES)

/** Also ends a small node that runs as a child of its command, and would go on writing files. */
function kill(child) {
  try {
    const below = nodeBelow(child.pid)
    if (below !== undefined) process.kill(Number(below), 'SIGKILL')
  } catch (error) {
    // The process has ended meanwhile.
    if (error.code !== 'ENOENT' && error.code !== 'ESRCH') throw error
  }
  child.kill('SIGKILL')
}

/** For the end of this process, when there is no time to ask. */
function killAll() {
  for (const child of alive) kill(child)
}

/**
 * Repeats `request` until it is answered.
 * @returns milliseconds from the start of the first of these processes to that answer
 * @throws Error with the end of its log when one of them ends, or when it takes too long
 */
async function firstAnswer(children, request) {
  const [{ startedMs }] = children
  for (;;) {
    try {
      await request()
      return performance.now() - startedMs
    } catch (error) {
      const ended = children.find(({ pid, exitCode }) => pid === undefined || exitCode !== null)
      const late = performance.now() - startedMs > START_MS_MAX
      if (ended !== undefined || late) {
        const { message } = error.cause ?? error
        throw new Error(`it does not start: ${message}\n${logTail(ended ?? children[0])}`)
      }
    }
    // Who starts slowly is not slowed further by being asked all the time.
    const elapsedMs = performance.now() - startedMs
    await pause(Math.max(ATTEMPT_PAUSE_MS_MIN, elapsedMs / 50))
  }
}

/**
 * What a peer's `start` returns, once `request` has been answered; nothing is left when it fails.
 * `described` has `version`, `settings` and `addresses`. A child that is put into the array
 * that `children()` returns is stopped with the others.
 */
async function running(children, request, described) {
  const stop = () => stopAll(children)
  try {
    const startMs = await firstAnswer(children, request)
    const pids = children.map(({ pid }) => pid)
    return { ...described, pids, children: () => children, startMs, stop }
  } catch (error) {
    await stop()
    throw error
  }
}

/**
 * Starts servers in a temporary directory, and gives them to `use`. Afterwards, or after a signal,
 * nothing is left of them.
 * @param wanted Each has a `peer`, and the options for its `start`.
 */
async function withServers(wanted, use) {
  const directory = mkdtempSync(join(tmpdir(), 'cassio-bench-'))
  const remove = () => rmSync(directory, { recursive: true, force: true, maxRetries: 3 })
  process.once('exit', killAll).once('exit', remove)
  for (const [signal, code] of Object.entries({ SIGINT: 130, SIGTERM: 143, SIGHUP: 129 })) {
    process.once(signal, () => process.exit(code))
  }
  const servers = []
  try {
    for (const [i, options] of wanted.entries()) {
      const own = { ...options, directory: join(directory, String(i)) }
      mkdirSync(own.directory)
      servers.push({ ...own, ...(await options.peer.start(own)) })
    }
    return await use(servers)
  } finally {
    await Promise.all(servers.map((server) => server.stop()))
    remove()
  }
}

/** At once: their data is thrown away, and some take their time to put it in order. */
async function stopAll(children) {
  await Promise.all(
    children
      .filter((child) => alive.has(child) && child.pid !== undefined)
      .map((child) => {
        const ended = new Promise((resolve) => child.once('exit', resolve))
        kill(child)
        return ended
      }),
  )
}

/** One command in RESP, on a connection of its own. @returns the answer's first bytes as text. */
function respRequest(port, ...words) {
  return respRequestTo('127.0.0.1', port, ...words)
}

function respRequestTo(host, port, ...words) {
  const text = words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')
  return new Promise((resolve, reject) => {
    const socket = connect(port, host)
    socket.setNoDelay(true)
    socket.once('error', reject)
    socket.once('close', () => reject(new Error('it speaks no RESP')))
    socket.once('data', (data) => {
      const answer = data.toString('latin1')
      if (answer.startsWith('-')) reject(new Error(answer.trim()))
      else resolve(answer)
      socket.destroy()
    })
    socket.write(`*${words.length}\r\n${text}`)
  })
}

/** What a program prints, or undefined when it is not there. */
function outputOf(command, args) {
  return new Promise((resolve) => {
    execFile(command, args, (error, stdout) => resolve(error === null ? stdout : undefined))
  })
}

module.exports = {
  killAll,
  launch,
  logTail,
  outputOf,
  pinned,
  respRequest,
  respRequestTo,
  running,
  withServers,
}
