import { join } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { CLIENT_DEADLINES } from '../../../../../test/integration/world'
import { CommandWorld, SECRET } from '../../access/command-world'

const world = new CommandWorld()
let client: CassioClient

beforeAll(async () => {
  await world.start({ node: { partitionBits: 10 } })
  await world.run('keyspace shop --create')
  client = new CassioClient({
    contactPoints: world.cluster.contactPoints,
    secret: SECRET,
    ...CLIENT_DEADLINES,
  })
  await client.connect()
})
afterAll(async () => {
  await client.disconnect()
  await world.close()
})

test.each(['default', 'shop'])(
  'export and import in %s: a value has inherited the fence of a lease: it outlasts the lease',
  async (name) => {
    const keys = client.keyspace(name)
    const lease = await keys.lease('worker')
    await lease.set('k/own', 0)
    await lease.set('k/inherited', 0)
    await keys.set('k/numbered', 0, { fence: 10n })
    for (const key of ['k/inherited', 'k/numbered']) {
      await keys.transaction(async (transaction) => transaction.del(key))
      await keys.set(key, 1, { ifAbsent: true })
    }
    const file = join(world.directory, `${name}.jsonl`)
    expect((await world.run(`export ${file} --prefix k/ --keyspace ${name}`)).code).toBe(0)
    await keys.del('k/own')
    await keys.del('k/numbered')
    expect((await world.run(`import ${file} --keyspace ${name}`)).code).toBe(0)
    await lease.release()
    expect(await keys.getMany(['k/own', 'k/inherited'])).toEqual([undefined, 1])
    const late = keys.set('k/numbered', 2, { fence: 9n })
    await expect(late).rejects.toMatchObject({ code: 'CASSIO_FENCED' })
  },
)
