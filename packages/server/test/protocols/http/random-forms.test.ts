import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../../test/seed'
import { withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import { linesOf, parseAnswers } from './http-client'

/** `CASSIO_TEST_SEED=7 npx jest packages/server/test/protocols/http/random-forms` repeats one. */
const SEED = chooseSeed()
const FORMS = 150

const TYPES = [
  ...['image/png', 'text/plain; charset=utf-8', 'text/plain;charset=latin1', 'application/json'],
  ...['jpg', 'JPEG', '', ' ', '*/*', 'image/', '/png', 'image/png;', 'text/plain; charset'],
  ...['text/plain; charset=', 'text/plain; charset="x', 'text/plain; charset*=a', 'a b', 'käse/x'],
  ...[
    'multipart/mixed; boundary=y',
    'application/x-www-form-urlencoded',
    `text/${'x'.repeat(300)}`,
  ],
]
const NAMES = [
  ...['a.jpg', '', ' ', '.', '..', 'käse.png', '漢字.txt', '😀'.repeat(70), 'x'.repeat(256)],
  ...['x'.repeat(20_000), 'C:\\Users\\me\\a.txt', '../../etc/passwd', 'a;b=c.txt', "it's.txt"],
  ...['a%22b.txt', 'a%0d%0ab.txt', 'a\\"b.txt', 'a"b.txt', 'a\tb', 'a\0b', 'a\x7fb', '%', '%zz'],
]
const DISPOSITIONS = [
  ...['form-data', 'FORM-DATA', 'attachment', 'file', '', ';', 'form-data;', 'form-data; ='],
]
const HEADERS = [
  ...['Content-Transfer-Encoding: binary', 'Content-Transfer-Encoding:', 'Content-Length: 5'],
  ...['X: y', 'X', ':', ': x', ' folded', 'Content-Type: again/again', 'X: \xff\xfe'],
]
const BOUNDARIES = ['x', '----WebKitFormBoundary7MA4YWxkTrZu0gW', "'()+_,-./:=?", 'a b', '-']

interface Form {
  readonly type: string
  readonly body: Buffer
  /** Bytes of what is in each part. */
  readonly sizes: readonly number[]
}

/** A form as some program might send it: mostly sound, and never more than a few things are odd. */
function drawForm(random: KeyedRandom): Form {
  const pick = <T>(from: readonly T[]): T => from[random.below(from.length)]!
  const name = () => (random.chance(0.7) ? 'a.jpg' : pick(NAMES))
  const type = () => (random.chance(0.7) ? 'image/jpeg' : pick(TYPES))
  const boundary = pick(BOUNDARIES)
  const lineEnd = random.chance(0.97) ? '\r\n' : '\n'
  const parts: Buffer[] = []
  const sizes: number[] = []
  const add = (text: string) => parts.push(Buffer.from(text))
  if (random.chance(0.1)) add(`a preamble${lineEnd}`)
  const count = random.chance(0.7) ? 1 : random.below(4)
  for (let i = 0; i < count; i += 1) {
    const quote = random.chance(0.95) ? '"' : ''
    const disposition = random.chance(0.95) ? 'form-data' : pick(DISPOSITIONS)
    const terms = [disposition]
    if (random.chance(0.95)) terms.push(`name=${quote}${name()}${quote}`)
    if (random.chance(0.8)) terms.push(`filename=${quote}${name()}${quote}`)
    if (random.chance(0.1)) terms.push(`filename*=UTF-8''${encodeURIComponent(name())}`)
    const headers = [
      ...(random.chance(0.97) ? [`Content-Disposition: ${terms.join('; ')}`] : []),
      ...(random.chance(0.8) ? [`Content-Type: ${type()}`] : []),
      ...(random.chance(0.2) ? [pick(HEADERS)] : []),
    ]
    add(`--${boundary}${lineEnd}${headers.join(lineEnd)}${lineEnd}${lineEnd}`)
    const content = random.bytes(random.below(random.chance(0.2) ? 200_000 : 100))
    sizes.push(content.length)
    parts.push(content)
    add(lineEnd)
  }
  if (random.chance(0.95)) add(`--${boundary}--`)
  if (random.chance(0.9)) add(lineEnd)
  if (random.chance(0.05)) add('an epilogue')
  const whole = Buffer.concat(parts)
  const quoted = random.chance(0.5) || /[^\w-]/.test(boundary) ? `"${boundary}"` : boundary
  return {
    type: `multipart/form-data; boundary=${random.chance(0.97) ? quoted : pick(NAMES).slice(0, 99)}`,
    body: random.chance(0.05) ? whole.subarray(0, random.below(whole.length + 1)) : whole,
    sizes,
  }
}

describe(`http: random forms (CASSIO_TEST_SEED=${SEED})`, () => {
  test('http: any form: gets an answer, and the node keeps running', async () => {
    await withCluster({ nodes: 1, seed: SEED }, async (cluster) => {
      const random = new KeyedRandom(SEED, 'forms')
      let stored = 0
      for (let i = 0; i < FORMS; i += 1) {
        const { type, body, sizes } = drawForm(random)
        const address = cluster.contactPoints[0]!
        const wire = await WireClient.dial(cluster.simulation, address)
        const head = [
          ...['POST /v1/files HTTP/1.1', `Host: ${address}`, 'Connection: close'],
          ...[`Content-Type: ${type}`, `Content-Length: ${body.length}`],
        ]
        wire.write(Buffer.from(`${head.join('\r\n')}\r\n\r\n`))
        // Each portion is a chunk of its own to the reader of forms.
        for (let from = 0; from < body.length; ) {
          const end = random.chance(0.5) ? body.length : from + 1 + random.below(body.length - from)
          wire.write(body.subarray(from, end))
          from = end
        }
        await wire.untilClosed(30_000)
        const [answer] = parseAnswers(wire.text)
        const status = answer?.status ?? 0
        const isStored = status === 200 || status === 201
        const isWhole = () => sizes.includes((linesOf(answer!)[0] as { size: number }).size)
        const isSound = isStored ? isWhole() : status >= 400 && status < 500
        const shown = `${type}\n\n${body.toString('latin1').slice(0, 2_000)}\n→ ${wire.text}`
        expect([i, isSound || shown]).toEqual([i, true])
        if (isStored) stored += 1
      }
      // Forms that are all refused, or all stored, would test little.
      expect([stored > FORMS / 5, stored < (FORMS * 4) / 5]).toEqual([true, true])
    })
  })
})
