import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { OutputBudget, OutputShare } from '../../../../kv/src/base/transport/output-budget'
import { ConnectionSlot, UserQuotas } from '../../../../kv/src/cluster/access/user-quotas'
import { KeyService } from '../../../../kv/src/services/keys/key-service'
import { withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import { HttpSession } from '../../../src/protocols/http/exchange/http-session'
import { ask } from './http-client'

const MIB = 1024 * 1024
const READERS = 12

function collectGarbage(): void {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  setFlagsFromString('--no-expose-gc')
  collect()
}

test('http: answers wait for memory: no value is held, or read repeatedly', async () => {
  const values: WeakRef<object>[] = []
  // A spy would keep the results.
  const { read } = KeyService.prototype
  KeyService.prototype.read = async function (...args) {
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
    KeyService.prototype.read = read
  }
})

test('http: memory becomes free within the call that is refused: the answer continues', async () => {
  const timers = { after: () => ({ cancel() {} }), soon() {} }
  const outputBudget = new OutputBudget(MIB, timers)
  const connection = { bufferedBytes: 0, sentBytes: 0 }
  // Its client has read everything, which it notices only when it is asked to trim.
  const holder = { connection, trim: () => other.trim(0), goOn() {}, onStalled() {} }
  const other: OutputShare = new OutputShare(outputBudget, holder, MIB)
  expect(other.admits(MIB, 0)).toBe(true)
  const owner = { timers, outputBudget, outputPauseBytes: MIB, requestMs: 1_000 }
  const stream = { requests: 1 }
  const slot = new ConnectionSlot(new UserQuotas({} as never))
  const session = new HttpSession(
    connection as never,
    stream as never,
    owner as never,
    () => true,
    slot,
  )
  expect(session.hasBudgetFor(MIB / 4)).toBe(false)
  expect(await Promise.race([session.untilBudgetFrees(), 'waits'])).toBeUndefined()
  expect(session.hasBudgetFor(MIB / 4)).toBe(true)
})
