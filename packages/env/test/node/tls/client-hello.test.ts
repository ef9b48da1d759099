import { Duplex } from 'node:stream'
import { connect } from 'node:tls'
import { chooseSeed } from '../../../../../test/seed'
import { KeyedRandom } from '../../../src'
import { isPartOfRecord, protocolsIn } from '../../../src/node/tls/client-hello'

/** The first message of OpenSSL's client. */
function helloWith(ALPNProtocols: string[]): Promise<Buffer> {
  return new Promise((resolve) => {
    const socket = new Duplex({ read() {}, write: (bytes: Buffer) => resolve(bytes) })
    connect({ socket, servername: 'db.example', ALPNProtocols, ca: [] })
  })
}

describe('client hello', () => {
  test.each([[[]], [['h2', 'http/1.1']], [['redis', 'x'.repeat(255), 'h']]])(
    'client hello: a client names %j: they are found once the record is whole',
    async (names: string[]) => {
      const hello = await helloWith(names)
      expect([isPartOfRecord(hello), protocolsIn(hello)]).toEqual([false, names])
      const ends = Array.from({ length: hello.length - 1 }, (_, i) => i + 1)
      expect(ends.filter((end) => !isPartOfRecord(hello.subarray(0, end)))).toEqual([])
    },
  )

  const seed = chooseSeed()
  test(`client hello: damaged at random (CASSIO_TEST_SEED=${seed}): only its own bytes are returned`, async () => {
    const random = new KeyedRandom(seed, 'hello')
    const hello = await helloWith(['h2', 'http/1.1'])
    for (let round = 0; round < 2_000; round += 1) {
      const bytes = Buffer.from(
        hello.subarray(0, hello.length - random.below(2) * random.below(99)),
      )
      bytes[random.below(bytes.length)] = random.below(256)
      expect(protocolsIn(bytes).filter((name) => !bytes.includes(name, 0, 'latin1'))).toEqual([])
    }
  })
})
