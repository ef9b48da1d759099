import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { Keyspace } from '../../src/keyspace/keyspace'
import { withCluster } from '../node/support'
import { WireClient } from '../node/wire-client'
import { ask } from './http-client'

const MIB = 1024 * 1024
const READERS = 12

function collectGarbage(): void {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  setFlagsFromString('--no-expose-gc')
  collect()
}

test('http: answers wait for memory: no value is kept, or read over and over', async () => {
  const values: WeakRef<object>[] = []
  // A spy would keep the results.
  const { read } = Keyspace.prototype
  Keyspace.prototype.read = async function (...args) {
    const found = await read.apply(this, args)
    if (found !== undefined) values.push(new WeakRef(found))
    return found
  }
  try {
    await withCluster({ nodes: 1, node: { answerBytesMax: 2 * MIB } }, async (cluster) => {
      await ask(cluster, 'PUT', '/v1/keys/k', { body: Buffer.alloc(MIB) })
      for (let i = 0; i < READERS; i += 1) {
        const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
        wire.pause()
        wire.write(Buffer.from('GET /v1/keys/k HTTP/1.1\r\nHost: localhost\r\n\r\n'))
      }
      await cluster.advance(200)
      // A WeakRef keeps its target until the end of the turn.
      await new Promise(setImmediate)
      collectGarbage()
      expect(values.length).toBeGreaterThanOrEqual(READERS)
      expect(values.length).toBeLessThan(10 * READERS)
      expect(values.filter((value) => value.deref()).length).toBeLessThan(READERS / 3)
    })
  } finally {
    Keyspace.prototype.read = read
  }
})
