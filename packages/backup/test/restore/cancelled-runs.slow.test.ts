/** `restore --cancel` meets a run that is in the middle of a write, or the next restore. */
import { Dispatcher } from '../../../client/src/dispatch/dispatcher'
import type { Internal } from '../../../kv/test/replication/transactions/internals'
import { SchemaService } from '../../../tables/src/schema/schema-service'
import { TableWorld } from '../../../tables/test/cql/cluster'
import { cancelRestores } from '../../src/restore/cancel-restores'
import { FileRestorer } from '../../src/restore/file-restorer'
import { LeaseGuard } from '../../src/restore/lease-guard'
import { Target } from '../../src/restore/target'
import { TableRestorer } from '../../src/tables/table-restorer'
import { fill, type RunOptions, SECRET, Site, textsIn } from './world'

const KEYS = 50

afterEach(() => jest.restoreAllMocks())

const startSite = () => Site.start(1, { node: { secret: SECRET, repairLagMs: 100 } })
const cancel = ({ client, cluster }: Site) => cancelRestores(client, cluster.clientPorts())
const failingRun = (site: Site, options?: RunOptions) =>
  site.begin(options).result.catch(({ code }) => code)

/** Calls `action` just before the method's next call, and then resolves. */
function beforeCall(prototype: object, method: string, action = () => {}): Promise<void> {
  const methods = prototype as Record<string, (...call: unknown[]) => unknown>
  const original = methods[method]!
  return new Promise((resolve) => {
    jest.spyOn(methods, method).mockImplementationOnce(function (this: object, ...call) {
      action()
      resolve()
      return original.apply(this, call)
    })
  })
}

test.each([
  ['overwrites', KEYS],
  ['deletes', 0],
])('restore --cancel: the job is cut off while it %s: later writes stay', async (_, saved) => {
  await using site = await startSite()
  const { cluster } = site
  await fill(site, 'default', saved, 'saved')
  await site.backUp()
  await fill(site, 'default', KEYS, 'changed')
  await cluster.advance(10_000)
  const cut = () => cluster.simulation.cut('restore-1', 'node-0')
  const isCut = beforeCall(LeaseGuard.prototype, 'change', cut)
  const outcome = failingRun(site)
  await site.run(isCut)
  await site.run(cancel(site))
  await fill(site, 'default', KEYS, 'acknowledged')
  cluster.heal()
  expect(await site.run(outcome)).toBe('CASSIO_REFUSED')
  expect(Object.values(await textsIn(site, 'default'))).toEqual(Array(KEYS).fill('acknowledged'))
})

test('restore --cancel: the job uploads a file: a later delete stays', async () => {
  await using site = await startSite()
  const { files } = site.client
  const content = Buffer.alloc(700_000, 'two chunks')
  const { key } = await site.run(files.put(content))
  await site.backUp()
  await site.run(files.delete(key))
  const isUploading = beforeCall(FileRestorer.prototype, 'upload')
  const outcome = failingRun(site, {
    reportEveryMs: 60_000,
    alter: (point) => ({
      ...point,
      async *chunksOf(upload) {
        await site.cluster.simulation.sleep(20_000)
        yield* point.chunksOf(upload)
      },
    }),
  })
  await site.run(isUploading)
  await site.run(cancel(site))
  await site.run(files.put(content))
  await site.run(files.delete(key))
  expect(await site.run(outcome)).toBe('CASSIO_REFUSED')
  expect(await site.contents()).toEqual({})
})

test('restore --cancel: the next restore begins while it waits: that restore ends', async () => {
  await using site = await startSite()
  const { cluster } = site
  await site.run(site.client.keyspaces.create('shop'))
  const cql = new TableWorld(cluster, { password: SECRET })
  await cql.run('CREATE TABLE shop.t (k int PRIMARY KEY)').finally(() => cql.close())
  await site.backUp()
  const { replace } = TableRestorer.prototype
  const spy = jest.spyOn(TableRestorer.prototype, 'replace')
  spy.mockRejectedValueOnce(new Error('interrupted'))
  await expect(site.restore()).rejects.toThrow('interrupted')
  const cancelled = cancel(site)
  await cluster.advance(300)
  spy.mockImplementationOnce(function (this: TableRestorer) {
    return cancelled.then(() => replace.call(this))
  })
  expect((await site.restore()).outcome).toBe('restored')
})

test('restore --cancel: the job begins a hidden table during the wait: none is left', async () => {
  await using site = await startSite()
  const { cluster } = site
  await site.run(site.client.keyspaces.create('shop'))
  const cql = new TableWorld(cluster, { password: SECRET })
  await cql.run('CREATE TABLE shop.t (k int PRIMARY KEY)').finally(() => cql.close())
  await site.backUp()
  const { submit } = Dispatcher.prototype
  let cancelled: Promise<number> | undefined
  // The job freezes with its request on the way out, and wakes within its lease.
  const isFrozen = new Promise<void>((resolve) => {
    jest.spyOn(Dispatcher.prototype, 'submit').mockImplementation(function (
      this: Dispatcher,
      call,
    ) {
      const { method, params } = call.body as Internal
      if (method === 'restore-tables' && params.action === 'begin' && cancelled === undefined) {
        process.pause()
        const onHandover = () => process.resume()
        cancelled = cancelRestores(site.client, cluster.clientPorts(), { onHandover })
        resolve()
      }
      return submit.call(this, call)
    })
  })
  const edits = jest.spyOn(SchemaService.prototype, 'changeForRestore')
  const { process, result } = site.begin()
  const outcome = result.catch(({ code }) => code)
  jest.spyOn(TableRestorer.prototype, 'replace').mockRejectedValue(new Error('interrupted'))
  await site.run(isFrozen)
  expect(await site.run(cancelled!)).toBe(1)
  await site.run(outcome)
  expect(edits.mock.calls.map(([{ action }]) => action)).toContain('fill')
  expect(await site.run(cancel(site))).toBe(0)
})

test('restore --cancel: it ends while the next restore compares: that restore ends', async () => {
  await using site = await startSite()
  await fill(site, 'default', KEYS, 'saved')
  await site.backUp()
  await fill(site, 'default', KEYS, 'changed')
  jest.spyOn(LeaseGuard.prototype, 'change').mockRejectedValueOnce(new Error('interrupted'))
  await expect(site.restore()).rejects.toThrow('interrupted')
  const cancelled = cancel(site)
  await site.cluster.advance(300)
  await site.restore({ confirm: () => cancelled.then(() => true) })
  expect(Object.values(await textsIn(site, 'default'))).toEqual(Array(KEYS).fill('saved'))
})

describe('restore --cancel: a request is in flight', () => {
  test('the job of another user than root is cut off: later writes stay', async () => {
    await using site = await startSite()
    const { cluster, client } = site
    await fill(site, 'default', KEYS, 'saved')
    await site.backUp()
    await fill(site, 'default', KEYS, 'changed')
    const grants = [{ kind: 'write', prefix: '' }, { kind: 'files' }] as const
    await site.run(client.access.addUser('ann', { password: 'p', grants }))
    const cut = () => cluster.simulation.cut('restore-1', 'node-0')
    const isCut = beforeCall(LeaseGuard.prototype, 'change', cut)
    const login = { user: 'ann', password: 'p', tls: { ca: await cluster.ca() } }
    const outcome = failingRun(site, { login })
    await site.run(isCut)
    await site.run(cancel(site))
    await fill(site, 'default', KEYS, 'acknowledged')
    cluster.heal()
    await site.run(outcome)
    expect(Object.values(await textsIn(site, 'default'))).not.toContain('saved')
  })

  test('the job is cut off while it restores users: a later removal stays', async () => {
    await using site = await startSite()
    const { cluster, client } = site
    await site.run(client.access.addUser('ann'))
    await site.backUp()
    const { retried } = Target.prototype
    const isCut = new Promise<void>((resolve) => {
      jest.spyOn(Target.prototype, 'retried').mockImplementation(function (this: Target, call) {
        if (/sender.send/.test(String(call))) {
          cluster.simulation.cut('restore-1', 'node-0')
          resolve()
        }
        return retried.call(this, call)
      })
    })
    const outcome = failingRun(site)
    await site.run(isCut)
    await site.run(cancel(site))
    await site.run(client.access.removeUser('ann'))
    cluster.heal()
    await site.run(outcome)
    expect((await site.run(client.access.users())).users).toEqual([])
  })
})
