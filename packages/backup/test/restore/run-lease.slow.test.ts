/** A run stalls at one of its requests, loses the record, and goes on after clients have written. */
import { deepOnly, deepTest } from '../../../../test/tiers'
import { FixedDeadline } from '../../../client/src/connection/fixed-deadline'
import { Dispatcher } from '../../../client/src/dispatch/dispatcher'
import type { Internal } from '../../../kv/test/replication/transactions/internals'
import { cancelRestores } from '../../src/restore/cancel-restores'
import { Target } from '../../src/restore/target'
import { fill, plantEndlessLease, type RunOptions, SECRET, Site, textsIn } from './world'

type Process = ReturnType<Site['begin']>['process']
const FILE = Buffer.from('a file')
const { submit } = Dispatcher.prototype

afterEach(() => jest.restoreAllMocks())

const STALLS = {
  frozen: (_: Site, process: Process) => process.pause(),
  asleep: (_: Site, process: Process) => process.suspend('wall'),
  // `writesLate` also sets the wall clock back, as in a virtual machine whose clocks both stop.
  suspended: (_: Site, process: Process) => process.suspend('wall'),
  'cut off': ({ cluster }: Site) => cluster.simulation.cut('restore-1', 'node-0'),
}

const cancel = (site: Site, options = {}) =>
  site.run(cancelRestores(site.client, site.cluster.clientPorts(), options))

/** Runs a command, and interrupts it when it begins to wait for the earlier run. */
async function interrupt(command: (options: RunOptions) => Promise<unknown>) {
  const stop = new AbortController()
  const result = command({ signal: stop.signal, onHandover: () => stop.abort() })
  await expect(result).rejects.toMatchObject({ code: 'CASSIO_ABORTED' })
}

/** Makes the keys, the files, the users and a keyspace's settings differ from the backup. */
async function diverge(site: Site, value: string) {
  const { files, access, keyspaces } = site.client
  await fill(site, 'default', 2, value)
  await fill(site, 'shop', 1, value)
  await site.run(async () => {
    for await (const { key } of files.list()) await files.delete(key)
    for (const { name } of (await access.users()).users) await access.removeUser(name)
    await keyspaces.change('shop', { ttlMs: 9_000_000 })
  })
}

async function stateOf(site: Site) {
  const { users } = await site.run(site.client.access.users())
  const settings = (await site.run(site.client.keyspaces.list())).map(({ ttlMs }) => ttlMs)
  return JSON.stringify([await site.contents(), await textsIn(site, 'shop'), users, settings])
}

/** Stops both clocks of node 0. @returns a function that wakes the node. */
function suspendNode({ cluster }: Site): () => Promise<void> {
  const sinceMs = cluster.simulation.nowMs
  cluster.machine(0).suspend('wall')
  return () => {
    cluster.skewClock(0, Math.floor(sinceMs - cluster.simulation.nowMs))
    cluster.machine(0).wake()
    // The node reads the other nodes' clocks anew.
    return cluster.advance(3_000)
  }
}

/**
 * Stalls a run at the first request of its writing pass for which `isChosen` holds.
 * @param sharesMachine Whether one of three nodes is suspended too. The run reaches only it.
 * @returns whether it has changed anything after `takeOver`; undefined if it was never stalled.
 */
async function writesLate(
  stall: keyof typeof STALLS,
  isChosen: (method: string) => boolean,
  takeOver: (site: Site) => Promise<unknown> = cancel,
  options: RunOptions = {},
  sharesMachine = false,
) {
  await using site = await Site.start(1, { nodes: sharesMachine ? 3 : 1, node: { secret: SECRET } })
  const { client, cluster } = site
  await site.run(client.keyspaces.create('shop'))
  await site.run(Promise.all([client.files.put(FILE), client.access.addUser('ann')]))
  for (const name of ['default', 'shop']) await fill(site, name, 1, 'saved')
  await site.backUp()
  await diverge(site, 'changed')

  let isArmed = false
  const onPass = (kind: string) => {
    isArmed = kind === 'write'
  }
  const { process, result } = site.begin({ ...options, onPass })
  if (sharesMachine) cluster.simulation.partition([['restore-1'], ['node-1', 'node-2']])
  const { clock } = process.ports
  let stalledAtMs = 0
  let wakeNode = async () => {}
  const stalled = new Promise<'stalled'>((resolve) => {
    jest.spyOn(Dispatcher.prototype, 'submit').mockImplementation(function (
      this: Dispatcher,
      call,
    ) {
      if (isArmed && isChosen((call.body as Internal).method ?? 'plain')) {
        isArmed = false
        stalledAtMs = clock.wallMs()
        STALLS[stall](site, process)
        if (sharesMachine) wakeNode = suspendNode(site)
        resolve('stalled')
      }
      return submit.call(this, call)
    })
  })
  if ((await site.run(Promise.race([stalled, result]))) !== 'stalled') return undefined
  if (sharesMachine) await cluster.advance(10_000)
  await takeOver(site)
  await diverge(site, 'acknowledged')
  const before = await stateOf(site)
  site.delayReports()
  await wakeNode()
  if (stall === 'suspended') process.skewClock(Math.floor(stalledAtMs - clock.wallMs()))
  process.resume()
  process.wake()
  if (!sharesMachine) cluster.heal()
  await site.run(result.catch(() => {}))
  await cluster.advance(1_000)
  return (await stateOf(site)) !== before
}

const at = (name: string) => (method: string) => method === name

describe.each(Object.keys(STALLS) as (keyof typeof STALLS)[])('restore: the run is %s', (stall) => {
  const others = ['serial', 'transaction', 'keyspaces', 'access']
  test.each(['plain', ...(stall === 'suspended' ? others : deepOnly(...others))])(
    'at a request (%s), and cancelled: later changes stay',
    async (method) => expect(await writesLate(stall, at(method))).toBe(false),
  )

  deepTest('and its lease never ends: this planted bug is found', async () => {
    plantEndlessLease()
    expect(await writesLate(stall, at('plain'))).toBe(true)
  })
})

describe('restore: a suspended run is cancelled, and then reads the clock of', () => {
  const cancelAndRestart = async (site: Site) => {
    await cancel(site)
    await site.run(site.cluster.restart(0))
  }
  const cases = [
    ['the same node', cancel],
    ['a restarted node', cancelAndRestart],
  ] as const

  test.each(cases)('%s: later changes stay', async (_, takeOver) => {
    expect(await writesLate('suspended', at('serial'), takeOver)).toBe(false)
  })

  test.each(cases)('%s, which moves its lease: this planted bug is found', async (_, takeOver) => {
    const { prototype } = FixedDeadline
    jest.spyOn(prototype, 'covers').mockReturnValue(true)
    jest.spyOn(prototype, 'on').mockImplementation(function (this: FixedDeadline, connection) {
      return connection.nodeTimeAt(this.localMs())
    })
    expect(await writesLate('suspended', at('serial'), takeOver)).toBe(true)
  })
})

describe.each(['access', 'keyspaces'])(
  'restore: a node is suspended with the run (%s)',
  (method) => {
    const changesLate = () => writesLate('suspended', at(method), cancel, {}, true)

    test('and the run is cancelled: later changes stay', async () => {
      expect(await changesLate()).toBe(false)
    })

    deepTest('and its changes do not name the run: this planted bug is found', async () => {
      jest.spyOn(Target.prototype, 'runField', 'get').mockReturnValue({})
      expect(await changesLate()).toBe(true)
    })
  },
)

describe('restore: a run with a long timeout is cut off: later changes stay', () => {
  const restore = (site: Site, options = {}) => site.restore(options)
  deepTest.each([
    ['a cancel', undefined, cancel],
    ['a takeover', undefined, restore],
    ['an interrupted cancel, and its repeat', cancel, cancel],
    ['an interrupted cancel, and a restore', cancel, restore],
    ['an interrupted takeover, and a cancel', restore, cancel],
  ])('after %s', async (_, first, last) => {
    const takeOver = async (site: Site) => {
      if (first) await interrupt((options) => first(site, options))
      await last(site)
    }
    expect(await writesLate('cut off', at('serial'), takeOver, { timeoutMs: 60_000 })).toBe(false)
  })
})

test('restore: the run is frozen for longer than its lease: it renews it, and ends', async () => {
  await using site = await Site.start(1, { node: { secret: SECRET } })
  await fill(site, 'default', 50, 'saved')
  await site.backUp()
  await fill(site, 'default', 60, 'changed')
  const onPass = (kind: string) => {
    if (kind !== 'write') return
    process.pause()
    site.cluster.clientPorts().timers.after(30_000, () => process.resume())
  }
  const { process, result } = site.begin({ onPass })
  expect((await site.run(result)).outcome).toBe('restored')
  expect(Object.values(await textsIn(site, 'default'))).toEqual(Array(50).fill('saved'))
})

test('restore: the node restarts during the writes: it drops no request as late', async () => {
  await using site = await Site.start(1, { node: { secret: SECRET } })
  await fill(site, 'default', 50, 'saved')
  await site.backUp()
  await fill(site, 'default', 60, 'changed')
  const { cluster } = site
  const onPass = (kind: string) => {
    if (kind !== 'write') return
    cluster.kill(0)
    void cluster.restart(0)
  }
  expect((await site.restore({ onPass })).outcome).toBe('restored')
  expect(Object.values(await textsIn(site, 'default'))).toEqual(Array(50).fill('saved'))
  expect((cluster.node(0) as Internal).context.counters.expired).toBe(0)
})

test('restore: its connection keeps being reset: it ends', async () => {
  await using site = await Site.start(1, { node: { secret: SECRET } })
  await fill(site, 'default', 300, 'saved')
  await site.backUp()
  await fill(site, 'default', 300, 'changed')
  const { simulation } = site.cluster
  const { timers } = site.cluster.clientPorts()
  const reset = () => {
    simulation.resetConnections('restore-1', 'node-0')
    timers.after(1_500, reset)
  }
  const onPass = (kind: string) => {
    if (kind !== 'write') return
    simulation.setDistance('restore-1', 'node-0', 100)
    reset()
  }
  expect((await site.restore({ onPass })).outcome).toBe('restored')
  expect(Object.values(await textsIn(site, 'default'))).toEqual(Array(300).fill('saved'))
})
