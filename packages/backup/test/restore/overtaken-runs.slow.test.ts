/** A run of a restore goes on after another run has taken over, or after it was cancelled. */
import { CqlLevel } from '@cassiopeia/cql'
import { TableRestores } from '../../../tables/src/restore/table-restores'
import { TableWorld } from '../../../tables/test/cql/cluster'
import { cancelRestores } from '../../src/restore/cancel-restores'
import { fill, type RunOptions, SECRET, Site } from './world'

const node = { secret: SECRET, repairLagMs: 100 }

afterEach(() => jest.restoreAllMocks())

async function query({ cluster }: Site, text: string) {
  const cql = new TableWorld(cluster, { password: SECRET })
  return cql.run(text, [], { level: CqlLevel.QUORUM }).finally(() => cql.close())
}

/** Returns an empty cluster whose repository has the keys k0 to k4, and a table with one row. */
async function emptySite() {
  await using old = await Site.start(1, { node })
  await fill(old, 'default', 5, 'saved')
  await old.run(old.client.keyspaces.create('shop'))
  await query(old, 'CREATE TABLE shop.t (k int PRIMARY KEY)')
  await query(old, 'INSERT INTO shop.t (k) VALUES (1)')
  await old.backUp()
  const site = await Site.start(2, { nodes: 3, node }, old)
  await site.cluster.advance(20_000)
  return site
}

function latch() {
  let resolve!: () => void
  const promise = new Promise<void>((done) => {
    resolve = done
  })
  return { promise, resolve }
}

/** Begins a run whose bucket stalls in the pass that writes. The result lets it go on. */
async function stalledRun(site: Site, options: RunOptions) {
  const [stalled, released] = [latch(), latch()]
  let isWriting = false
  const { result } = site.begin({
    ...options,
    onPass: (kind) => {
      isWriting = kind === 'write'
    },
    alter: (point) => ({
      ...point,
      async *cells(range) {
        if (isWriting) stalled.resolve()
        if (isWriting) await released.promise
        yield* point.cells(range)
      },
    }),
  })
  const outcome = result.catch(({ code }) => code)
  await site.run(stalled.promise)
  return async () => {
    released.resolve()
    expect(await site.run(outcome)).toBe('CASSIO_REFUSED')
  }
}

describe('restore --once: a second job overtakes the first', () => {
  test('the first spares the keys that are written after the end', async () => {
    await using site = await emptySite()
    const finish = await stalledRun(site, { isOnce: true })
    await site.restore({ isOnce: true })
    await site.run(site.client.set('k0', 'acknowledged'))
    await finish()
    expect(await site.run(site.client.get('k0'))).toBe('acknowledged')
  })

  test('the first spares the rows that are written after the end', async () => {
    await using site = await emptySite()
    const finish = await stalledRun(site, { isOnce: true })
    await site.restore({ isOnce: true })
    await query(site, 'INSERT INTO shop.t (k) VALUES (2)')
    await finish()
    expect(await query(site, 'SELECT k FROM shop.t')).toHaveLength(2)
  })
})

test('restore --cancel: the job goes on: it spares later rows and keys', async () => {
  await using site = await emptySite()
  await site.restore()
  const finish = await stalledRun(site, {})
  await site.run(cancelRestores(site.client, site.cluster.clientPorts()))
  await query(site, 'INSERT INTO shop.t (k) VALUES (2)')
  await site.run(site.client.set('new', 'acknowledged'))
  await finish()
  const rows = await query(site, 'SELECT k FROM shop.t')
  expect([rows.length, await site.run(site.client.get('new'))]).toEqual([2, 'acknowledged'])
})

test('restore --cancel: its call for tables arrives again: the next restore goes on', async () => {
  await using site = await emptySite()
  await site.restore()
  const { answer } = TableRestores.prototype
  let late: (() => Promise<unknown>) | undefined
  jest.spyOn(TableRestores.prototype, 'answer').mockImplementation(async function (
    this: TableRestores,
    ...call
  ) {
    const { action } = call[0] as { action: string }
    if (action === 'cancel') late = () => answer.apply(this, call)
    if (action === 'switch') await late!()
    return answer.apply(this, call)
  })
  await site.run(cancelRestores(site.client, site.cluster.clientPorts()))
  expect((await site.restore()).outcome).toBe('restored')
})
