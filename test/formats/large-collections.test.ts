import { temporaryDirectory } from '@cassiopeia/env'
import { startCluster } from '@cassiopeia/server'
import { Redis } from 'ioredis'
import { CLIENT_DEADLINES, Cleanup, DEADLINE_MS, until } from '../integration/world'
import { byTier } from '../tiers'
import { RELEASE_LEVELS, RELEASES, unpackReleased } from './released'

const MEDIUM = Object.fromEntries(
  Array.from({ length: 500 }, (_, i) => [`field ${i}`, `value ${i}`]),
)
const cleanup = new Cleanup()
afterEach(() => cleanup.run())

test.each(byTier(['5c8dd95', 'f8d857f6'], RELEASES))(
  'SDK of %s: large collections: values are as before, and lists go on',
  async (release) => {
    const cluster = await startCluster({ nodes: 1, node: { respTimeoutMs: DEADLINE_MS } })
    cleanup.add(() => cluster.close())
    const { contactPoints } = cluster
    const redis = new Redis(`redis://${contactPoints[0]}`)
    cleanup.add(() => redis.disconnect())
    await redis.hset('medium', MEDIUM)
    for (let i = 0; i < 9; i += 1) await redis.hset('huge', i, 'x'.repeat(500_000))
    const tooLarge = {
      code: 'CASSIO_VALUE_TOO_LARGE',
      message: expect.stringMatching(/hash of 9 fields/),
    }

    const directory = await temporaryDirectory('released')
    cleanup.add(() => directory.remove())
    const { sdk } = await unpackReleased(directory.path, release)
    const client = new sdk.CassioClient({ contactPoints, ...CLIENT_DEADLINES })
    cleanup.add(() => client.disconnect())
    await client.connect()
    // The first release knows no data types, and gets their bytes.
    const medium = release === '5c8dd95' ? expect.any(Buffer) : MEDIUM
    expect(await client.get('medium')).toEqual(medium)
    await expect(client.get('huge')).rejects.toMatchObject(tooLarge)
    const [keys, values] = [[] as string[], new Map<string, unknown>()]
    for await (const key of client.keys()) keys.push(key)
    for await (const { key, value } of client.scan()) values.set(key, value)
    expect([keys.sort(), [...values.keys()].sort()]).toEqual(Array(2).fill(['huge', 'medium']))
    expect(values.get('medium')).toEqual(medium)
    if (release === '5c8dd95') return

    expect(await client.get('medium', { consistency: 'SERIAL' })).toEqual(MEDIUM)
    expect((await client.set('medium', 1, { ifAbsent: true })).current?.value).toEqual(MEDIUM)
    await expect(client.update('huge', () => 1)).rejects.toMatchObject(tooLarge)
    const hasMirrors = release !== '641741d'
    const watch = client.watch({ prefix: hasMirrors ? '' : 'medium' })
    await watch.started
    await redis.hset('medium', 'field 0', release)
    const { value: event } = await watch.next()
    expect(event).toMatchObject({ key: 'medium', value: { ...MEDIUM, 'field 0': release } })
    await redis.hset('medium', MEDIUM)
    if (!hasMirrors) return

    // A mirror reads a key that changes while it begins.
    const mirror = client.mirror<object>('')
    let changes = 0
    while (!mirror.isReady) await redis.hset('huge', 0, `${++changes}`.padEnd(500_000))
    await expect(client.get('huge')).rejects.toThrow()
    // This is the read of mirrors before 0.4.0, which the loop above does not cause every time.
    // Later SDKs know large collections, and refuse it themselves.
    const stored = client.getEntry('huge', { valueEncoding: 'stored' })
    if (RELEASE_LEVELS[release] >= 5) await expect(stored).rejects.toMatchObject(tooLarge)
    else expect(await stored).toHaveProperty('stamp')
    await redis.hset('medium', 'last', 'change')
    await until('the mirror has the change', () => 'last' in mirror.get('medium')!)
    expect(mirror.getEntry('huge')).toMatchObject({ value: undefined, error: expect.anything() })
    for await (const each of watch) if (each.type === 'set' && each.key === 'huge') break
  },
)
