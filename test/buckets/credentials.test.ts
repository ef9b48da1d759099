import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { Cleanup, LOCAL_HOST } from '../integration/world'

const LAUNCHER = join(__dirname, '../../packages/cli/bin/cassio.js')
const EMPTY = '<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>'
const cleanup = new Cleanup()
afterEach(() => cleanup.run())

test("credentials: the bundle of AWS's chain finds a profile, and renews a role's token", async () => {
  const home = await cleanup.directory()
  const keys = new Set<string>()
  let issued = 0
  // This server is both the bucket, and the agent that gives a container its credentials.
  const server = createServer(({ url, headers }, response) => {
    if (url === '/role') {
      const Expiration = new Date(Date.now() + 3_600_000).toISOString()
      const role = { AccessKeyId: `role-${++issued}`, SecretAccessKey: 's', Token: 't', Expiration }
      return response.end(JSON.stringify(role))
    }
    const key = /Credential=([^/]+)/.exec(headers.authorization!)![1]!
    keys.add(key)
    if (key !== 'role-1') return response.end(EMPTY)
    return response.writeHead(400).end('<Error><Code>ExpiredToken</Code></Error>')
  })
  await once(server.listen(0, LOCAL_HOST), 'listening')
  cleanup.add(() => server.close())
  const origin = `http://${LOCAL_HOST}:${(server.address() as AddressInfo).port}`
  const list = (more: object) =>
    new Promise<string>((resolve) => {
      const env = { HOME: home, AWS_ENDPOINT_URL: origin, AWS_EC2_METADATA_DISABLED: 'true' }
      const args = [LAUNCHER, 'backups', 's3://acme/db']
      execFile(process.execPath, args, { env: { ...env, ...more } }, (_, __, text) => resolve(text))
    })

  expect(await list({})).toMatch(/no credentials.*AWS_PROFILE/s)
  const file = join(home, 'credentials')
  writeFileSync(file, '[night]\r\naws_access_key_id=profile\r\naws_secret_access_key=s\r\n')
  await list({ AWS_SHARED_CREDENTIALS_FILE: file, AWS_PROFILE: 'night' })
  await list({ AWS_CONTAINER_CREDENTIALS_FULL_URI: `${origin}/role` })
  expect([...keys]).toEqual(['profile', 'role-1', 'role-2'])
})
