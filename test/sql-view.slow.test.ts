import { CassioClient } from '@cassiopeia/client'
import { sleep } from '@cassiopeia/env'
import { startCluster } from '@cassiopeia/server'
import { sqlite } from '@cassiopeia/sql'

const SCHEMA = 'CREATE TABLE apps (id TEXT PRIMARY KEY, state TEXT) STRICT'

test('sql: a view in the process: reads, writes and follows; answers while it is cut off', async () => {
  const cluster = await startCluster({ nodes: 3, simulated: true, seed: 'sql view' })
  const ports = cluster.clientPorts('app')
  const client = new CassioClient({ contactPoints: cluster.contactPoints, ports })
  await cluster.run(async () => {
    await client.connect()
    await client.set('sql/.schema', SCHEMA)
    await client.set('user/1', { name: 'Ada' })
    await expect(client.sql.view(undefined as never)).rejects.toThrow('cassiopeia/sql')
    await expect(client.sql.view(sqlite, { bytesMax: 0 })).rejects.toThrow('bytesMax')
    const view = await client.sql.view(sqlite, { tables: { users: 'user/' } })
    expect(view.query('SELECT name FROM users')).toEqual([{ name: 'Ada' }])

    const events = view.subscribe('SELECT * FROM apps WHERE id = ?', ['a'])
    expect((await events.next()).value).toMatchObject({ type: 'rows', rows: [] })
    const { runs } = await view.write(['INSERT INTO apps VALUES (?, ?)', ['a', 'on']])
    expect([runs, await client.get('sql/apps/a')]).toEqual([1, { id: 'a', state: 'on' }])
    expect((await events.next()).value).toMatchObject({ type: 'insert', row: { state: 'on' } })
    await client.set('sql/apps/a', { id: 'a', state: 'off' })
    expect((await events.next()).value).toMatchObject({ type: 'update', before: { state: 'on' } })
    expect((await view.write("UPDATE apps SET state = state || '!'")).runs).toBe(1)
    await events.next()
    await expect(view.subscribe('SELECT nothing').next()).rejects.toThrow('syntax error')

    cluster.partition([['app'], [0, 1, 2]])
    await sleep(ports.timers, 30_000)
    expect(view.query('SELECT state FROM apps')).toEqual([{ state: 'off!' }])
    expect(view.staleMs).toBeGreaterThan(25_000)
    await client.disconnect()
    expect(await events.next()).toMatchObject({ done: true })
    expect(() => view.query('SELECT 1')).toThrow('closed')
  }, 600_000)
})
