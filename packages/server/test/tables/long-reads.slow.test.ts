import { withTables } from './cluster'

const upTo = (length: number) => Array.from({ length }, (_, at) => at)

test('select: columns are added and written while it reads: it succeeds', async () => {
  const schema = ['CREATE TABLE t (k int PRIMARY KEY, v int)']
  await withTables({ schema }, async ({ session }, cluster) => {
    const keys = [upTo(300)]
    await cluster.run(session.run('UPDATE t SET v = 1 WHERE k IN ?', keys))
    let added = 0
    const migrate = async () => {
      for (; added < 12; added += 1) {
        await session.run(`ALTER TABLE t ADD v${added} int`)
        await session.run(`UPDATE t SET v${added} = 1 WHERE k = 299`)
      }
    }
    const read = async () => {
      while (added < 12) {
        expect(await session.run('SELECT v FROM t WHERE k IN ?', keys)).toHaveLength(300)
      }
    }
    await cluster.run(Promise.all([read(), migrate()]))
  })
})
