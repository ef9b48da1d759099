/** The calls that begin and end the fillings of a restore, if answers are lost or late. */

import { CqlLevel } from '@cassiopeia/cql'
import { insideOf } from '../../../../test/inside'
import { deepTest } from '../../../../test/tiers'
import { SchemaService } from '../../../tables/src/schema/schema-service'
import { TableWorld } from '../../../tables/test/cql/cluster'
import { SECRET, Site } from '../restore/world'

const TABLE = { keyspace: 'shop', table: 't' }

afterEach(() => jest.restoreAllMocks())

type Run = (...statements: string[]) => Promise<Record<string, unknown>[]>

async function withTable(nodes: number, body: (site: Site, run: Run) => Promise<void>) {
  const node = { secret: SECRET, repairLagMs: 100, partitionBits: 10 }
  const site = await Site.start(1, { nodes, node })
  const cql = new TableWorld(site.cluster, { password: SECRET })
  const run: Run = async (...statements) => {
    let rows: Record<string, unknown>[] = []
    for (const text of statements) rows = await cql.run(text, [], { level: CqlLevel.QUORUM })
    return rows
  }
  try {
    await site.run(site.client.keyspaces.create('shop'))
    await run('CREATE TABLE shop.t (k int PRIMARY KEY)', 'INSERT INTO shop.t (k) VALUES (1)')
    await body(site, run)
  } finally {
    cql.close()
    await site.cluster.close()
  }
}

/** Runs `step` after each edit that makes fillings, before the node answers. Counts from 1. */
function afterFill(step: (count: number, service: SchemaService) => Promise<unknown>): void {
  const { changeForRestore } = SchemaService.prototype
  let count = 0
  jest.spyOn(SchemaService.prototype, 'changeForRestore').mockImplementation(async function (
    this: SchemaService,
    ...all
  ) {
    const answer = await changeForRestore.apply(this, all)
    if (all[0].action === 'fill') await step(++count, this)
    return answer
  })
}

test('restore, tables: the node dies before it answers begin: the restore goes on', () =>
  withTable(3, async (site, run) => {
    const { cluster } = site
    await site.backUp()
    await run('TRUNCATE shop.t')
    const schemas = [0, 1, 2].map((i) => insideOf(cluster.node(i)).tables.load().schema)
    afterFill(async (count, service) => {
      if (count > 1) return
      cluster.kill(schemas.indexOf(service))
      await new Promise(() => {})
    })
    await site.restore(TABLE)
    expect(await run('SELECT k FROM shop.t')).toEqual([{ k: 1 }])
  }))

test('restore, tables: another begins before begin is answered: the rows are of one point', () =>
  withTable(1, async (site, run) => {
    const first = await site.backUp()
    await site.cluster.advance(5_000)
    await run('TRUNCATE shop.t', 'INSERT INTO shop.t (k) VALUES (2)')
    const second = await site.backUp()
    await run('TRUNCATE shop.t')
    // A node waits up to 3 s here for a member that hangs.
    let onSecondFill = () => {}
    const secondFill = new Promise<void>((resolve) => {
      onSecondFill = resolve
    })
    let other: Promise<unknown> | undefined
    afterFill(async (count) => {
      if (count > 1) return onSecondFill()
      other = site.begin({ ...TABLE, atMs: second.point.takenAtMs }).result.catch(() => {})
      await Promise.race([secondFill, other])
    })
    await site.run(async () => {
      await site.begin({ atMs: first.point.takenAtMs }).result.catch(() => {})
      await other
    })
    expect(await run('SELECT k FROM shop.t')).toHaveLength(1)
  }))

test.each(['arrives', 'is lost'])(
  'restore, tables: a table is created just before begin, whose answer %s: it goes on',
  (answer) =>
    withTable(3, async (site, run) => {
      await site.backUp()
      await run('TRUNCATE shop.t')
      const cql = new TableWorld(site.cluster, { password: SECRET })
      const session = cql.newSession([0])
      const { changeForRestore } = SchemaService.prototype
      let count = 0
      jest.spyOn(SchemaService.prototype, 'changeForRestore').mockImplementation(async function (
        this: SchemaService,
        ...all
      ) {
        if (all[0].action === 'fill' && ++count === 1) {
          await session.run('CREATE TABLE shop.other (k int PRIMARY KEY, v int)')
        }
        return changeForRestore.apply(this, all)
      })
      const { decide } = SchemaService.prototype
      jest.spyOn(SchemaService.prototype, 'decide').mockImplementation(async function (
        this: SchemaService,
        call,
        propose,
      ) {
        const first = await decide.call(this, call, propose)
        return answer === 'arrives'
          ? first
          : decide.call(this, { ...call, isRepeat: true }, propose)
      })
      await site.restore(TABLE).finally(() => cql.close())
      expect(await run('SELECT k FROM shop.t')).toEqual([{ k: 1 }])
    }),
)

deepTest('restore, tables: a quorum misses the switch: the restore ends only when it is back', () =>
  withTable(5, async (site, run) => {
    const { cluster } = site
    await site.backUp()
    await run('TRUNCATE shop.t')
    const services = [0, 1, 2, 3, 4].map((i) => insideOf(cluster.node(i)).tables.load())
    const { changeForRestore } = SchemaService.prototype
    let state = 'filling'
    const edits = jest.spyOn(SchemaService.prototype, 'changeForRestore')
    edits.mockImplementation(function (this: SchemaService, ...all) {
      if (all[0].action === 'switch' && state === 'filling') {
        const isNeeded = (at: number) =>
          services[at]!.schema === this || services[at]!.parts.membership.changes.authority.isLeader
        const far = [...services.keys()].filter((at) => !isNeeded(at)).slice(-2)
        cluster.partition([[...services.keys()].filter((at) => !far.includes(at)), far])
        state = 'cut'
        cluster.clientPorts().timers.after(20_000, () => {
          cluster.heal()
          state = 'healed'
        })
      }
      return changeForRestore.apply(this, all)
    })
    await site.restore(TABLE)
    expect(state).toBe('healed')
    expect(edits.mock.calls.length).toBeLessThan(20)
    await cluster.advance(15_000)
    expect(await run('SELECT k FROM shop.t')).toEqual([{ k: 1 }])
  }),
)
