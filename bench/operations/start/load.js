/** Calls by Redis' protocol that cost this side next to nothing, so that what is measured is the node. */
const { once } = require('node:events')
const { connect } = require('node:net')

const CONNECTIONS = 16
/** Calls that a connection sends together; it waits for their answers before the next ones. */
const DEPTH = 8
const KEYS = 10_000
const VALUE = 'v'.repeat(100)

const PAIRS = Array.from({ length: KEYS }, (_, i) => {
  const key = `key:${String(i).padStart(8, '0')}`
  return (
    `*3\r\n$3\r\nSET\r\n$${key.length}\r\n${key}\r\n$${VALUE.length}\r\n${VALUE}\r\n` +
    `*2\r\n$3\r\nGET\r\n$${key.length}\r\n${key}\r\n`
  )
})
const ANSWER_BYTES = `+OK\r\n$${VALUE.length}\r\n${VALUE}\r\n`.length * (DEPTH / 2)

class Load {
  #sockets
  #sent = 0

  constructor(sockets) {
    this.#sockets = sockets
  }

  static async open(port) {
    const sockets = Array.from({ length: CONNECTIONS }, () => connect(port, '127.0.0.1'))
    await Promise.all(sockets.map((socket) => once(socket.setNoDelay(), 'connect')))
    return new Load(sockets)
  }

  /** Resolves when so many calls are answered, or a few more. @throws Error when an answer is not as it must be. */
  async run(calls) {
    const end = this.#sent + calls
    await Promise.all(this.#sockets.map((socket) => this.#runOne(socket, end)))
  }

  #runOne(socket, end) {
    return new Promise((resolve, reject) => {
      let missing = 0
      const settle = (error) => {
        socket.off('data', take)
        socket.off('close', fail)
        if (error === undefined) resolve()
        else reject(error)
      }
      const fail = () => settle(new Error('the node has closed a connection'))
      const take = (bytes) => {
        missing -= bytes.length
        if (missing < 0) settle(new Error(`not the answer that was expected: ${bytes}`))
        else if (missing === 0) send()
      }
      const send = () => {
        if (this.#sent >= end) {
          settle()
          return
        }
        const from = (this.#sent / 2) % KEYS
        this.#sent += DEPTH
        missing = ANSWER_BYTES
        socket.write(PAIRS.slice(from, from + DEPTH / 2).join(''))
      }
      socket.on('data', take)
      socket.on('close', fail)
      send()
    })
  }

  close() {
    for (const socket of this.#sockets) socket.destroy()
  }
}

module.exports = { Load }
