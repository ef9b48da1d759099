import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Simulation } from '@cassiopeia/env'
import { startNode } from '@cassiopeia/server'

const directory = join(__dirname, 'access')
const origin = { protocol: 'native', remote: '127.0.0.1:5000' } as const

describe('formats: users and tokens', () => {
  it('formats: cluster map 3, passwords and tokens: a node starts on them and honours them', async () => {
    const { secret, narrowed, revoked } = JSON.parse(
      await readFile(join(directory, 'expected.json'), 'utf8'),
    )
    const simulation = new Simulation({ seed: 'formats' })
    const { ports } = simulation.process('one')
    await simulation.run(ports.disk.makeDirectory('/data'))
    for (const name of ['cluster-map', 'identity', 'raft']) {
      const bytes = await readFile(join(directory, name))
      const file = await simulation.run(ports.disk.open(`/data/${name}`, 'create'))
      await simulation.run(file.append([bytes]).then(() => file.close()))
    }
    const listen = '1.invalid:9000'
    const options = { listen, members: [listen], dataDirectory: '/data', partitionBits: 10 }
    const node = await simulation.run(startNode({ ...options, secret, ports }))
    const logIn = (password: string, user?: string) =>
      simulation.run(async () => node.access.logIn({ user, password }, origin))
    const texts = (prefixes: readonly Buffer[]) => prefixes.map(String)

    expect(node.access.directory.access.tls).toBe('required')
    const ryan = (await logIn('jiang', 'ryan')).whoami()
    expect([ryan.read, ryan.write, ryan.publish].map(texts)).toEqual([
      ['config/', 'orders/'],
      ['orders/'],
      ['news'],
    ])
    expect(ryan.abilities).toEqual(['metrics'])
    expect(node.access.directory.find('ryan')?.byCertificate).toBe(true)
    expect(node.access.directory.find('anna')).toMatchObject({
      isEnabled: false,
      grants: [{ kind: 'write-only' }],
      withheld: ['read', 'write', 'channels'],
    })
    const narrow = (await logIn(narrowed)).whoami()
    expect([narrow.read, narrow.write].map(texts)).toEqual([['orders/7'], []])
    await expect(logIn(revoked)).rejects.toThrow('the token was revoked')
    await simulation.run(node.close())
  })
})
