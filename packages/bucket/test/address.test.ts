import { formatBucketAddress, parseBucketAddress } from '../src'
import { bucketUrl } from '../src/s3/bucket-url'
import { readSettings } from '../src/s3/settings'

test.each([
  ['s3://acme/db', 's3://acme/db'],
  ['S3://acme//db/daily/', 's3://acme/db/daily'],
  ['s3://acme', 's3://acme'],
  ['backups/', 'backups'],
  ['/', '/'],
  ['C:/backups', 'C:/backups'],
  ['./s3:/acme', './s3:/acme'],
])('address: %s: is %s', (text, spelling) => {
  expect(formatBucketAddress(parseBucketAddress(text))).toBe(spelling)
})

test.each([
  '',
  's3://',
  's3:/acme/db',
  's3:acme',
  'gs://acme/db',
  'https://acme.example/db',
  's3://acme/../other',
  's3://acme/db?region=eu',
  's3://host:9000/acme',
  `s3://acme/${'x'.repeat(800)}`,
])('address: %j: is refused, and not taken for a directory', (text) => {
  expect(() => parseBucketAddress(text)).toThrow(expect.objectContaining({ code: 'CASSIO_CONFIG' }))
})

test('address: with a password: the message does not repeat it', () => {
  expect(() => parseBucketAddress('s3://key:password@acme/db')).toThrow(/^(?!.*password)/)
})

test.each([
  ['acme', {}, 'https://acme.s3.us-east-1.amazonaws.com/'],
  ['a.b', { AWS_DEFAULT_REGION: 'eu-west-1' }, 'https://s3.eu-west-1.amazonaws.com/a.b/'],
  ['acme', { AWS_REGION: 'cn-north-1' }, 'https://acme.s3.cn-north-1.amazonaws.com.cn/'],
  ['acme', { AWS_ENDPOINT_URL: 'http://s3.test:9000/\r\n' }, 'http://s3.test:9000/acme/'],
  [
    'acme',
    { AWS_ENDPOINT_URL: 'http://a', AWS_ENDPOINT_URL_S3: 'http://b/s3' },
    'http://b/s3/acme/',
  ],
])('settings: %s with %j: is at %s', (bucket, variables, url) => {
  expect(bucketUrl(bucket, readSettings(variables)).href).toBe(url)
})

test.each([
  { AWS_ENDPOINT_URL: 's3.test:9000' },
  { AWS_REGION: 'other.test/' },
  { AWS_ACCESS_KEY_ID: 'alone' },
])('settings: %j: the message names the variable', (variables) => {
  expect(() => readSettings(variables)).toThrow(Object.keys(variables)[0]!)
})
