import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { plainStyle } from '../../../src/output/style'
import { parseArguments } from '../../../src/shell/arguments'
import { splitWords } from '../../../src/shell/parse'
import { findVerb } from '../../../src/verbs'
import { runVerb } from '../../../src/verbs/run'

it('verbs: keyspace: creates, changes, drops and lists, and explains mistakes', async () => {
  const node = { partitionBits: 10 }
  const cluster = await startCluster({
    simulated: true,
    datacenters: { east: 2, west: 1 },
    node: { ...node, home: 'east' },
  })
  const client = new CassioClient({
    contactPoints: cluster.contactPoints,
    ports: cluster.clientPorts(),
  })
  const notes: string[] = []
  const run = async (line: string): Promise<string> => {
    const out: string[] = []
    const host = {
      client,
      connected: client.connect().then(() => {}),
      style: plainStyle,
      progress: { show: () => {}, clear: () => {} },
      note: (text: string) => void notes.push(text),
      write: async (bytes: unknown) => void out.push(String(bytes)),
      readFile: () => Promise.reject(new Error('none')),
    }
    const input = parseArguments(findVerb(line.split(' ')[0]!)!, splitWords(line).slice(1))
    await cluster.run(runVerb(input, host, new AbortController().signal))
    return out.join('')
  }
  await run('keyspace sessions --create --rf west=1 --level local_quorum --ttl 30m --quota 50GiB')
  await run('keyspace carts --create --hash-tags')
  expect(notes).toEqual([expect.stringContaining('unless they name their datacenter')])
  await run('set a 12345 --keyspace carts')
  expect((await run('keyspaces')).split('\n')).toEqual([
    'number  name      replicas       home  level         ttl  size   quota  notes',
    '     0  default   east=2,west=1  east                      0 B',
    '     1  sessions  west=1         west  LOCAL_QUORUM  30m   0 B  50 GiB',
    '     2  carts     east=2,west=1  east                      6 B          hash tags',
    '',
  ])
  const { keyspace } = JSON.parse(await run('keyspace sessions --ttl never --rf east=1 --json'))
  expect(keyspace).toMatchObject({ ttlMs: null, factors: { east: 1, west: 1 }, home: ['west'] })
  expect(await run('keyspace carts --drop')).toBe('dropped carts\n')
  for (const [line, message] of [
    ['sesions', 'keyspaces: default, sessions'],
    ['sesions --ttl 1h', 'keyspaces: default, sessions'],
    ['cards --undrop', 'dropped: carts'],
    ['sessions --rf est=1', /east.*west/],
    ['sessions --rf east=3', /east/],
    ['sessions --purge', 'is not dropped'],
    ['sessions --create', 'exists'],
    ['sessions --hash-tags', '--hash-tags needs --create'],
    ['sessions --drop --ttl 1h', '--ttl cannot be combined with --drop'],
    ['sessions --drop --purge', 'asks for confirmation'],
    ['7up --create', 'begin with a letter'],
    ['default --drop', 'always exists'],
  ] as const) {
    await expect(run(`keyspace ${line}`)).rejects.toThrow(message)
  }
  expect(await run('keyspace carts --undrop --as old')).toContain('restored old')
  expect(await run('keyspace old --drop --purge --yes')).toBe('purged old\n')
  await cluster.run(client.disconnect())
  await cluster.close()
})
