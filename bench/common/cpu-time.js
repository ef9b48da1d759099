const { readdirSync, readFileSync } = require('node:fs')

/** Linux counts processor time in hundredths of a second, in these fields of /proc/PID/stat. */
const TICK_MICROS = 10_000
const OWN = 13
const OF_CHILDREN = 15

/** @returns microseconds that a process has worked so far; NaN where there is no /proc. */
const cpuMicros = (pid) => micros(pid, OWN)

/** @returns the same of all children of a process that have ended. */
const childrenCpuMicros = (pid = 'self') => micros(pid, OF_CHILDREN)

/** @returns the sum for all live threads of these processes, exact enough for short runs. */
function threadMicros(pids) {
  let nanos = 0
  for (const pid of pids) {
    for (const thread of readdirSync(`/proc/${pid}/task`)) {
      try {
        nanos += Number(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8').split(' ')[0])
      } catch (error) {
        // The thread has ended meanwhile.
        if (error.code !== 'ENOENT' && error.code !== 'ESRCH') throw error
      }
    }
  }
  return nanos / 1_000
}

function micros(pid, field) {
  try {
    const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(' ')
    return (Number(fields[field]) + Number(fields[field + 1])) * TICK_MICROS
  } catch {
    return Number.NaN
  }
}

module.exports = { childrenCpuMicros, cpuMicros, threadMicros }
