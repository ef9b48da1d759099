/** Loads that fill a node's budgets. Each runs until `run.isOver`, and counts in `run.attempt`. */
const { connect } = require('node:net')
const { setTimeout: sleep } = require('node:timers/promises')
const { storedKey, Values } = require('../../common/keys')

const MIB = 2 ** 20
const LARGE_KEYS = 400
const small = new Values(200)
const large = new Values(MIB - 1_024)
const largeKey = (i) => `large/${i % LARGE_KEYS}`

const LOADS = {
  'small writes': (run) => {
    let next = 0
    return run.loop(2_048, run.sdk(), (client) => client.set(storedKey(next), small.at(next++)))
  },

  'values of 1 MiB': (run) => {
    let next = 0
    const set = (client) => client.set(largeKey(next), large.at(next++))
    const put = async () => {
      const body = large.at(next)
      const answer = await fetch(`http://${run.address}/v1/keys/${largeKey(next++)}`, {
        method: 'PUT',
        body,
      })
      await answer.arrayBuffer()
      if (!answer.ok) throw new Error(`HTTP ${answer.status}`)
    }
    return Promise.all([
      ...times(24, () => run.loop(8, run.redis(), set)),
      ...times(8, () => run.loop(8, run.sdk(), set)),
      run.loop(16, undefined, put),
    ])
  },

  'reads of those': (run) => {
    let next = 0
    return Promise.all(
      times(32, () => run.loop(8, run.redis(), (client) => client.getBuffer(largeKey(next++)))),
    )
  },

  'unread answers': async (run) => {
    const [host, port] = run.address.split(':')
    const sockets = times(300, (i) => {
      const socket = connect({ host, port }).on('error', () => {})
      socket.pause().write(times(50, (j) => `GET ${largeKey(7 * i + j)}\r\n`).join(''))
      return socket
    })
    await run.loop(1, run.redis(), (client) => client.ping().then(() => sleep(100)))
    for (const socket of sockets) socket.destroy()
  },

  scans: (run) =>
    Promise.all(
      times(16, (i) =>
        run.loop(2, run.sdk(), async (client) => {
          for await (const _ of client.scan({ prefix: i % 2 === 0 ? 'key:' : 'large/' })) {
            if (run.isOver) return
          }
        }),
      ),
    ),

  'transactions and scripts': (run) => {
    let next = 0
    const transaction = (client) => {
      const multi = client.multi()
      for (let i = 0; i < 3; i += 1) multi.set(largeKey(next), large.at(next++))
      return multi.exec()
    }
    const script = (client) => client.eval("return #string.rep('x', 1000000)", 0)
    return Promise.all([
      ...times(16, () => run.loop(1, run.redis(), transaction)),
      run.loop(1, run.redis(), script),
    ])
  },
}

const times = (count, make) => Array.from({ length: count }, (_, i) => make(i))

module.exports = { LOADS }
