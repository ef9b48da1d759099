import { whitespaceDifference } from '../access/secret-whitespace'
import { CassioError, ERROR_CODES } from '../common/errors'
import { NONCE_BYTES, proofMatches, proveSecret } from './auth'
import {
  type Challenge,
  type Hello,
  type LoginClaim,
  PROTOCOL_VERSION,
  type Proof,
  type Welcome,
} from './messages'

/**
 * The two sides of a handshake as pure state machines. The dialler opens the connection and sends
 * HELLO. The acceptor answers with CHALLENGE; then follow the dialler's PROOF and the acceptor's
 * WELCOME. Each method takes the received message and returns the next one to send, or throws a
 * CassioError. See `docs/internals/formats/wire.md`.
 */

export interface DiallerOptions {
  /** Further secrets to try if the other side does not know the main secret. */
  readonly secretsAlso?: readonly string[] | undefined
  /** Sent in place of a secret, and only if this side has checked the node's certificate. */
  readonly login?: LoginClaim | undefined
}

export interface AcceptorOptions {
  /** Further secrets that are accepted from a dialler, besides the main secret. */
  readonly secretsAlso?: readonly string[] | undefined
  /** Bytes that identify this TLS channel; undefined on a plain connection. */
  readonly binding?: Buffer | undefined
  /** Whether this side also accepts TLS. */
  readonly hasTls?: boolean | undefined
}

/** The side that opened the connection. */
export class DiallerHandshake {
  private challenge: Challenge | undefined

  constructor(
    readonly hello: Hello,
    private readonly secret: string | undefined,
    private readonly options: DiallerOptions = {},
  ) {}

  /** Whether the CHALLENGE has said that this plain connection could have been encrypted. */
  get hasMissedTls(): boolean {
    return this.challenge?.hasTls === true
  }

  /**
   * @param binding Bytes that identify this TLS channel; undefined on a plain connection.
   * @returns the PROOF to send.
   * @throws CassioError CASSIO_UNAUTHORIZED, CASSIO_PROTOCOL.
   */
  onChallenge(message: unknown, binding?: Buffer): Proof {
    const challenge = parseChallenge(message)
    this.challenge = challenge
    const { hello, secret } = this
    if (secret === undefined) return this.logIn(challenge, binding)
    if (!challenge.secretRequired) {
      throw new CassioError(
        'CASSIO_UNAUTHORIZED',
        'a secret is set here, but the node asks for none: it may be an impostor',
      )
    }
    const text = channelLine(hello, binding) + claimsOf(hello, challenge)
    const theirs = [challenge.proof, ...(challenge.proofsAlso ?? [])]
    const isProven = (each: string) => {
      const expected = proveSecret(each, 'acceptor', hello.nonce, challenge.nonce, text)
      return theirs.some((proof) => proofMatches(expected, proof))
    }
    const agreed = [secret, ...(this.options.secretsAlso ?? [])].find(isProven)
    if (agreed !== undefined) {
      return { proof: proveSecret(agreed, 'dialler', hello.nonce, challenge.nonce, text) }
    }
    const isBound = binding !== undefined && hello.checksCertificate !== true
    throw secretMismatchError(secret, isProven, isBound)
  }

  /**
   * @throws CassioError CASSIO_PROTOCOL when the message is not a WELCOME, or comes from another
   *   node.
   */
  onWelcome(message: unknown): Welcome {
    const welcome = message as Partial<Welcome> | null
    if (
      typeof welcome?.nodeId !== 'string' ||
      typeof welcome.address !== 'string' ||
      typeof welcome.clusterId !== 'string' ||
      typeof welcome.monotonicMs !== 'number' ||
      typeof welcome.hybridMs !== 'number' ||
      typeof welcome.wallMs !== 'number' ||
      welcome.nodeId !== this.challenge?.nodeId
    ) {
      throw new CassioError('CASSIO_PROTOCOL', "the node's answer to the handshake is invalid")
    }
    return welcome as Welcome
  }

  private logIn({ secretRequired }: Challenge, binding: Buffer | undefined): Proof {
    const { login } = this.options
    if (!secretRequired) {
      if (login?.password === undefined) return {}
      throw new CassioError('CASSIO_UNAUTHORIZED', 'the node has no secret, and so it has no users')
    }
    const isChecked = binding !== undefined && this.hello.checksCertificate === true
    if (login !== undefined && isChecked) return { login }
    throw new CassioError('CASSIO_UNAUTHORIZED', 'the node requires a shared secret')
  }
}

/** The side that accepted the connection. */
export class AcceptorHandshake {
  /** Set by `onProof` if the dialler sent a login instead of a proof. The caller must check it. */
  login: LoginClaim | undefined
  private hello: Hello | undefined
  private challenge: Challenge | undefined

  constructor(
    private readonly nodeId: string,
    private readonly secret: string | undefined,
    private readonly nonce: Buffer,
    private readonly options: AcceptorOptions = {},
  ) {}

  /**
   * @returns the CHALLENGE to send.
   * @throws CassioError CASSIO_PROTOCOL.
   */
  onHello(message: unknown): Challenge {
    if (this.hello !== undefined) throw outOfOrder()
    const hello = parseHello(message)
    const { binding, hasTls } = this.options
    const challenge = {
      nonce: this.nonce,
      secretRequired: this.secret !== undefined,
      nodeId: this.nodeId,
      ...(hasTls === true && binding === undefined ? { hasTls } : {}),
    }
    this.hello = hello
    const [proof, ...proofsAlso] = this.proofsOf('acceptor', hello, challenge)
    this.challenge = {
      ...challenge,
      ...(proof === undefined ? {} : { proof }),
      ...(proofsAlso.length === 0 ? {} : { proofsAlso }),
    }
    return this.challenge
  }

  /**
   * @returns what the dialler claims about itself. That is now proven, unless `login` is set.
   * @throws CassioError CASSIO_UNAUTHORIZED, CASSIO_PROTOCOL.
   */
  onProof(message: unknown): Hello {
    const { hello, challenge } = this
    if (hello === undefined || challenge === undefined) throw outOfOrder()
    this.challenge = undefined
    if (this.secret === undefined) return hello
    const { proof, login } = (message ?? {}) as Proof
    if (login !== undefined && hello.role === 'client') {
      this.login = parseLogin(login)
      return hello
    }
    if (!this.proofsOf('dialler', hello, challenge).some((each) => proofMatches(each, proof))) {
      throw new CassioError('CASSIO_UNAUTHORIZED', 'the shared secret is missing or wrong')
    }
    return hello
  }

  /** One proof for each secret, beginning with this side's own. */
  private proofsOf(prover: 'dialler' | 'acceptor', hello: Hello, challenge: Challenge): Buffer[] {
    if (this.secret === undefined) return []
    const { secretsAlso = [], binding } = this.options
    const text = channelLine(hello, binding) + claimsOf(hello, challenge)
    const secrets = [this.secret, ...secretsAlso]
    return secrets.map((secret) => proveSecret(secret, prover, hello.nonce, this.nonce, text))
  }
}

function parseLogin(message: unknown): LoginClaim {
  const login = message as LoginClaim | null
  const isText = (field: unknown) => field === undefined || typeof field === 'string'
  if (login === null || typeof login !== 'object' || ![login.user, login.password].every(isText)) {
    throw new CassioError('CASSIO_PROTOCOL', 'the PROOF is malformed')
  }
  return login
}

function parseHello(message: unknown): Hello {
  const hello = message as Partial<Hello> | null
  if (hello?.protocol !== PROTOCOL_VERSION) {
    throw new CassioError(
      'CASSIO_PROTOCOL',
      `this node speaks protocol version ${PROTOCOL_VERSION}, not ${String(hello?.protocol)}`,
    )
  }
  const isNonce = hello.nonce instanceof Uint8Array && hello.nonce.length === NONCE_BYTES
  const isPeer = hello.role === 'peer'
  const peerFields = [hello.nodeId, hello.address, hello.founding, hello.clusterId]
  const isValid = isPeer
    ? peerFields.every((field) => typeof field === 'string') &&
      Number.isSafeInteger(hello.generation) &&
      Number.isSafeInteger(hello.lane ?? 0)
    : hello.role === 'client'
  if (!isNonce || !isValid) throw new CassioError('CASSIO_PROTOCOL', 'the HELLO is malformed')
  return hello as Hello
}

function parseChallenge(message: unknown): Challenge {
  const challenge = message as Partial<Challenge> | null
  if (
    !(challenge?.nonce instanceof Uint8Array) ||
    challenge.nonce.length !== NONCE_BYTES ||
    typeof challenge.secretRequired !== 'boolean' ||
    typeof challenge.nodeId !== 'string' ||
    !Array.isArray(challenge.proofsAlso ?? [])
  ) {
    throw new CassioError('CASSIO_PROTOCOL', 'the CHALLENGE is malformed')
  }
  return challenge as Challenge
}

function secretMismatchError(
  secret: string,
  isTheirs: (secret: string) => boolean,
  isBound: boolean,
): CassioError {
  const message = 'the node does not know the shared secret'
  const space = whitespaceDifference(secret, isTheirs)
  if (space === undefined) {
    const proxy =
      'If they have, a proxy ends TLS on the way: check its certificate with tls: { ca }.'
    const details = isBound ? { advice: `${ERROR_CODES.CASSIO_UNAUTHORIZED} ${proxy}` } : {}
    return new CassioError('CASSIO_UNAUTHORIZED', message, details)
  }
  const { own, other } = space
  return new CassioError(
    'CASSIO_UNAUTHORIZED',
    `${message}: they differ only in white space. The one here ${own}, that of the node ${other}`,
    { advice: "Copy the node's secret file, or write a new one for all nodes and clients." },
  )
}

function outOfOrder(): CassioError {
  return new CassioError('CASSIO_PROTOCOL', 'a handshake message came out of order')
}

/** The claims of both sides, as the text that their proofs cover. */
function claimsOf(hello: Hello, challenge: Challenge): string {
  const claims = [hello.protocol, hello.role, hello.nodeId ?? '', hello.address ?? '']
  return [...claims, challenge.nodeId].join('\n')
}

/**
 * Returns the first line of the text that the proofs cover. The line ties the proofs to this
 * connection. A man in the middle has two TLS channels with different bindings, or one channel and
 * one plain connection, so a proof that is relayed fails.
 *
 * The line comes before the claims, which cannot imitate it, because they begin with a digit. If
 * the line came last, it could be forged: an attacker could append it to the last claim, the node's
 * id, which the dialler takes from a CHALLENGE that is not proven yet.
 */
function channelLine(hello: Hello, binding: Buffer | undefined): string {
  if (hello.role === 'client' && hello.checksCertificate === true) return 'certificate\n'
  return binding === undefined ? '' : `channel ${binding.toString('hex')}\n`
}
