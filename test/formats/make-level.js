// Writes the data directory of a node at the latest feature level: `level-N`. Run it once for each
// new level, after npm run build.
const { mkdirSync, writeFileSync } = require('node:fs')
const { dirname, join } = require('node:path')
const { CassioClient } = require('../../packages/client')
const { FEATURE_LEVEL_MAX, FEATURE_LEVEL_MIN } = require('../../packages/protocol')
const { startCluster } = require('../../packages/server')

const secret = 'the secret of the fixtures'
const directory = join(__dirname, `level-${FEATURE_LEVEL_MAX}`)

/** Small limits, so that there are tables and value files besides the log. */
const node = {
  secret,
  partitionBits: 10,
  memtableBytes: 8_192,
  segmentBytes: 4_096,
  valueFileBytesMin: 512,
  rewriteLivePercentMax: 0,
}

/** @returns the keys that are left, with their values. */
async function fill(client) {
  const values = {}
  for (let i = 0; i < 60; i += 1) {
    values[`key-${i}`] = `${i} `.repeat(i % 30 === 0 ? 2_500 : 30)
    await client.set(`key-${i}`, values[`key-${i}`])
  }
  for (let i = 1; i < 60; i += 7) {
    await client.del(`key-${i}`)
    delete values[`key-${i}`]
  }
  values.counter = await client.increment('counter', 7)
  return values
}

async function main() {
  // The level is raised, so that the voter's log has that change.
  const held = { ...node, featureLevelMax: FEATURE_LEVEL_MIN }
  const cluster = await startCluster({ simulated: true, nodes: 1, seed: 'formats', node: held })
  await cluster.run(cluster.restart(0, { featureLevelMax: FEATURE_LEVEL_MAX }))
  await cluster.advance(5_000)
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, secret, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  const values = await cluster.run(fill(client))
  await cluster.run(client.access.addUser('ryan'))
  await cluster.run(client.members({ action: 'change', change: { removeDeadAfterMs: 1_800_000 } }))
  await cluster.run(client.disconnect())
  await cluster.close()
  const { disk } = cluster.machine(0)
  for (const path of disk.paths().filter((each) => !/LOCK|spare/.test(each))) {
    const target = join(directory, path)
    mkdirSync(dirname(target), { recursive: true })
    writeFileSync(target, disk.peek(path))
  }
  writeFileSync(
    join(directory, 'expected.json'),
    `${JSON.stringify({ secret, values }, null, 2)}\n`,
  )
}

void main()
