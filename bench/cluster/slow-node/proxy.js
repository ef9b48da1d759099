/**
 * A proxy on loopback, in a process of its own, through which clients and servers reach the servers.
 * It can delay all connections of one process in both directions, as a slow link would. It finds
 * them in /proc, so it treats all systems alike, and needs no privileges.
 */
const { fork } = require('node:child_process')
const { once } = require('node:events')
const { readdirSync, readFileSync, readlinkSync } = require('node:fs')
const { connect, createServer } = require('node:net')
const { freePorts } = require('../../common/processes')

/** @typedef {ReturnType<typeof startProxy>} Proxy */
/** @typedef {import('node:net').Socket} Socket */
/** @typedef {{ ends: string[], delayMs: number }} Link */
/** @typedef {{ pid: number, delayMs: number }} Delay */
/** @typedef {{ port: number, target: number } | Delay} Message */

/** Make one call at a time. The proxy ends with this process. */
function startProxy() {
  const child = fork(__filename)
  /** @param {Message} message */
  const ask = async (message) => {
    child.send(message)
    await once(child, 'message')
  }
  return {
    /**
     * @param {number} target
     * @returns {Promise<number>} the port that leads to `target`.
     */
    async portFor(target) {
      const [port] = await freePorts(1)
      await ask({ port, target })
      return port
    },
    /**
     * Delays the connections of this process from now on, and no others. 0 ends the delay.
     * @param {number} pid
     * @param {number} delayMs
     */
    delay: (pid, delayMs) => ask({ pid, delayMs }),
    close: () => child.disconnect(),
  }
}

/**
 * A process's sockets, as 'LOCAL_PORT-REMOTE_PORT'. A listening socket has the remote port 0.
 * @param {number} pid
 */
function socketsOf(pid) {
  /** @param {string} file */
  const targetOf = (file) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${file}`)
    } catch {
      // The process has closed the file meanwhile.
      return ''
    }
  }
  const files = new Set(readdirSync(`/proc/${pid}/fd`).map(targetOf))
  /** @param {string} address */
  const portOf = (address) => Number.parseInt(address.split(':')[1], 16)
  const rows = readFileSync('/proc/net/tcp', 'latin1').split('\n')
  return rows
    .map((row) => row.trim().split(/\s+/))
    .filter((fields) => files.has(`socket:[${fields[9]}]`))
    .map(([, local, remote]) => `${portOf(local)}-${portOf(remote)}`)
}

/**
 * Passes on bytes and the end of the connection in their order, also when the delay changes.
 * @param {Socket} from
 * @param {Socket} to
 * @param {Link} link
 */
function forward(from, to, link) {
  /** @type {(() => void)[]} */
  const waiting = []
  /** @param {() => void} action */
  const later = (action) => {
    if (link.delayMs === 0 && waiting.length === 0) {
      action()
      return
    }
    waiting.push(action)
    setTimeout(() => waiting.shift()?.(), link.delayMs)
  }
  from.on('data', (bytes) => later(() => to.write(bytes)))
  from.on('close', () => later(() => to.end()))
  // An error is followed by 'close'.
  from.on('error', () => {})
}

function serve() {
  /** @type {Set<Link>} */
  const links = new Set()
  let slow = { pid: 0, delayMs: 0 }
  /** @param {Iterable<Link>} chosen */
  const setDelays = (chosen) => {
    const sockets = slow.delayMs === 0 ? [] : socketsOf(slow.pid)
    for (const link of chosen) {
      link.delayMs = link.ends.some((end) => sockets.includes(end)) ? slow.delayMs : 0
    }
  }
  /**
   * @param {Socket} caller
   * @param {number} port
   * @param {number} target
   */
  const accept = (caller, port, target) => {
    const link = { ends: [`${caller.remotePort}-${port}`, `${target}-0`], delayMs: 0 }
    const server = connect({ port: target, host: '127.0.0.1', noDelay: true })
    links.add(link)
    caller.on('close', () => links.delete(link))
    setDelays([link])
    forward(caller, server, link)
    forward(server, caller, link)
  }
  process.on('message', (/** @type {Message} */ message) => {
    if ('pid' in message) {
      slow = message
      setDelays(links)
      process.send?.('done')
      return
    }
    const { port, target } = message
    const listener = createServer({ noDelay: true }, (caller) => accept(caller, port, target))
    listener.listen(port, '127.0.0.1', () => process.send?.('done'))
  })
  process.on('disconnect', () => process.exit())
}

if (require.main === module) serve()

module.exports = { startProxy }
