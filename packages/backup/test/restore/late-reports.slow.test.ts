import { sleep } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { insideOf } from '../../../../test/inside'
import { Dispatcher } from '../../../client/src/dispatch/dispatcher'
import type { Internal } from '../../../kv/test/replication/transactions/internals'
import { cancelRestores } from '../../src/restore/cancel-restores'
import { fill, SECRET, Site } from './world'

const node = { secret: SECRET }
const BEGIN = {
  ...{ action: 'begin', isFull: true, after: '', run: '0123456789abcdef' },
  ...{ request: 'r', from: 'f', point: 'p', done: 0, position: '' },
}
const outcomeOf = (work: Promise<Internal>) =>
  work.then(
    ({ outcome }) => outcome,
    ({ code }) => code,
  )

/** Returns an empty cluster whose repository has the keys k0 to k4. */
async function emptySite(nodes: number) {
  const old = await Site.start(1, { node })
  await fill(old, 'default', 5, 'saved')
  await old.backUp()
  const site = await Site.start(2, { nodes, node }, old)
  await old.cluster.close()
  await site.cluster.advance(20_000)
  return site
}

test('restore --once: a deposed leader has missed its end: it does not run again', async () => {
  await using site = await emptySite(3)
  const { cluster, client } = site
  const leader = [0, 1, 2].findIndex(
    (i) => insideOf(site.cluster.node(i)).membership.changes.authority.isLeader,
  )
  const onPass = (kind: string) => {
    if (kind !== 'write') return
    cluster.pause(leader)
    cluster.partition([[leader], [0, 1, 2].filter((index) => index !== leader)])
  }
  await site.restore({ isOnce: true, onPass })
  await site.run(client.set('k0', 'acknowledged'))
  cluster.resume(leader)
  cluster.clientPorts().timers.after(1_000, () => cluster.heal())
  const login = { secret: SECRET, contactPoints: [cluster.contactPoints[leader]!] }
  expect(await outcomeOf(site.restore({ isOnce: true, login }))).toBe('done-before')
  expect(await site.run(client.get('k0'))).toBe('acknowledged')
})

test('restore --once: one job ends while another opens its point: later writes stay', async () => {
  await using site = await emptySite(1)
  const { timers } = site.cluster.clientPorts()
  let second!: Promise<string>
  await site.restore({
    isOnce: true,
    alter: (point) => ({
      ...point,
      async *cells(options) {
        yield* point.cells(options)
        await sleep(timers, 1_000)
      },
    }),
    onPass: (kind) => {
      const alter = (point: Internal) => sleep(timers, 10_000).then(() => point)
      if (kind === 'write') second = outcomeOf(site.begin({ isOnce: true, alter }).result)
    },
  })
  await site.run(site.client.set('k0', 'acknowledged'))
  expect(await site.run(second)).toBe('CASSIO_REFUSED')
  expect(await site.run(site.client.get('k0'))).toBe('acknowledged')
})

test('restore: copies of begin and cancel arrive late: neither has an effect', async () => {
  await using site = await emptySite(1)
  const { members } = insideOf(site.cluster.node(0)) as Internal
  const answer = jest.spyOn(members, 'answer')
  const send = (report: unknown) =>
    members.answer('restore-report', report, '', site.cluster.node(0).nowMs() + 8_000)
  await site.run(send(BEGIN))
  await site.run(cancelRestores(site.client, site.cluster.clientPorts()))
  const [, cancel] = answer.mock.calls.find(([, report]: Internal) => report.action === 'cancel')!
  expect(await site.run(outcomeOf(send(BEGIN)))).toBe('CASSIO_REFUSED')
  const onPass = (kind: string) => kind === 'write' && send(cancel)
  expect(await outcomeOf(site.restore({ onPass }))).toBe('restored')
})

test('restore --once: a full disk holds up another change: it still answers', async () => {
  await using site = await emptySite(1)
  await site.restore({ isOnce: true })
  const { faults } = site.cluster.machine(0).disk
  faults.quotaBytes = 1
  expect(await outcomeOf(site.run(site.client.access.addUser('ann')))).toBe('CASSIO_TIMEOUT')
  expect(await outcomeOf(site.restore({ isOnce: true }))).toBe('done-before')
  faults.quotaBytes = Number.POSITIVE_INFINITY
})

test('restore: the answer to its change of users is lost: a later removal stays', async () => {
  await using site = await Site.start(1, { node: { secret: SECRET } })
  const { access } = site.client
  await site.run(access.addUser('ann'))
  await site.backUp()
  const { submit } = Dispatcher.prototype
  const spy = jest.spyOn(Dispatcher.prototype, 'submit')
  spy.mockImplementation(async function (this: Dispatcher, call) {
    const answer = await submit.call(this, call)
    const { method, params } = call.body as Internal
    if (method !== 'access' || params.do !== 'restore-users') return answer
    spy.mockRestore()
    await access.removeUser('ann')
    throw new CassioError('CASSIO_TIMEOUT', 'the answer is lost', { applied: 'unknown' })
  })
  expect((await site.restore()).outcome).toBe('restored')
  expect((await site.run(access.users())).users).toEqual([])
})

describe('restore: a change of a quota is sent again', () => {
  const SAVED_BYTES = 2 ** 30

  async function withQuota(): Promise<Site> {
    const site = await Site.start(1, { node: { secret: SECRET } })
    await site.run(site.client.keyspaces.create('shop', { quotaBytes: SAVED_BYTES }))
    await fill(site, 'shop', 5, 'old')
    await site.backUp()
    await fill(site, 'shop', 5, 'new')
    return site
  }

  const quotaOf = async (site: Site) =>
    (await site.run(site.client.keyspaces.list())).at(-1)!.quotaBytes

  test('the first attempt to lift it arrives last: the saved quota stays', async () => {
    await using site = await withQuota()
    const { members } = insideOf(site.cluster.node(0)) as Internal
    const answer = members.answer.bind(members)
    let release: (() => void) | undefined
    let late: Promise<unknown> | undefined
    const isHeld = new Promise<void>((onHeld) => {
      members.answer = async (method: string, call: Internal, ...rest: unknown[]) => {
        if (method === 'keyspace-edit' && release === undefined) {
          await new Promise<void>((resolve) => {
            release = resolve
            onHeld()
          })
        }
        const result = await answer(method, call, ...rest)
        if (call.edit?.quotaBytes === SAVED_BYTES) release!()
        return result
      }
    })
    const { submit } = Dispatcher.prototype
    const spy = jest.spyOn(Dispatcher.prototype, 'submit')
    spy.mockImplementation(async function (this: Dispatcher, call) {
      if ((call.body as Internal).params?.action !== 'change') return submit.call(this, call)
      spy.mockRestore()
      late = submit.call(this, call).catch(() => {})
      await isHeld
      throw new CassioError('CASSIO_CONNECTION', 'the connection is lost', { applied: 'unknown' })
    })
    expect((await site.restore()).outcome).toBe('restored')
    await site.run(late!)
    expect(await quotaOf(site)).toBe(SAVED_BYTES)
  })

  test('the answer to the last change is lost: a later quota stays', async () => {
    await using site = await withQuota()
    const { submit } = Dispatcher.prototype
    const spy = jest.spyOn(Dispatcher.prototype, 'submit')
    spy.mockImplementation(async function (this: Dispatcher, call) {
      const answer = await submit.call(this, call)
      if ((call.body as Internal).params?.quotaBytes !== SAVED_BYTES) return answer
      spy.mockRestore()
      await site.client.keyspaces.change('shop', { quotaBytes: 8 * SAVED_BYTES })
      throw new CassioError('CASSIO_TIMEOUT', 'the answer is lost', { applied: 'unknown' })
    })
    expect((await site.restore()).outcome).toBe('restored')
    expect(await quotaOf(site)).toBe(8 * SAVED_BYTES)
  })
})
