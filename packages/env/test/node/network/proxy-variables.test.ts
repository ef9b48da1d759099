import { testSeeds } from '../../../../../test/seed'
import { KeyedRandom, proxyFor } from '../../../src'

const PROXY = 'http://proxy.test:3128/'

test.each([
  ['https://s3.test', { HTTPS_PROXY: 'proxy.test:3128' }, PROXY],
  ['https://s3.test', { https_proxy: ` ${PROXY}\r`, HTTPS_PROXY: 'other.test' }, PROXY],
  ['https://s3.test', { HTTP_PROXY: PROXY, HTTPS_PROXY: '' }, undefined],
  ['http://s3.test', { HTTP_PROXY: PROXY }, PROXY],
  ['http://localhost:9000', { HTTP_PROXY: PROXY }, undefined],
  ['http://127.0.0.2', { HTTP_PROXY: PROXY }, undefined],
  ['http://[::1]', { HTTP_PROXY: PROXY }, undefined],
  ['http://s3.test', { HTTP_PROXY: 'socks5://proxy.test', no_proxy: 'test' }, undefined],
])('proxy variables: %s with %j: uses %s', (url, variables, proxy) => {
  expect(proxyFor(new URL(url), variables)).toBe(proxy)
})

test.each([
  ['*', 'a.s3.test', true],
  ['other, S3.test', 'a.s3.test', true],
  ['.s3.test', 's3.test.', true],
  ['*.s3.test', 'a.s3.test', true],
  ['s3.test', 'as3.test', false],
  [',', 's3.test', false],
  ['s3.test:80', 's3.test', true],
  ['s3.test:80', 's3.test:9000', false],
  ['10.0.0.0/8', '10.1.2.3:9000', true],
  ['10.0.0.0/16', '10.1.2.3', false],
  ['2.3', '10.1.2.3', false],
  ['fd00:0::1', '[fd00::1]', true],
  ['[fd00::1]:80', '[fd00::1]', true],
  ['10.0.0.0/8 fd00::/8', '[fd00::1]', true],
])('proxy variables: NO_PROXY=%s and %s: direct is %s', (NO_PROXY, host, isDirect) => {
  const proxy = proxyFor(new URL(`http://${host}`), { HTTP_PROXY: PROXY, NO_PROXY })
  expect(proxy).toBe(isDirect ? undefined : PROXY)
})

test('proxy variables: another kind of proxy: is refused without its password', () => {
  const find = () => proxyFor(new URL('http://s3.test'), { http_proxy: 'socks5://a:secret@b' })
  expect(find).toThrow(/^HTTP_PROXY is not the address of an HTTP proxy$/)
})

testSeeds(
  'proxy variables: malformed entries of NO_PROXY: do not hide a later one',
  1,
  async (seed) => {
    const random = new KeyedRandom(seed, 'no_proxy')
    const parts = ['10.0.0.1', 'fd00::', '/', '8', '999', ':', '[', ']', '%', '.', '*', 'a', ',']
    for (let round = 0; round < 2_000; round += 1) {
      const noise = Array.from({ length: 4 }, () => parts[random.below(parts.length)]).join('')
      for (const host of ['s3.test', '10.9.9.9', '[fd00::9]']) {
        const variables = { HTTP_PROXY: PROXY, NO_PROXY: `${noise},${host}` }
        expect(proxyFor(new URL(`http://${host}`), variables)).toBeUndefined()
      }
    }
  },
)
