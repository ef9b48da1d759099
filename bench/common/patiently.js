const { setTimeout: sleep } = require('node:timers/promises')

const PAUSE_MS = 100
const ATTEMPTS_MAX = 600

/** Repeats a call that the cluster refuses because of its load, as a bulk loader should. */
async function patiently(call) {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await call()
    } catch (error) {
      // Redis clients have the code in the message.
      const isRefused = String(error.code ?? error.message).includes('CASSIO_OVERLOADED')
      if (!isRefused || attempt === ATTEMPTS_MAX) throw error
    }
    await sleep(PAUSE_MS)
  }
}

module.exports = { patiently }
