import {
  CELL_STAMP_AT,
  MessageType,
  NONCE_BYTES,
  PREAMBLE,
  PROTOCOL_VERSION,
  pack,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier } from '../../../../../test/tiers'
import { failure } from '../../node/support'
import { cellOf, WireClient } from '../../node/wire-client'
import { grant, passwordOf, withAccess } from './support'

const KEY = Buffer.from('own/1')
/** Different nodes coordinate the atomic operations on these keys. */
const keyOf = (id: number) => Buffer.from(`own/${id}`)
const FOR_EVER = Number.POSITIVE_INFINITY
const tokenAt = (ms: number) => `${Math.floor(ms).toString(16).padStart(12, '0')}${'1'.repeat(20)}`

/** A user's connection on which the test writes the frames itself. */
async function connectAs(cluster: SimulatedCluster, user: string): Promise<WireClient> {
  const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
  const nonce = Buffer.alloc(NONCE_BYTES)
  wire.write(PREAMBLE)
  wire.send(MessageType.HELLO, pack({ protocol: PROTOCOL_VERSION, role: 'client', nonce }))
  wire.send(MessageType.PROOF, pack({ login: { user, password: passwordOf(user) } }))
  await wire.next(MessageType.WELCOME)
  return wire
}

/** Each way in which a client names a time that later stamps must exceed. */
const DOORS: Readonly<Record<string, (wire: WireClient, id: number, ms: number) => void>> = {
  'the stamp of a write': (wire, id, ms) =>
    wire.put(id, cellOf(keyOf(id), 'v', ms), { deadline: FOR_EVER }),
  'the floor of a write': (wire, id, ms) => {
    const cell = cellOf(keyOf(id), 'v')
    cell.writeUIntBE(ms, CELL_STAMP_AT, 6)
    wire.put(id, cell, { deadline: FOR_EVER })
  },
  'the name of an operation': (wire, id, ms) =>
    wire.call(
      id,
      'serial',
      { key: keyOf(id), command: { do: 'del' }, token: tokenAt(ms) },
      FOR_EVER,
    ),
  'the name in a question for an outcome': (wire, id, ms) => {
    const command = { do: 'outcome', token: tokenAt(ms) }
    wire.call(id, 'serial', { key: keyOf(id), command, token: tokenAt(0) }, FOR_EVER)
  },
}

describe('requests of a user that no SDK sends', () => {
  it.each(Object.keys(DOORS))(
    "stamps: %s repeatedly as far ahead as the node accepts: other clients' time is unaffected",
    (door) =>
      withAccess(async (world, cluster) => {
        await world.add('ryan', grant('write', 'own/'))
        // Real clocks always differ a little.
        cluster.skewClock(0, 400)
        await cluster.simulation.advance(3_000)
        const wire = await connectAs(cluster, 'ryan')
        const aheadMs = () => {
          const { wallMs, stampTimeMs } = cluster.node(0).welcome({ role: 'client' } as never)
          return stampTimeMs! - wallMs
        }
        const answers = new Set<string>()
        let id = 0
        for (let round = 0; round < byTier(3, 8); round += 1) {
          for (const moreMs of [9_900, 4_900]) {
            id += 1
            DOORS[door]!(wire, id, Math.floor(cluster.node(0).wallMs() + aheadMs() + moreMs))
            answers.add(`${moreMs} ${/^CASSIO/.test(await wire.answer(id)) ? 'refused' : 'served'}`)
            await cluster.simulation.advance(1_000)
          }
        }
        expect(aheadMs()).toBe(0)
        expect([...answers]).toEqual(['9900 refused', '4900 served'])
      }),
  )

  it('put: a repeat whose name lies before 1970: it is in doubt, and the next put works', () =>
    withAccess(async (world, cluster) => {
      await world.add('ryan', grant('write', 'own/'))
      const wire = await connectAs(cluster, 'ryan')
      const cell = cellOf(KEY, 'v')
      cell.write('000001ffffffffff', CELL_STAMP_AT + 8, 'hex')
      wire.put(1, cell, { deadline: FOR_EVER })
      expect(await wire.answer(1)).toBe('CASSIO_TIMEOUT')
      wire.put(2, cellOf(KEY, 'v'), { deadline: FOR_EVER })
      expect(await wire.answer(2)).toBe('written')
    }))

  it('serial: a name, stamp or fence in a list instead of a text: refused as malformed', () =>
    withAccess(async (world, cluster) => {
      await world.add('ryan', grant('write', 'own/'))
      const login = await world.logIn('ryan')
      const token = tokenAt(cluster.node(0).wallMs())
      const commands = [
        { do: 'outcome', token: [token] },
        { do: 'del', when: { stamp: [token] } },
        { do: 'del', when: { fence: [token.slice(0, 16)] } },
      ]
      for (const command of commands) {
        const error = await failure(world.call('serial', { key: KEY, command, token }, login))
        expect(error.code).toBe('CASSIO_INVALID')
      }
    }))

  it('members: a client fakes the number of forwards: the nodes use their own count', () =>
    withAccess(async (world, cluster) => {
      await world.add('ryan', grant('metrics'))
      for (const index of [0, 1, 2]) {
        const login = await world.logIn('ryan', passwordOf('ryan'), index)
        const answer = await world.call('members', { action: 'progress', hops: 9 }, login, index)
        expect(answer).toMatchObject({ epoch: cluster.node(index).epoch })
      }
    }))
})
