import { CassioClient } from '@cassiopeia/client'
import type { KeyspaceEdit, KeyspaceList, UsersAnswer } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { deepOnly, deepTest } from '../../../../../test/tiers'
import { Dispatcher } from '../../../../client/src/dispatch/dispatcher'
import { EditMemory } from '../../../src/cluster/access/edit-memory'
import { EDITS_KEPT } from '../../../src/cluster/access/edit-once'
import { failure } from '../../node/support'
import type { Internal } from '../../replication/transactions/internals'
import { type AccessWorld, grant, SECRET, withAccess } from '../access/support'

const CREATE: KeyspaceEdit = { action: 'create', name: 's' }
const DROP: KeyspaceEdit = { action: 'drop', name: 's' }
const PURGE: KeyspaceEdit = { ...DROP, purge: true }
const editId = Buffer.alloc(8, 7)

const leaderOf = (cluster: SimulatedCluster) =>
  [0, 1, 2].findIndex(
    (i) => (insideOf(cluster.node(i)) as Internal).membership.changes.authority.isLeader,
  )

/** Sends one attempt of an edit, as a node that forwards it does. */
function attempt(cluster: SimulatedCluster, edit: KeyspaceEdit, isRepeat: boolean) {
  const node = cluster.node(0) as Internal
  const call = { edit, editId, isRepeat }
  return cluster.run(
    (insideOf(node) as Internal).members.answer('keyspace-edit', call, '', node.nowMs() + 8_000),
  )
}

test.each<[string, KeyspaceEdit[], KeyspaceEdit, KeyspaceEdit]>([
  ['drop of a missing keyspace', [], PURGE, CREATE],
  ['purge of a serving keyspace', [CREATE], { action: 'purge', name: 's' }, DROP],
  ['creation of a present keyspace', [CREATE], CREATE, PURGE],
])('keyspaces: the resent %s is refused: so is its late first attempt', (_, before, edit, next) =>
  withAccess(async (world, cluster) => {
    const list = async () =>
      (await world.call<KeyspaceList>('keyspaces', { action: 'list' })).keyspaces
    for (const each of [{ ...CREATE, name: 'other' }, ...before])
      await world.call('keyspaces', each)
    const { code, message } = await failure(attempt(cluster, edit, true))
    expect(await failure(attempt(cluster, edit, true))).toMatchObject({ code, message })
    await world.call('keyspaces', next)
    const expected = await list()
    expect(await failure(attempt(cluster, edit, false))).toMatchObject({ code: 'CASSIO_REFUSED' })
    await cluster.advance(1_000)
    expect(await list()).toEqual(expected)
  }),
)

test.each([
  ['a grant', { do: 'change-user', name: 'ann', rules: [grant('write')], editId }],
  ['a removal', { do: 'remove-users', names: ['ann'], editId }],
])('access: %s finds no user: its late copy spares the user that is added next', (_, edit) =>
  withAccess(async (world, cluster) => {
    await cluster.advance(5_000)
    await world.call('access', edit).catch(() => {})
    await world.add('ann')
    await world.call('access', edit).catch(() => {})
    const { users } = await world.call<UsersAnswer>('users', null)
    expect(users).toMatchObject([{ name: 'ann', grants: [] }])
  }),
)

test.each<[string, KeyspaceEdit]>([
  ['that the keyspace exists', CREATE],
  ['that it has the setting', { action: 'change', name: 's', ttlMs: 5_000 }],
])('keyspaces: a deposed leader has missed a purge: it does not answer %s', (_, edit) =>
  withAccess(async (world, cluster) => {
    await world.call('keyspaces', { ...CREATE, ttlMs: 5_000 })
    const leader = leaderOf(cluster)
    const others = [0, 1, 2].filter((index) => index !== leader)
    cluster.pause(leader)
    cluster.partition([[leader], others])
    await cluster.advance(15_000)
    await world.call('keyspaces', PURGE, undefined, others[0])
    cluster.resume(leader)
    const error = await failure(world.call('keyspaces', edit, undefined, leader))
    expect(error).toMatchObject({ code: expect.stringMatching(/TIMEOUT|UNAVAILABLE/) })
  }),
)

test.each([
  ['keyspaces', () => CREATE],
  ['access', (i: number) => ({ do: 'add-user', name: 'ann', rules: [grant('read', `${i}`)] })],
])('%s: sixty programs create the same thing: one succeeds, the rest are refused', (method, edit) =>
  withAccess(async (world, cluster) => {
    await cluster.advance(5_000)
    const calls = Array.from({ length: 60 }, (_, i) =>
      world.start(method, edit(i), undefined, i % 3).then(
        () => 'ok',
        ({ code }) => code,
      ),
    )
    const outcomes = await cluster.run(Promise.all(calls))
    expect(outcomes.filter((each) => each !== 'CASSIO_REFUSED')).toEqual(['ok'])
  }),
)

describe('edits: more overtake a late attempt than the map lists', () => {
  afterEach(() => jest.restoreAllMocks())

  /** @returns whether the late attempts have changed users, keyspaces or the restores' record. */
  async function takesEffectAgain(world: AccessWorld, cluster: SimulatedCluster, restarts = false) {
    await cluster.advance(5_000)
    const sinceEpoch = cluster.node(0).epoch
    const idOf = (byte: number) => Buffer.alloc(8, byte)
    const ask = (method: string, call: object, index = 0) => {
      const node = cluster.node(index) as Internal
      const dated = { ...call, sinceEpoch }
      return cluster.run(
        (insideOf(node) as Internal).members.answer(method, dated, '', node.nowMs() + 8_000),
      )
    }
    const run = { run: idOf(4).toString('hex'), after: '', request: 'r', from: 'f', point: 'p' }
    const calls: [string, object][] = [
      ['access', { do: 'change-user', name: 'ann', rules: [grant('write')], editId: idOf(1) }],
      ['access', { do: 'remove-users', names: ['bob'], editId: idOf(2) }],
      ['keyspace-edit', { edit: PURGE, isRepeat: true, editId: idOf(3) }],
      ['restore-report', { action: 'begin', isFull: true, done: 0, position: '', ...run }],
    ]
    await world.add('ann')
    await world.call('keyspaces', { ...CREATE, name: 'other' })
    for (const [method, call] of calls) await ask(method, call).catch(() => {})
    await world.edit({ do: 'remove-users', names: ['ann'] })
    for (const name of ['ann', 'bob']) await world.add(name)
    await world.call('keyspaces', CREATE)
    await ask('restore-report', { action: 'cancel', runs: [run.run] })
    for (let i = 0; i < EDITS_KEPT; i += 1)
      await world.edit({ do: 'remove-users', names: ['x'] }).catch(() => {})

    const leader = leaderOf(cluster)
    const other = (leader + 1) % 3
    cluster.kill(leader)
    if (restarts) for (const index of [0, 1, 2]) await cluster.run(cluster.restart(index))
    await cluster.advance(10_000)
    const state = () => {
      const { access, keyspaces, backups } = cluster.node(other).context.view.map
      return JSON.stringify([access?.users, keyspaces, backups])
    }
    const effects: boolean[] = []
    for (const [method, call] of calls) {
      const before = state()
      await ask(method, call, other).catch(() => {})
      await cluster.advance(1_000)
      effects.push(state() !== before)
    }
    return effects
  }

  test.each<[string, boolean]>([
    ...deepOnly<[string, boolean]>(['the leader changes', false]),
    ['all nodes restart', true],
  ])('and %s: the attempt changes nothing', (_, restarts) =>
    withAccess(async (world, cluster) =>
      expect(await takesEffectAgain(world, cluster, restarts)).toEqual(Array(4).fill(false)),
    ),
  )

  deepTest('and the nodes remember only the map: this planted bug is found', () => {
    jest.spyOn(EditMemory.prototype, 'note').mockReturnValue()
    return withAccess(async (...all) =>
      expect(await takesEffectAgain(...all)).toEqual(Array(4).fill(true)),
    )
  })
})

test('access: the node restarts after many edits: a late copy is refused, new edits are not', () =>
  withAccess(
    async (world, cluster) => {
      await world.add('ann')
      const { contactPoints } = cluster
      const [script, idle, late] = [0, 1, 2].map(
        () => new CassioClient({ contactPoints, secret: SECRET, ports: cluster.clientPorts() }),
      ) as [CassioClient, CassioClient, CassioClient]
      const served = jest.spyOn(cluster.node(0), 'onClientCall')
      const write = { kind: 'write', prefix: 'a/' } as const
      await cluster.run(async () => {
        await Promise.all([script.connect(), idle.connect()])
        await script.access.grant('ann', write)
        for (let n = 0; n < 2 * EDITS_KEPT; n += 1) await script.access.revoke('ann', write)
      })
      const [, copy] = served.mock.calls.find(([method]) => method === 'access')!
      cluster.kill(0)
      await cluster.advance(100)
      void late.connect()
      const edits = [script, idle, late].map(({ access }, n) => access.addUser(`new${n}`))
      await cluster.run(Promise.all([cluster.restart(0), ...edits]))

      const refusal = await failure(world.call('access', copy))
      expect(refusal).toMatchObject({ code: 'CASSIO_STALE_MAP' })
      const { users } = await world.call<UsersAnswer>('users', null)
      expect(users.map(({ grants }) => grants)).toEqual([[], [], [], []])
      await cluster.run(Promise.all([script, idle, late].map((each) => each.disconnect())))
    },
    { nodes: 1 },
  ))

test('access: a restarted leader calls an edit stale: so does the next leader', () =>
  withAccess(async (world, cluster) => {
    await cluster.advance(5_000)
    await world.add('ann')
    const sinceEpoch = cluster.node(0).epoch
    const { contactPoints } = cluster
    const idle = new CassioClient({ contactPoints, secret: SECRET, ports: cluster.clientPorts() })
    await cluster.run(idle.connect())
    for (let n = 0; n <= EDITS_KEPT; n += 1) await world.edit({ do: 'remove-users', names: ['x'] })
    const leader = leaderOf(cluster)
    const { members } = insideOf(cluster.node(leader)) as Internal
    // This is what a restart does to the leader's memory. The other nodes keep theirs.
    members.editor.memory = new EditMemory()
    const edit = { do: 'change-user', name: 'ann', rules: [grant('write')], editId, sinceEpoch }
    const attempt = (isRepeat: boolean) => {
      const node = cluster.node((leader + 1) % 3) as Internal
      const call = { ...edit, isRepeat }
      const answer = (insideOf(node) as Internal).members.answer(
        'access',
        call,
        '',
        node.nowMs() + 20_000,
      )
      return failure(cluster.run(answer))
    }
    expect(await attempt(true)).toMatchObject({ code: 'CASSIO_STALE_MAP', applied: 'unknown' })

    // The idle client's edit is stale too. A slow commit makes the client hedge it.
    const { authority } = (insideOf(cluster.node(leader)) as Internal).membership.changes
    const propose = authority.propose.bind(authority)
    authority.propose = (change: unknown) =>
      cluster.simulation.sleep(150).then(() => propose(change))
    expect(idle.clusterMap().epoch).toBe(sinceEpoch)
    expect(await cluster.run(idle.access.addUser('bob'))).toMatchObject({ pending: [] })
    await cluster.run(idle.disconnect())

    cluster.kill(leader)
    await cluster.advance(10_000)
    expect(await attempt(false)).toMatchObject({ code: 'CASSIO_STALE_MAP', applied: 'none' })
  }))

deepTest('access: an edit is stale, and its first node is silent: each node is asked once', () =>
  withAccess(async (world, cluster) => {
    await cluster.advance(5_000)
    await world.add('ann')
    const { contactPoints } = cluster
    const idle = new CassioClient({ contactPoints, secret: SECRET, ports: cluster.clientPorts() })
    await cluster.run(idle.connect())
    for (let n = 0; n <= EDITS_KEPT; n += 1) await world.edit({ do: 'remove-users', names: ['x'] })
    const leader = leaderOf(cluster)
    const { members } = insideOf(cluster.node(leader)) as Internal
    members.editor.memory = new EditMemory()
    const silent = (leader + 1) % 3
    const prototype = Dispatcher.prototype as Internal
    const { send } = prototype
    let sent = 0
    jest.spyOn(prototype, 'send').mockImplementation(function (this: Internal, ...all: Internal[]) {
      const isFirst = all[0].body.method === 'access' && ++sent === 1
      return send.call(this, all[0], isFirst ? this.pool.nodeAt(contactPoints[silent]) : all[1])
    })
    cluster.pause(silent)

    const error = await failure(cluster.run(idle.access.addUser('bob')))

    expect([error.applied, sent]).toEqual(['unknown', 3])
    cluster.resume(silent)
    await cluster.run(idle.disconnect())
  }).finally(() => jest.restoreAllMocks()),
)

test('keyspaces: bytes as the params: refused without making a field of each byte', () =>
  withAccess(async (world) => {
    const entries = jest.spyOn(Object, 'entries')
    const refusal = await failure(world.call('keyspaces', Buffer.alloc(1_000)))
    expect(refusal).toMatchObject({ code: 'CASSIO_INVALID' })
    expect(entries.mock.calls.some(([object]) => ArrayBuffer.isView(object))).toBe(false)
  }))
