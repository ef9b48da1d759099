import { type HttpClientResponse, KeyedRandom, Simulation } from '@cassiopeia/env'
import { testSeeds } from '../../../test/seed'
import { openBucket, SimS3 } from '../src'
import { parseListing } from '../src/s3/s3-bucket'
import { all, compareWithModel } from './model'

const BYTES = Buffer.from('bytes')

function world(seed = 1, skewMs = 0) {
  const simulation = new Simulation({ seed, guard: true })
  const s3 = new SimS3(simulation)
  const { ports } = simulation.process('runner', { skewMs })
  const bucket = openBucket('s3://acme/db', ports, s3)
  const run = <Result>(work: () => Promise<Result>) => simulation.run(work, { limitMs: 1e8 })
  /** Replaces the server by one that always gives this answer. @returns the requests so far. */
  const answer = (status: number, body: string, headers: HttpClientResponse['headers'] = {}) => {
    const urls: string[] = []
    simulation.http.serve(s3.variables.AWS_ENDPOINT_URL!, ({ url }) => {
      urls.push(url)
      return { status, headers, body: Buffer.from(body) }
    })
    return urls
  }
  return { simulation, s3, ports, bucket, run, answer }
}

const errorOf = (code: string) => `<Error><Code>${code}</Code><Message>text</Message></Error>`

testSeeds('s3: errors, delays and lost answers: results are those of the model', 3, (seed) => {
  const { s3, bucket, run } = world(seed)
  s3.faults = { errors: 0.05, lostAnswers: 0.05, delayMsMax: 3_000 }
  s3.pageEntriesMax = 3
  s3.objects.set('db2/beside', BYTES).set('db/', BYTES).set('db/.DS_Store', BYTES)
  return run(() => compareWithModel(bucket, seed, 150))
})

test('s3: a server that is down: a mistyped one is given up soon, a known one after a minute', async () => {
  const { simulation, s3, bucket, run } = world()
  const unavailable = { code: 'CASSIO_BUCKET_UNAVAILABLE', applied: 'unknown' }
  s3.faults.isDown = true
  await expect(run(() => bucket.put('a', BYTES))).rejects.toMatchObject(unavailable)
  expect(simulation.nowMs).toBeLessThan(2_000)
  s3.faults.isDown = false
  await run(() => bucket.put('a', BYTES))
  s3.faults.isDown = true
  await expect(run(() => bucket.get('a'))).rejects.toThrow(
    /cannot read s3:\/\/acme\/db\/a: .*ECONNREFUSED \(11 attempts at http:\/\/s3.test:9000\)/,
  )
  expect(simulation.nowMs).toBeGreaterThan(40_000)
})

test('s3: a server that does not answer: the call ends at its time limit, or by its signal', async () => {
  const { simulation, s3, ports, bucket, run } = world()
  s3.onRequest = () => new Promise(() => {})
  await expect(run(() => bucket.get('a', { timeoutMs: 5_000 }))).rejects.toThrow(/timed out/)
  expect(simulation.nowMs).toBeLessThan(5_010)
  const controller = new AbortController()
  ports.timers.after(100, () => controller.abort())
  const call = run(() => bucket.get('a', { signal: controller.signal }))
  await expect(call).rejects.toMatchObject({ code: 'CASSIO_ABORTED' })
  expect(simulation.nowMs).toBeLessThan(5_200)
})

test('s3: a silent server: a call without a limit ends after five to ten minutes', async () => {
  const { simulation, s3, bucket, run } = world()
  s3.onRequest = () => new Promise(() => {})
  for (const bytes of [0, 2_500_000, 5_000_000]) {
    const startMs = simulation.nowMs
    await expect(run(() => bucket.put('a', Buffer.alloc(bytes)))).rejects.toThrow(/timed out/)
    expect(simulation.nowMs - startMs).toBeGreaterThan(295_000)
    expect(simulation.nowMs - startMs).toBeLessThan(600_000)
  }
})

test('s3: a slow link: a transfer takes an hour, and is not repeated', async () => {
  const { simulation, s3, bucket, run } = world()
  const methods: string[] = []
  s3.onRequest = ({ method }) => void methods.push(method)
  s3.faults.bytesPerSecond = 10
  const bytes = Buffer.alloc(36_000, 'x')
  await run(() => bucket.put('a', bytes))
  expect((await run(() => bucket.get('a')))?.equals(bytes)).toBe(true)
  expect([methods, Math.round(simulation.nowMs / 60_000)]).toEqual([['PUT', 'GET'], 120])
})

test('s3: an upload that drains unseen from a buffer: gets more time after a stall', async () => {
  const { simulation, s3, bucket, run } = world()
  let attempts = 0
  simulation.http.serve(s3.variables.AWS_ENDPOINT_URL!, async (_, context) => {
    attempts += 1
    await context.sleep(90_000)
    return { status: 200, headers: { etag: '"1"' }, body: Buffer.of() }
  })
  await run(() => bucket.put('a', Buffer.alloc(1_000_000)))
  expect(attempts).toBe(2)
})

test('s3: a wrong region and a wrong clock: are corrected once for all calls', async () => {
  const { s3, bucket, run } = world(1, 3_600_000)
  s3.region = 'eu-west-1'
  await run(() => bucket.put('a', BYTES))
  expect(await run(() => bucket.get('a'))).toEqual(BYTES)
})

test("s3: expired credentials: the chain's are renewed, fixed ones are reported", async () => {
  const { s3, ports, bucket, run } = world()
  s3.faults.expiredKeys = ['simulated', 'old']
  await expect(run(() => bucket.get('a'))).rejects.toThrow(/ExpiredToken/)
  let accessKeyId = 'old'
  const awsCredentials = async ({ forceRefresh }: { forceRefresh: boolean }) => {
    if (forceRefresh) accessKeyId = 'new'
    return { accessKeyId, secretAccessKey: 'secret' }
  }
  const variables = { AWS_ENDPOINT_URL: s3.variables.AWS_ENDPOINT_URL }
  const chained = openBucket('s3://acme', { ...ports, awsCredentials }, { variables })
  await run(() => chained.put('a', BYTES))
  expect(s3.objects.get('a')).toEqual(BYTES)
})

test.each([
  [403, 'SignatureDoesNotMatch'],
  [403, 'AccessDenied'],
  [401, 'Unauthorized'],
])(
  's3: %i %s while the keys are being rewritten: they are read until they work',
  async (status, code) => {
    const { simulation, s3, ports, run } = world()
    const { AWS_ENDPOINT_URL } = s3.variables
    simulation.http.serve(AWS_ENDPOINT_URL!, ({ headers }) =>
      headers!.Authorization!.includes('=new/')
        ? { status: 200, headers: {}, body: BYTES }
        : { status, headers: {}, body: Buffer.from(errorOf(code)) },
    )
    let renewals = 0
    const awsCredentials = async ({ forceRefresh }: { forceRefresh: boolean }) => {
      if (forceRefresh && ++renewals === 1) throw new Error('the file is empty')
      return { accessKeyId: renewals > 1 ? 'new' : 'old', secretAccessKey: 'secret' }
    }
    const variables = { AWS_ENDPOINT_URL }
    const bucket = openBucket('s3://acme', { ...ports, awsCredentials }, { variables })
    expect(await run(() => bucket.get('a'))).toEqual(BYTES)
  },
)

test.each([
  [400, errorOf('InvalidStorageClass'), /CASSIO_S3_STORAGE_CLASS/],
  [400, errorOf('KMS.NotFoundException'), /CASSIO_S3_KMS_KEY/],
  [403, '<Error><Code>AccessDenied</Code><Message>virtual-hosts/a</Message></Error>', /s3:List/],
  [407, '', /HTTP_PROXY/],
  [403, errorOf('AccessDenied'), /s3:ListBucket/],
  [403, errorOf('SignatureDoesNotMatch'), /AWS_SECRET_ACCESS_KEY/],
  [403, errorOf('InvalidObjectState'), /archived/],
  [404, errorOf('NoSuchBucket'), /Create the bucket/],
  [404, '<html>not found</html>', /AWS_ENDPOINT_URL/],
  [501, errorOf('NotImplemented'), /AWS_ENDPOINT_URL/],
  [301, '<Error><Region>other.test/</Region></Error>', /AWS_REGION/],
])('s3: %i %s: is refused at once, and is no missing object', async (status, body, advice) => {
  const { bucket, run, answer } = world()
  const urls = answer(status, body)
  await expect(run(() => bucket.get('a'))).rejects.toMatchObject({
    code: 'CASSIO_BUCKET_REFUSED',
    advice: expect.stringMatching(advice),
  })
  expect(urls).toHaveLength(1)
})

test.each([
  [400, errorOf('RequestTimeout')],
  [400, errorOf('BadDigest')],
  [409, errorOf('OperationAborted')],
  [429, ''],
  [502, '<html>bad gateway</html>'],
  [200, '<html>some other web server</html>'],
])('s3: %i %s: a write and a listing are repeated, and fail', async (status, body) => {
  const { bucket, run, answer } = world()
  const urls = answer(status, body)
  const unavailable = { code: 'CASSIO_BUCKET_UNAVAILABLE' }
  await expect(run(() => bucket.put('a', BYTES))).rejects.toMatchObject(unavailable)
  await expect(run(() => all(bucket.list('')))).rejects.toMatchObject(unavailable)
  expect(urls).toHaveLength(22)
})

test('s3: ranges: a whole object is cut, and another range is not accepted', async () => {
  const { bucket, run, answer } = world()
  const read = () => run(() => bucket.get('a', { range: { offset: 2, length: 3 } }))
  answer(200, '0123456')
  expect(`${await read()}`).toBe('234')
  answer(206, '012', { 'content-range': 'bytes 0-2/7' })
  await expect(read()).rejects.toThrow(/incomplete/)
  answer(206, '23', { 'content-range': 'bytes 2-3/7' })
  await expect(read()).rejects.toThrow(/incomplete/)
})

test('s3: a listing whose pages repeat: ends with an error', async () => {
  const { bucket, run, answer } = world()
  const next = '<IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken>'
  answer(200, `<ListBucketResult>${next}</ListBucketResult>`)
  await expect(run(() => all(bucket.list('')))).rejects.toThrow(/pages repeat/)
})

testSeeds(
  'listing: cut off or damaged: never throws, and no part counts as whole',
  1,
  async (seed) => {
    const random = new KeyedRandom(seed, 'listing')
    const entry = '<Contents><Key>a&amp;&#x3c;&#99999999;</Key><Size>5</Size></Contents>'
    const xml = `<ListBucketResult><IsTruncated>false</IsTruncated>${entry}</ListBucketResult>`
    expect(parseListing(xml)?.objects).toEqual([{ name: 'a&<&#99999999;', bytes: 5 }])
    for (let end = 0; end < xml.length; end += 1)
      expect(parseListing(xml.slice(0, end))).toBe(undefined)
    for (let i = 0; i < 2_000; i += 1) {
      const damaged = Buffer.from(xml)
      damaged[random.below(xml.length)] = random.below(256)
      for (const { bytes } of parseListing(`${damaged}`)?.objects ?? [])
        expect(bytes).toBeLessThan(10)
    }
  },
)
