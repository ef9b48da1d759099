import {
  AcceptorHandshake,
  DiallerHandshake,
  type Hello,
  NONCE_BYTES,
  PROTOCOL_VERSION,
} from '../../src'

const [ONE, OTHER] = [Buffer.alloc(32, 1), Buffer.alloc(32, 2)]
const CLIENT: Hello = {
  protocol: PROTOCOL_VERSION,
  role: 'client',
  nonce: Buffer.alloc(NONCE_BYTES, 3),
}
const CHECKING: Hello = { ...CLIENT, checksCertificate: true }
const PEER = {
  role: 'peer',
  nodeId: 'n',
  address: 'a:1',
  founding: '',
  clusterId: '',
  generation: 1,
} as const
const UNAUTHORIZED = expect.objectContaining({ code: 'CASSIO_UNAUTHORIZED' })

function acceptor(
  binding?: Buffer,
  [secret, ...secretsAlso]: readonly string[] = ['s'],
): AcceptorHandshake {
  return new AcceptorHandshake('node', secret, Buffer.alloc(NONCE_BYTES, 4), {
    binding,
    secretsAlso,
  })
}

function shake(
  dialler: DiallerHandshake,
  binding: Buffer | undefined,
  far: AcceptorHandshake,
): Hello {
  return far.onProof(dialler.onChallenge(far.onHello(dialler.hello), binding))
}

describe('handshake: channels', () => {
  test('handshake: the same channel at both ends: proven', () => {
    expect(shake(new DiallerHandshake(CLIENT, 's'), ONE, acceptor(ONE))).toEqual(CLIENT)
  })

  test.each([
    ['two channels', ONE, OTHER],
    ['a channel only at the dialler', ONE, undefined],
    ['a channel only at the acceptor', undefined, ONE],
  ])('handshake: %s: refused', (_, near, far) => {
    expect(() => shake(new DiallerHandshake(CLIENT, 's'), near, acceptor(far))).toThrow(
      UNAUTHORIZED,
    )
  })

  test('handshake: checksCertificate is added on the way: refused', () => {
    const challenge = acceptor(OTHER).onHello(CHECKING)
    for (const binding of [ONE, undefined]) {
      expect(() => new DiallerHandshake(CLIENT, 's').onChallenge(challenge, binding)).toThrow(
        UNAUTHORIZED,
      )
    }
  })

  test("handshake: the channel is added to the node's id, for a plain dialler: refused", () => {
    const challenge = acceptor(ONE).onHello(CLIENT)
    const changed = { ...challenge, nodeId: `node\nchannel ${ONE.toString('hex')}` }
    expect(() => new DiallerHandshake(CLIENT, 's').onChallenge(changed)).toThrow(UNAUTHORIZED)
  })

  test('handshake: a client that checks the certificate of a proxy: proven', () => {
    expect(shake(new DiallerHandshake(CHECKING, 's'), ONE, acceptor())).toEqual(CHECKING)
  })
})

describe('handshake: logins', () => {
  const login = { user: 'ryan', password: 'p' }

  test('handshake: credentials: sent only on a channel whose certificate was checked', () => {
    const far = acceptor(ONE)
    shake(new DiallerHandshake(CHECKING, undefined, { login }), ONE, far)
    expect(far.login).toEqual(login)
    for (const [hello, binding] of [
      [CHECKING, undefined],
      [CLIENT, ONE],
    ] as const) {
      const dialler = new DiallerHandshake(hello, undefined, { login })
      expect(() => dialler.onChallenge(acceptor(binding).onHello(hello), binding)).toThrow(
        UNAUTHORIZED,
      )
    }
  })

  test('handshake: credentials from a peer: refused', () => {
    const far = acceptor(ONE)
    far.onHello({ ...CLIENT, ...PEER })
    expect(() => far.onProof({ login })).toThrow(UNAUTHORIZED)
  })

  test.each([null, 'ryan', { user: 1 }, { password: ONE }])(
    'handshake: the login %j: malformed',
    (given) => {
      const far = acceptor(ONE)
      far.onHello(CLIENT)
      expect(() => far.onProof({ login: given })).toThrow('malformed')
    },
  )

  test('handshake: a second PROOF while the first is checked: refused', () => {
    const far = acceptor(ONE)
    far.onHello(CLIENT)
    far.onProof({ login })
    expect(() => far.onProof({ login })).toThrow('out of order')
  })
})

test('handshake: every pair of lists of secrets: proven exactly if they share one', () => {
  const lists = [['old'], ['old', 'new'], ['new', 'old'], ['new']]
  for (const [secret, ...secretsAlso] of lists) {
    for (const theirs of lists) {
      const run = () =>
        shake(new DiallerHandshake(CLIENT, secret, { secretsAlso }), ONE, acceptor(ONE, theirs))
      if ([secret!, ...secretsAlso].some((each) => theirs.includes(each)))
        expect(run()).toEqual(CLIENT)
      else expect(run).toThrow(UNAUTHORIZED)
    }
  }
})
