import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, statSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Cleanup, LOCAL_HOST } from '../integration/world'

const LAUNCHER = join(__dirname, '../../packages/cli/bin/cassio.js')
const GUARD = join(__dirname, 'only-loopback.js')
const EMPTY = '<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>'
const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const inAnHour = () => new Date(Date.now() + 3_600_000).toISOString()

/**
 * Starts one server as the bucket, as STS, and as the agent of a container. Each set of credentials
 * that it issues has the next number, and keys that end with 1 have expired.
 *
 * @param onExpired Called before the bucket refuses a key.
 */
async function start(onExpired = () => {}) {
  const home = await cleanup.directory()
  /** What each request has shown: an identity for credentials, or key, region and session. */
  const seen: string[] = []
  let issued = 0
  const issue = (identity: unknown) => {
    seen.push(`${identity}`)
    issued += 1
    return { AccessKeyId: `role-${issued}`, SecretAccessKey: 's', Expiration: inAnHour() }
  }
  const answer = async (request: IncomingMessage): Promise<[number, string]> => {
    const { method, url, headers } = request
    if (url === '/role') {
      return [200, JSON.stringify({ ...issue(headers.authorization), Token: `t${issued}` })]
    }
    if (method === 'POST') {
      const token = new URLSearchParams(await text(request)).get('WebIdentityToken')
      const fields = Object.entries({ ...issue(`${url} ${token}`), SessionToken: `t${issued}` })
      const xml = ['Credentials', 'AssumeRoleWithWebIdentityResult', 'Response'].reduce(
        (inner, name) => `<${name}>${inner}</${name}>`,
        fields.map(([name, value]) => `<${name}>${value}</${name}>`).join(''),
      )
      return [200, xml]
    }
    const [, key, region] = /Credential=([^/]+)\/\d+\/([^/]+)/.exec(headers.authorization!)!
    seen.push([key, region, headers['x-amz-security-token'] ?? []].flat().join(' '))
    if (!key!.endsWith('1')) return [200, EMPTY]
    onExpired()
    return [400, '<Error><Code>ExpiredToken</Code></Error>']
  }
  const server = createServer(async (request, response) => {
    const [status, body] = await answer(request)
    response.writeHead(status).end(body)
  })
  await once(server.listen(0, LOCAL_HOST), 'listening')
  cleanup.add(() => server.close())
  const origin = `http://${LOCAL_HOST}:${(server.address() as AddressInfo).port}`
  const write = (name: string, content: string) => {
    writeFileSync(join(home, name), content)
    return join(home, name)
  }
  /** Lists the backups. @returns the command's stderr. */
  const list = (more: object) =>
    new Promise<string>((resolve) => {
      const env = { HOME: home, AWS_ENDPOINT_URL: origin, AWS_EC2_METADATA_DISABLED: 'true' }
      const args = ['--require', GUARD, LAUNCHER, 'backups', 's3://acme/db']
      execFile(process.execPath, args, { env: { ...env, ...more } }, (_, __, text) => resolve(text))
    })
  return { origin, write, list, seen: () => [...new Set(seen)] }
}

test('credentials: none: the error says where they may come from', async () => {
  expect(await (await start()).list({})).toMatch(/no credentials.*AWS_PROFILE/s)
})

test('credentials: a profile: names server and region, and new keys are read', async () => {
  const writeKeys = (key: string) =>
    write('credentials', `[night]\r\naws_access_key_id=${key}\r\naws_secret_access_key=s\r\n`)
  const { origin, write, list, seen } = await start(() => void writeKeys('key-2'))
  const ca = write('ca', '')
  chmodSync(ca, 0o644)
  const config = `[profile night]\nregion = north\nendpoint_url = ${origin}\n`
  await list({
    AWS_ENDPOINT_URL: '',
    AWS_PROFILE: 'night',
    AWS_CONFIG_FILE: write('config', config),
    AWS_SHARED_CREDENTIALS_FILE: writeKeys('key-1'),
    AWS_CA_BUNDLE: ca,
  })
  expect(seen()).toEqual(['key-1 north', 'key-2 north'])
  // Other users of the machine need their authorities too.
  expect(statSync(ca).mode & 0o777).toBe(0o644)
})

test("credentials: a container's role: is renewed with the current token", async () => {
  const { origin, write, list, seen } = await start(() => void write('token', 'second'))
  await list({
    AWS_CONTAINER_CREDENTIALS_FULL_URI: `${origin}/role`,
    AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: write('token', 'first'),
  })
  expect(seen()).toEqual(['first', 'role-1 us-east-1 t1', 'second', 'role-2 us-east-1 t2'])
})

test.each([false, true])(
  'credentials: a web identity, through a proxy %s: is renewed with the current token',
  async (hasProxy) => {
    const { origin, write, list, seen } = await start(() => void write('token', 'second'))
    const sts = hasProxy ? 'http://sts.test/' : '/'
    await list({
      AWS_ROLE_ARN: 'arn:aws:iam::1:role/backup',
      AWS_WEB_IDENTITY_TOKEN_FILE: write('token', 'first'),
      ...(hasProxy && { HTTP_PROXY: origin, AWS_ENDPOINT_URL_STS: sts }),
    })
    const [first, second] = ['role-1 us-east-1 t1', 'role-2 us-east-1 t2']
    expect(seen()).toEqual([`${sts} first`, first, `${sts} second`, second])
  },
)
