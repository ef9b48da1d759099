import { type HttpClientRequest, type HttpClientResponse, Simulation } from '@cassiopeia/env'
import { openBucket } from '../src'
import { bucketUrl, redirectedUrl } from '../src/s3/bucket-url'

const BYTES = Buffer.from('bytes')
const LARGE = Buffer.alloc(1024 * 1024)
const SERVER = 'https://s3.acme.test'
const KEYS = { AWS_ACCESS_KEY_ID: 'a', AWS_SECRET_ACCESS_KEY: 'b' }
const OK = { status: 200, headers: { etag: '"1"' }, body: BYTES }

const refusal = (status: number, code: string, message = '', headers = {}) => {
  const body = Buffer.from(`<Error><Code>${code}</Code><Message>${message}</Message></Error>`)
  return { status, headers, body }
}
const redirect = (location: string) => refusal(307, 'TemporaryRedirect', '', { location })

/** A bucket whose requests are noted and answered here, whatever their address. */
function world(
  variables: Record<string, string>,
  answer: (request: HttpClientRequest) => HttpClientResponse = () => OK,
) {
  const simulation = new Simulation({ seed: 1, guard: true })
  const requests: HttpClientRequest[] = []
  const files = new Map<string, string>()
  const ports = {
    ...simulation.process('runner').ports,
    http: {
      async request(request: HttpClientRequest) {
        requests.push(request)
        return answer(request)
      },
    },
    userFiles: {
      home: () => '/home',
      read: async (path: string) => Buffer.from(files.get(path) ?? ''),
    },
  }
  const bucket = openBucket('s3://acme/db', ports, { variables: { ...KEYS, ...variables } })
  const put = (bytes = BYTES) => simulation.run(() => bucket.put('a b', bytes), { limitMs: 1e6 })
  const get = () => simulation.run(() => bucket.get('a b'))
  return { requests, files, put, get, urls: () => requests.map(({ url }) => url) }
}

test.each([
  refusal(403, 'SecondLevelDomainForbidden'),
  refusal(400, 'InvalidRequest', 'Virtual host domain is required while accessing a bucket.'),
])('s3: a server wants the bucket in the host name: all later calls have it there', async (no) => {
  const answer = ({ url }: HttpClientRequest) => (url.startsWith(SERVER) ? no : OK)
  const { put, get, urls } = world({ AWS_ENDPOINT_URL: SERVER }, answer)
  await put()
  await get()
  const inHost = 'https://acme.s3.acme.test/db/a%20b'
  expect(urls()).toEqual([`${SERVER}/acme/db/a%20b`, inHost, inHost])
  const fixed = world({ AWS_ENDPOINT_URL: SERVER, CASSIO_S3_ADDRESSING: 'path' }, answer)
  await expect(fixed.put()).rejects.toMatchObject({ advice: expect.stringMatching(/=virtual/) })
  expect(fixed.urls()).toHaveLength(1)
})

test.each([
  ['acme', undefined, 'auto', 'https://acme.s3.us-east-1.amazonaws.com/'],
  ['acme', undefined, 'path', 'https://s3.us-east-1.amazonaws.com/acme/'],
  ['a.b', undefined, 'auto', 'https://s3.us-east-1.amazonaws.com/a.b/'],
  ['acme', 'http://s3.test:9000/base', 'auto', 'http://s3.test:9000/base/acme/'],
  ['a.b', 'http://s3.test:9000/base//', 'virtual', 'http://a.b.s3.test:9000/base/'],
  ['Old_Name', 'http://s3.test', 'virtual', 'http://s3.test/Old_Name/'],
  ['acme', 'http://10.0.0.1', 'virtual', 'http://10.0.0.1/acme/'],
  ['acme', 'http://[::1]:9000', 'virtual', 'http://[::1]:9000/acme/'],
] as const)('s3: bucket %s at %s, %s: has the address %s', (bucket, server, addressing, url) => {
  const endpoint = server === undefined ? undefined : new URL(server)
  expect(bucketUrl(bucket, { endpoint, addressing }).href).toBe(url)
})

test('s3: 307: is followed with a new signature, and only in this call', async () => {
  const moved = 'https://node-2.acme.test:9000/acme/db/a%20b'
  const { put, urls, requests } = world({ AWS_ENDPOINT_URL: SERVER }, ({ url }) =>
    url === moved ? OK : redirect(moved),
  )
  await put()
  await put()
  const first = `${SERVER}/acme/db/a%20b`
  expect(urls()).toEqual([first, moved, first, moved])
  expect(requests[1]).toMatchObject({ body: BYTES, headers: { Host: 'node-2.acme.test:9000' } })
  expect(requests[1]!.headers!.Authorization).not.toBe(requests[0]!.headers!.Authorization)
})

test.each([
  ['https://elsewhere.test/acme/db/a%20b?signature=x', 1],
  [`${SERVER}/acme/db/a%20b`, 4],
])('s3: 307 to %s: is refused with that address, after %i requests', async (location, count) => {
  const { put, urls } = world({ AWS_ENDPOINT_URL: SERVER }, () => redirect(location))
  await expect(put()).rejects.toMatchObject({
    code: 'CASSIO_BUCKET_REFUSED',
    message: expect.stringMatching(/redirects to https:\S+a%20b$/),
  })
  expect(urls()).toHaveLength(count)
})

test.each([
  [`${SERVER}/b/`, 'd/k%2B', '/c/d/k+', `${SERVER}/c/`],
  [`${SERVER}/b/`, '', 'https://b.s3.acme.test?list-type=2', 'https://b.s3.acme.test/'],
  [`${SERVER}/b/`, '', 'https://acme.test/b?list-type=2', 'https://acme.test/b/'],
  ['http://s3:80/b/', 'k', 'https://s3/b/k', 'https://s3/b/'],
  [
    'https://b.s3.us-east-1.amazonaws.com/',
    'k',
    'https://b.s3-eu-west-1.amazonaws.com/k',
    'https://b.s3-eu-west-1.amazonaws.com/',
  ],
  [`${SERVER}/b/`, 'k', 'http://s3.acme.test/b/k', undefined],
  [`${SERVER}/b/`, 'k', 'https://s3.notacme.test/b/k', undefined],
  [`${SERVER}/b/`, 'k', '/login', undefined],
  [`${SERVER}/b/`, 'd/k', '/k', undefined],
  [`${SERVER}/b/`, 'k', 'https://', undefined],
  ['http://acme.test/b/', 'k', 'http://other.test/b/k', undefined],
  ['https://acme.co.uk/b/', 'k', 'https://other.co.uk/b/k', undefined],
  ['https://acme.co.uk/b/', 'k', 'https://s3.acme.co.uk/b/k', 'https://s3.acme.co.uk/b/'],
  ['https://acme.test./b/', 'k', 'https://other.test./b/k', undefined],
  ['https://b.s3.amazonaws.com/', 'k', 'https://ec2-1.compute-1.amazonaws.com/k', undefined],
  ['https://b.s3.amazonaws.com/', 'k', 'https://s3-1.eu-west-1.elb.amazonaws.com/k', undefined],
  ['http://10.0.0.1/b/', 'k', 'http://11.0.0.1/b/k', undefined],
])('s3: a redirect from %s%s to %s: leads to %s', (bucket, key, location, url) => {
  expect(redirectedUrl(new URL(bucket), key, location)?.href).toBe(url)
})

test("s3: a second 307 leaves the first server's domain: is refused", async () => {
  const hosts = ['s3.acme.shared.test', 'acme.shared.test', 'other.shared.test']
  const { put, urls } = world({ AWS_ENDPOINT_URL: `https://${hosts[0]}` }, ({ url }) => {
    const next = hosts[hosts.indexOf(new URL(url).host) + 1]
    return next === undefined ? OK : redirect(`https://${next}/acme/db/a%20b`)
  })
  await expect(put()).rejects.toMatchObject({ code: 'CASSIO_BUCKET_REFUSED' })
  expect(urls()).toHaveLength(2)
})

test('s3: a storage class and encryption: only writes have the headers, signed', async () => {
  const more = { CASSIO_S3_STORAGE_CLASS: 'STANDARD_IA', CASSIO_S3_KMS_KEY: 'alias/db\n' }
  const { put, get, requests } = world({ AWS_ENDPOINT_URL: SERVER, ...more })
  await put()
  await get()
  expect(requests[0]!.headers).toMatchObject({
    'User-Agent': expect.stringMatching(/^cassiopeia\/\d+\.\d+\.\d+/),
    'X-Amz-Storage-Class': 'STANDARD_IA',
    'X-Amz-Server-Side-Encryption': 'aws:kms',
    'X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id': 'alias/db',
    Authorization: expect.stringMatching(/encryption;.*key-id;x-amz-storage-class/),
  })
  expect(Object.keys(requests[1]!.headers!).join()).not.toMatch(/Storage|Encryption/)
})

test.each([
  [{ CASSIO_S3_STORAGE_CLASS: 'glacier' }, /read back/],
  [{ CASSIO_S3_STORAGE_CLASS: 'a b' }, /not the name/],
  [{ CASSIO_S3_ENCRYPTION: 'yes' }, /CASSIO_S3_ENCRYPTION is "yes"/],
  [{ CASSIO_S3_ENCRYPTION: 'aes256', CASSIO_S3_KMS_KEY: 'k' }, /takes no CASSIO_S3_KMS_KEY/],
  [{ CASSIO_S3_ADDRESSING: 'host' }, /CASSIO_S3_ADDRESSING is "host"/],
])('s3: the variables %j: are refused before any request', (variables, message) => {
  expect(() => world(variables)).toThrow(message)
})

test('s3: Expect: only large writes have it, and none after 417', async () => {
  const { put, requests } = world({ AWS_ENDPOINT_URL: SERVER }, ({ expectsContinue }) =>
    expectsContinue ? refusal(417, '') : OK,
  )
  for (const bytes of [BYTES, LARGE, LARGE]) await put(bytes)
  expect(requests.map((each) => each.expectsContinue)).toEqual([false, true, false, false])
})

test('s3: a proxy: requests use it, and a failure names it without its password', async () => {
  const variables = { AWS_ENDPOINT_URL: SERVER, HTTPS_PROXY: 'me:secret@proxy.test:3128' }
  const { put, requests } = world(variables, () => refusal(502, ''))
  const { advice } = await put().catch((error) => error)
  expect(advice).toMatch(/the proxy proxy.test:3128, unless NO_PROXY has s3.acme.test\.$/)
  expect(requests[0]!.proxy).toBe('http://me:secret@proxy.test:3128/')
  const socks = world({ ...variables, HTTPS_PROXY: 'socks5://proxy.test' })
  await expect(socks.put()).rejects.toMatchObject({ code: 'CASSIO_CONFIG' })
})

test('s3: a profile: may change until it has worked, and its authorities always', async () => {
  let isRefused = true
  const { put, files, requests } = world({}, () => (isRefused ? refusal(400, 'Bad') : OK))
  const write = (host: string, ca: string) => {
    const profile = `[default]\nendpoint_url = https://${host}\nregion = north\nca_bundle = ~/ca`
    files.set('/home/.aws/config', profile).set('/home/ca', ca)
  }
  for (const [step, refuses] of [true, false, true, false].entries()) {
    write(`s3-${step}.test`, `ca ${step}`)
    isRefused = refuses
    await put().catch(() => {})
  }
  expect(requests.map(({ headers, ca }) => `${headers!.Host} ${ca}`)).toEqual([
    's3-0.test ca 0',
    's3-1.test ca 1',
    's3-1.test ca 1',
    's3-1.test ca 3',
  ])
  expect(requests[0]!.headers!.Authorization).toContain('/north/s3/')
})
