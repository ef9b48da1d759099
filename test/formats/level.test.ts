import { readdir, readFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { CassioClient } from '@cassiopeia/client'
import { type Disk, Simulation } from '@cassiopeia/env'
import { FEATURE_LEVEL_MAX, FEATURE_LEVEL_MIN } from '@cassiopeia/protocol'
import { startNode } from '@cassiopeia/server'

/** Each level has a data directory here, which `make-level.js` has made. */
const LEVELS = Array.from({ length: FEATURE_LEVEL_MAX }, (_, at) => at + 1)
/** The first level whose map has `removeDeadAfterMs`. */
const AUTOPILOT_LEVEL = 9
const listen = '1.invalid:9000'

async function copyTo(disk: Disk, simulation: Simulation, from: string): Promise<void> {
  for (const entry of await readdir(join(from, 'data'), { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue
    const source = join(entry.parentPath, entry.name)
    const path = `/${relative(from, source)}`
    const bytes = await readFile(source)
    await simulation.run(async () => {
      await disk.makeDirectory(dirname(path))
      const file = await disk.open(path, 'create')
      await file.append([bytes])
      await file.close()
    })
  }
}

test.each(LEVELS)('formats: a data directory of feature level %d: opens whole', async (level) => {
  const directory = join(__dirname, `level-${level}`)
  const { secret, values } = JSON.parse(await readFile(join(directory, 'expected.json'), 'utf8'))
  const simulation = new Simulation({ seed: 'formats' })
  const { ports } = simulation.process('node', { host: '1.invalid' })
  await copyTo(ports.disk, simulation, directory)
  // The clock must not be behind the stamps in the directory.
  await simulation.advance(60_000)
  const options = { listen, members: [listen], dataDirectory: '/data', partitionBits: 10, secret }
  const start = (featureLevelMax: number) => startNode({ ...options, featureLevelMax, ports })
  // Only the data of the previous release can stay at its level.
  const isHeld = level === FEATURE_LEVEL_MIN
  if (!isHeld) {
    const refused = simulation.run(start(FEATURE_LEVEL_MIN))
    await expect(refused).rejects.toThrow(`has feature level ${level}`)
  }

  const served = isHeld ? level : FEATURE_LEVEL_MAX
  const node = await simulation.run(start(served))
  await simulation.run(node.formed)
  const clientPorts = simulation.process('client').ports
  const client = new CassioClient({ contactPoints: [listen], secret, ports: clientPorts })
  await simulation.run(async () => {
    await client.connect()
    expect(client.clusterMap().featureLevel).toBe(served)
    const found: Record<string, unknown> = {}
    for await (const { key, value } of client.scan()) found[String(key)] = value
    expect(found).toEqual(values)
    // This change is applied to the map that the voter's log leads to.
    await client.access.addUser('anna')
    expect(node.access.directory.access.users.map(({ name }) => name)).toEqual(['anna', 'ryan'])
    expect(node.featureLevel).toBe(served)
    const { removeDeadAfterMs } = await client.members()
    expect(removeDeadAfterMs).toBe(level < AUTOPILOT_LEVEL ? undefined : 1_800_000)
    await client.disconnect()
    await node.close()
  })
})
