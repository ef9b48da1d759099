import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Cluster, type NodeProcess, PARTITION_BITS, startCassio } from './processes'
import { Cleanup, freePorts, LOCAL_HOST, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const KEYS = Array.from({ length: 60 }, (_, i) => `key-${i}`)

/** What a lock consists of: the lock file, and its owner's sign of life. */
async function lockFiles(directory: string): Promise<string[]> {
  return (await readdir(directory)).filter((name) => name === 'LOCK' || name.startsWith('owner-'))
}

/** Starts a second process on a running node's directory, as if by mistake. */
function startAgain({ directory }: NodeProcess, address: string) {
  const flags = ['--listen', address, '--members', address, '--rf', '1', '--data', directory]
  flags.push('--partition-bits', String(PARTITION_BITS))
  return startCassio(['node', ...flags], cleanup).exited
}

test('node: a second start after a cleaner has deleted lock files: refused, and no write is lost', async () => {
  const cluster = await Cluster.start(cleanup, { nodes: 1, rf: 1 })
  const node = cluster.nodes[0]!
  const client = await cluster.client()
  const written = new Map<string, string>()
  const write = async (value: string) => {
    for (const key of KEYS) written.set(`${key}-${value}`, value)
    await client.setMany([...written])
  }
  await write('before')

  const elsewhere = `${LOCAL_HOST}:${await freePorts(1)}`
  for (const address of [node.address, elsewhere]) {
    await rm(join(node.directory, 'LOCK'))
    const second = await startAgain(node, address)
    expect(second.code).toBe(3)
    expect(second.stderr).toContain('CASSIO_LOCKED')
    expect(second.stderr).toContain(`pid ${node.pid}`)
    await write(address)
  }

  const names = await lockFiles(node.directory)
  for (const name of names) await rm(join(node.directory, name))
  await until('the node restores its lock', async () => {
    const found = await lockFiles(node.directory)
    return found.join() === names.join()
  })
  expect((await startAgain(node, elsewhere)).stderr).toContain('CASSIO_LOCKED')
  await until('it is logged', () => node.log.some(({ event }) => event.includes('lock files')))
  await write('after')

  await node.kill()
  // A crashed owner's directory opens, with or without its lock file.
  await rm(join(node.directory, 'LOCK'))
  await cluster.startAll()
  const reader = await cluster.client()
  const found = await reader.getMany([...written.keys()])
  expect(found).toEqual([...written.values()])
})
