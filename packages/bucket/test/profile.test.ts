import { KeyedRandom } from '@cassiopeia/env'
import { testSeeds } from '../../../test/seed'
import { parseIni } from '../src/s3/ini'
import { withProfile } from '../src/s3/profile'
import { readSettings } from '../src/s3/settings'

const URL_LINE = 'endpoint_url = http://own.test'
const OWN = { AWS_PROFILE: 'own' }

/** A file that is an error cannot be read. */
async function settingsOf(config: string | Buffer | Error, variables = {}, credentials?: string) {
  const files = { '/home/.aws/config': config, '/home/.aws/credentials': credentials }
  const read = async (path: string) => {
    const found = files[path as keyof typeof files]
    if (typeof found === 'string' || Buffer.isBuffer(found)) return Buffer.from(found)
    throw found ?? Object.assign(new Error('no such file'), { code: 'ENOENT' })
  }
  const found = await withProfile(readSettings(variables), variables, { home: () => '/home', read })
  return { ...found, endpoint: found.endpoint?.host }
}

test.each([
  [`[default]\n${URL_LINE}`, {}, 'own.test'],
  [`[default]\n${URL_LINE}`, OWN, undefined],
  [`[profile own]\n${URL_LINE}\n[profile other]\nendpoint_url = wrong`, OWN, 'own.test'],
  [`[own]\n${URL_LINE}`, OWN, 'own.test'],
  [`[profile own]\nregion =\n${URL_LINE}`, OWN, 'own.test'],
  [`[profile own]\nsts =\n  ${URL_LINE}`, OWN, undefined],
  [`[profile own]\nendpoint_url = http://all.test\ns3 =\n  ${URL_LINE}`, OWN, 'own.test'],
  [`[profile own]\nservices = mine\n[services mine]\ns3 =\n\t${URL_LINE}`, OWN, 'own.test'],
  [`[default]\n${URL_LINE}`, { AWS_ENDPOINT_URL: 'http://variable.test' }, 'variable.test'],
  [`[default]\n${URL_LINE}`, { AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: 'True' }, undefined],
  [`[default]\n${URL_LINE}\nignore_configured_endpoint_urls = true`, {}, undefined],
  [`[default]\n${URL_LINE}`, { AWS_CONFIG_FILE: '/missing' }, undefined],
  [`[default]\n${URL_LINE}`, { HOME: '/elsewhere' }, undefined],
  [new Error('permission denied'), {}, undefined],
  [new Error('permission denied'), { ...OWN, AWS_ENDPOINT_URL: 'http://own.test' }, 'own.test'],
])('profile: %j with %j: names the server %s', async (config, variables, host) => {
  expect((await settingsOf(config, variables)).endpoint).toBe(host)
})

test('profile: variables come first, then the file credentials, then config', async () => {
  const config = '[default]\nregion = a\nca_bundle = ~/ca\ns3 =\n addressing_style = virtual'
  const found = { region: 'a', addressing: 'virtual', caFile: { text: '/home/ca' } }
  expect(await settingsOf(config)).toMatchObject(found)
  expect(await settingsOf(config, {}, '[default]\nregion = b')).toMatchObject({ region: 'b' })
  const variables = { AWS_REGION: 'c', AWS_CA_BUNDLE: '/c', CASSIO_S3_ADDRESSING: 'path' }
  const given = { region: 'c', addressing: 'path', caFile: { text: '/c' } }
  expect(await settingsOf(config, variables)).toMatchObject(given)
  expect(await settingsOf('[default]\nregion = other.test/')).toMatchObject({ region: undefined })
})

test.each([
  ['[profile own]\n\nendpoint_url = own.test', /line 3 of \/home\/.aws\/config is not the address/],
  ['[profile own]\nendpoint_url http://own.test', /line 2 .* cannot be read/],
  ['[profile own]\nendpoint_url =\n  http://own.test', /line 3 .* cannot be read/],
  ['[profile own]\nservices = mine', /line 2 .* services that are not defined/],
  [`[profile own\n${URL_LINE}`, /line 1 .* cannot be read/],
  [new Error('permission denied'), /cannot read ~\/.aws\/config: permission denied/],
])('profile: %j: is refused, so that no request goes to Amazon', async (config, message) => {
  const refusal = { code: 'CASSIO_CONFIG', message: expect.stringMatching(message) }
  await expect(settingsOf(config, OWN)).rejects.toMatchObject(refusal)
})

test('profile: in UTF-16 with a byte-order mark: is read', async () => {
  const config = Buffer.from(`\ufeff[profile own]\r\n${URL_LINE}`, 'utf16le')
  const expected = await settingsOf(`[profile own]\n${URL_LINE}`, OWN)
  expect(await settingsOf(config, OWN)).toEqual(expected)
})

test.each([
  ['latin1', /config is not UTF-8 text/],
  ['utf16le', /config (is not UTF-8 text|has a zero byte)/],
] as const)(
  'profile: in %s without a mark: is refused, even if not chosen',
  async (as, message) => {
    const refusal = { code: 'CASSIO_CONFIG', message: expect.stringMatching(message) }
    const config = Buffer.from(`# Zürich\n[default]\n${URL_LINE}`, as)
    await expect(settingsOf(config)).rejects.toMatchObject(refusal)
  },
)

testSeeds('ini: any spelling gives the same; damage never throws', 2, async (seed) => {
  const random = new KeyedRandom(seed, 'ini')
  const any = (...texts: string[]) => texts[random.below(texts.length)]!
  const expected = [
    { section: 'profile own', name: 's3.addressing_style', text: 'path' },
    { section: 'profile own', name: 'endpoint_url', text: 'http://ü.test:9/a;b=c' },
  ]
  for (let round = 0; round < 300; round += 1) {
    const [indent, quote] = [any('', '  '), any('', '"', "'")]
    const is = () => any('=', ' = ', '\t=\t', ': ')
    const lines = [
      any('[profile own]', '[ profile  own ]', '[profile "own"]', '[profile own];x'),
      `${any('s3', 'S3')}${is()}`,
      `${any(' ', '\t')}addressing_style${is()}path`,
      `${any('endpoint_url', 'Endpoint-URL')}${is()}${quote}${expected[1]!.text}${quote}`,
    ].flatMap((line) => [any('', '# a = b', ' ; [c]'), indent + line + any('', ' ', ' # d')])
    const text = lines.join(any('\n', '\r\n', '\r'))
    expect([text, parseIni(text)]).toMatchObject([text, expected])
    const bytes = Buffer.from(text)
    bytes[random.below(bytes.length)] = random.below(256)
    const damaged = parseIni(bytes.toString('utf8', 0, random.below(bytes.length)))
    expect(damaged.filter((line) => line.text === '')).toEqual([])
  }
})
