const { createServer } = require('node:net')

/** The ports among those of `freePorts` to which `fetch` and browsers refuse to connect. */
const BLOCKED_PORTS = new Set([3_659, 4_045, 5_061])

/**
 * Ports that were free a moment ago, on each of the hosts. This process keeps listening on the port
 * below each, so that no other benchmark chooses it, also while its node is down.
 */
async function freePorts(count, hosts = ['127.0.0.1']) {
  const ports = []
  while (ports.length < count) {
    // The system gives higher ports to any process that asks, also before a node has taken its own.
    const port = 3_101 + 2 * Math.floor(Math.random() * 1_400)
    if (BLOCKED_PORTS.has(port)) continue
    const guard = await listening(port - 1, '127.0.0.1').catch((error) => {
      if (error.code !== 'EADDRINUSE') throw error
    })
    if (guard === undefined) continue
    guard.unref()
    const tried = await Promise.allSettled(hosts.map((host) => listening(port, host)))
    const held = tried.flatMap(({ value }) => value ?? [])
    const failure = tried.find(({ reason }) => reason && reason.code !== 'EADDRINUSE')
    if (held.length === hosts.length) ports.push(port)
    await Promise.all(held.map((server) => new Promise((done) => server.close(done))))
    if (failure !== undefined) throw failure.reason
  }
  return ports
}

function listening(port, host) {
  return new Promise((resolve, reject) => {
    const server = createServer().once('error', reject)
    server.listen(port, host, () => resolve(server))
  })
}

/** Sends the signal, and resolves once the process has ended. */
function stop(child, signal = 'SIGTERM') {
  return new Promise((resolve) => {
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) {
      resolve()
      return
    }
    child.once('exit', () => resolve())
    child.kill(signal)
  })
}

module.exports = { freePorts, listening, stop }
