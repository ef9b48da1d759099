import { inspect } from 'node:util'
import { testSeeds } from '../../../../test/seed'
import { connectionIn, parseConnectionString } from '../../src'
import { SeededRandom } from '../support'

const parse = (text: string) => parseConnectionString(text, 'url')

test.each([
  [' a, b:1,[::1] ,[::2]:2,', { CASSIO_CONTACT: 'a:9000,b:1,[::1]:9000,[::2]:2' }],
  ['"CASSIOS://a/" \r', { CASSIO_CONTACT: 'a:9000', CASSIO_TLS: 'required' }],
  ['cassio://:s@[fe80::1%25eth0]', { CASSIO_CONTACT: '[fe80::1%eth0]:9000', CASSIO_SECRET: 's' }],
  ['cassio://ann@a', { CASSIO_CONTACT: 'a:9000', CASSIO_USER: 'ann' }],
  [
    'cassio://default:a+b/c=@a/shop?consistency=ONE&ca=/x/%40y',
    {
      CASSIO_CONTACT: 'a:9000',
      CASSIO_SECRET: 'a+b/c=',
      CASSIO_KEYSPACE: 'shop',
      CASSIO_CONSISTENCY: 'ONE',
      CASSIO_TLS_CA: '/x/@y',
    },
  ],
])('connection string: %j: gives its variables', (text, variables) => {
  expect(parse(text)).toEqual(variables)
})

test.each([
  ['', 'names no address'],
  ['9000', 'not an address'],
  ['::1', '[IPV6]:PORT'],
  ['redis://ann:hunter@a', 'must begin with cassio://'],
  ['ann:hunter@a', 'must begin with cassio://'],
  ['cassio://ann:hunter', 'put the URL in quotes'],
  ['cassio://ann:hunter@a:70000', 'address 1 is not'],
  ['cassio://ann:hunter%@a', 'write it as %25'],
  ['cassio://ann:@a', 'the password is empty'],
  ['cassio://a?password=hunter', 'there are consistency'],
  ['cassio://ann:hunter@a?ca=/@b/c', 'as %40'],
  ['a:1,password=hunter', 'not an address'],
  ['cassio://a/b/c', 'one keyspace'],
  ['cassio://a/b # hunter', 'remove the comment'],
  ['cassio://a?ca=1&ca=2', 'ca is given twice'],
  ['cassio://a?ca', 'ca has no value'],
])('connection string: %j: refused, without the password', (text, message) => {
  expect(() => parse(text)).toThrow(message)
  expect(() => parse(text)).not.toThrow('hunter')
})

test('connection string: two variables that differ: refused', () => {
  expect(() => connectionIn({ CASSIO_URL: 'a', CASSIO_CONTACT: 'b' })).toThrow('unset one')
  expect(connectionIn({ CASSIO_URL: '' })).toBeUndefined()
})

testSeeds(
  'connection string: random URLs: round trip, and damage shows no password',
  5,
  async (seed) => {
    const random = new SeededRandom(seed)
    const pick = <T>(items: readonly T[]): T => items[random.below(items.length)]!
    const signs = [...':/?#[]@!$&\'"`()*+,;=% \\\né😀a1']
    const noise = () => Array.from({ length: pick([0, 1, 2, 5]) }, () => pick(signs)).join('')
    for (let i = 0; i < 200; i++) {
      const password = `${noise()}hunter${noise()}`
      const written = pick([encodeURIComponent(password), password.replaceAll('%', '%25')])
      const user = pick(['default', `u${noise()}`])
      const hosts = [pick(['a:1', '[::1]:2']), pick(['10.0.0.1:9000', 'db.example:65535'])].join()
      const keyspace = pick(['', 'shop'])
      const url = `cassio://${encodeURIComponent(user)}:${written}@${hosts}/${keyspace}`
      const stray = () => pick(['', ' ', '"', "'", '" ', '\r\n'])
      expect(parse(stray() + url + stray())).toEqual({
        CASSIO_CONTACT: hosts,
        CASSIO_KEYSPACE: keyspace || undefined,
        ...(user === 'default'
          ? { CASSIO_SECRET: password }
          : { CASSIO_USER: user, CASSIO_PASSWORD: password }),
      })
      const at = random.below(url.length)
      try {
        parse(url.slice(0, at) + pick(['', pick(signs) + url.slice(at), url.slice(at + 1)]))
      } catch (error) {
        expect(error).toMatchObject({ code: 'CASSIO_CONFIG' })
        expect(inspect(error)).not.toContain('hunter')
      }
    }
  },
)
