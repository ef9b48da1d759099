/** The ways to slow a server's process. Each `begin` resolves with a function that ends the fault. */
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { stop } = require('../../common/processes')
const { throttle } = require('../../requests/overload/throttle')

const LINK_MS = 20
const PROCESSOR_SHARE = 0.1
const SYNC_MS = 50
const SYNCS = 'fsync,fdatasync'

/**
 * @typedef {object} Fault
 * @property {string} about
 * @property {(pid: number, proxy: import('./proxy').Proxy) => Promise<() => Promise<unknown>>} begin
 */

/** @type {Record<string, Fault>} */
const FAULTS = {
  link: {
    about: `all that it sends or receives takes ${LINK_MS} ms longer`,
    async begin(pid, proxy) {
      await proxy.delay(pid, LINK_MS)
      return () => proxy.delay(pid, 0)
    },
  },
  processor: {
    about: `it is stopped and continued in turn, and runs ${100 * PROCESSOR_SHARE} % of the time`,
    begin: async (pid) => throttle([pid], PROCESSOR_SHARE),
  },
  disk: {
    about: `each of its syncs takes ${SYNC_MS} ms longer`,
    async begin(pid) {
      const inject = `inject=${SYNCS}:delay_exit=${1_000 * SYNC_MS}`
      const words = ['-f', '-o', '/dev/null', '-e', `trace=${SYNCS}`, '-e', inject, '-p', `${pid}`]
      const strace = spawn('strace', words, { stdio: ['ignore', 'ignore', 'pipe'] })
      await once(strace, 'spawn')
      const [said] = await once(strace.stderr, 'data')
      if (!`${said}`.includes('attached')) throw new Error(`the disk cannot be slowed: ${said}`)
      return () => stop(strace)
    },
  },
}

module.exports = { FAULTS }
