// Writes a voter's files with users and revoked tokens (cluster map 3), and tokens: `access`. Run it once for a new format.
const { mkdirSync, writeFileSync } = require('node:fs')
const { join } = require('node:path')
const { narrowToken } = require('../../packages/protocol')
const { startCluster } = require('../../packages/server')

const FILES = ['cluster-map', 'identity', 'raft']
const secret = 'the secret of the fixtures'

async function main() {
  const node = { partitionBits: 10, secret }
  const cluster = await startCluster({ simulated: true, nodes: 1, seed: 'formats', node })
  const one = cluster.node(0)
  const call = (method, params) => cluster.run(one.onClientCall(method, params, one.nowMs() + 9e3))
  const grant = (kind, prefix) => ({ do: 'grant', kind, prefix: Buffer.from(prefix) })
  const rules = [
    { do: 'add-password', password: 'jiang' },
    { do: 'certificate', isAccepted: true },
    grant('write', 'orders/'),
    grant('read', 'config/'),
    grant('channels', 'news'),
    grant('metrics', ''),
  ]
  await call('access', { do: 'add-user', name: 'ryan', rules })
  await call('access', { do: 'set-user', name: 'anna', rules: [grant('write-only', 'log/')] })
  const issue = () => call('token', { user: 'ryan', ttlMs: 3_650 * 86_400_000 })
  const [kept, revoked] = [await issue(), await issue()]
  await call('access', { do: 'revoke-token', id: revoked.id })
  await call('access', { do: 'tls', mode: 'required' })
  await cluster.advance(5_000)
  const directory = join(__dirname, 'access')
  mkdirSync(directory, { recursive: true })
  const { disk } = cluster.machine(0)
  for (const name of FILES) writeFileSync(join(directory, name), disk.peek(`/data/${name}`))
  const limits = { readOnly: true, prefix: 'orders/7', expiresAtMs: 4e12, from: '127.0.0.0/8' }
  const expected = { secret, narrowed: narrowToken(kept.token, limits), revoked: revoked.token }
  writeFileSync(join(directory, 'expected.json'), `${JSON.stringify(expected, null, 2)}\n`)
  await cluster.close()
}

void main()
