/** What processes cost, as Linux counts it; undefined elsewhere. */
const { readFileSync } = require('node:fs')

/** CPU time in /proc is in hundredths of a second on every architecture that Node runs on. */
const TICK_MICROS = 10_000

/** Microseconds of CPU of all these processes so far, with all of their threads. */
function cpuMicros(pids) {
  return sumOf(pids, (pid) => {
    // After the name, which may have spaces and ends with the last parenthesis.
    const fields = read(`/proc/${pid}/stat`)
      ?.replace(/^.*\) /s, '')
      .split(' ')
    return fields && (Number(fields[11]) + Number(fields[12])) * TICK_MICROS
  })
}

/** Resident bytes of all these processes. */
function residentBytes(pids) {
  return sumOf(pids, (pid) => {
    const match = /^VmRSS:\s+(\d+) kB$/m.exec(read(`/proc/${pid}/status`) ?? '')
    return match === null ? undefined : Number(match[1]) * 1_024
  })
}

/** Bytes that have gone through loopback, headers and other programs' included. */
function networkBytes() {
  const match = /^\s*lo:\s*(\d+)/m.exec(read('/proc/net/dev') ?? '')
  return match === null ? undefined : Number(match[1])
}

function sumOf(pids, figureOf) {
  const figures = pids.map(figureOf)
  return figures.includes(undefined) ? undefined : figures.reduce((sum, each) => sum + each, 0)
}

function read(path) {
  try {
    return readFileSync(path, 'latin1')
  } catch {
    return undefined
  }
}

module.exports = { cpuMicros, networkBytes, residentBytes }
