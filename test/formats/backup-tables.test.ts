import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Site } from '../../packages/backup/test/restore/world'
import { TableWorld } from '../../packages/tables/test/cql/cluster'

/**
 * The objects of an encrypted repository in Base64. Its full backup has a table with a user type, a
 * conditional write and a dropped column. Its increment has a delete and a counter.
 */
const FIXTURE = JSON.parse(readFileSync(join(__dirname, 'backup-2.json'), 'utf8')) as Record<
  string,
  string
>
const VERSION_AT = 4

test('formats: backup, version 2: its tables are restored', async () => {
  await using site = await Site.start(2, {})
  const versions: number[] = []
  for (const [name, text] of Object.entries(FIXTURE)) {
    const bytes = Buffer.from(text, 'base64')
    if (name.endsWith('/manifest')) versions.push(bytes[VERSION_AT]!)
    await site.bucket.put(name, bytes)
  }
  expect(versions).toEqual([2, 2])
  await site.restore()
  const cql = new TableWorld(site.cluster)
  expect(await cql.run('SELECT JSON * FROM shop.t')).toEqual([
    { '[json]': '{"p": 1, "c": 1, "a": "dated", "u": {"city": "Ulm"}}' },
    { '[json]': '{"p": 1, "c": 3, "a": "if", "u": null}' },
  ])
  expect(await cql.run('SELECT writetime(a) AS at FROM shop.t LIMIT 1')).toEqual([{ at: 10n }])
  expect(await cql.run('SELECT n FROM shop.hits')).toEqual([{ n: 5n }])
  cql.close()
})
