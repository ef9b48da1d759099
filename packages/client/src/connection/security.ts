import {
  type Address,
  type DialTls,
  emitWarning,
  isNoTls,
  type Network,
  type TlsContext,
} from '@cassiopeia/env'
import {
  CassioError,
  DiallerHandshake,
  type Hello,
  type LoginClaim,
  wrongOptions,
} from '@cassiopeia/protocol'

/**
 * The client's option `tls`. Certificates and keys are PEM: the contents of a file, not its path.
 */
export interface ClientTlsOptions {
  /** The CAs that may sign the nodes' certificates. `cassio cert ca` prints the cluster's CA. */
  readonly ca?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined
  /** The client's certificate. Without other credentials, the user that it names is logged in. */
  readonly cert?: string | Uint8Array | undefined
  /** The private key of `cert`. */
  readonly key?: string | Uint8Array | undefined
  /** The name that every node's certificate must have. Default: the host name of that node. */
  readonly servername?: string | undefined
}

export interface SecurityOptions {
  readonly secret?: string | undefined
  readonly user?: string | undefined
  readonly password?: string | undefined
  readonly token?: string | undefined
  readonly tls?: boolean | ClientTlsOptions | undefined
}

/** Returns the present value of a credential, at once or as a promise. */
export type CredentialFunction<Value> = () => Value | PromiseLike<Value>

/** Like `SecurityOptions`, but a credential that changes may be given as a function. */
export interface CredentialOptions extends Pick<SecurityOptions, 'secret' | 'user'> {
  readonly password?: string | CredentialFunction<string> | undefined
  readonly token?: string | CredentialFunction<string> | undefined
  readonly tls?: boolean | ClientTlsOptions | CredentialFunction<ClientTlsOptions> | undefined
}

/** Returns the names of the options that are functions. */
export function functionsIn(options: CredentialOptions): ('token' | 'password' | 'tls')[] {
  return (['token', 'password', 'tls'] as const).filter(
    (name) => typeof options[name] === 'function',
  )
}

export function isFixed(options: CredentialOptions): options is SecurityOptions {
  return functionsIn(options).length === 0
}

/** The node that a connection leads to. */
export interface Destination {
  readonly address: string
  readonly target: Address
  /** Whether the node has used TLS before. If so, plain text is refused as a downgrade attack. */
  readonly hasHadTls: boolean
}

const TLS_FIELDS: readonly string[] = ['ca', 'cert', 'key', 'servername']

/**
 * Decides how a client's connections are encrypted, and how each side proves who it is. A node's
 * proof of the secret is bound to the TLS channel, so it can stand in for a certificate check.
 *
 * | the client has | TLS | the node is recognised by |
 * | --- | --- | --- |
 * | `secret` | if the node offers it | its proof of the secret |
 * | `secret`, and `tls` | required | its proof of the secret |
 * | `secret`, and `ca` or `servername` | required | its certificate and name, and its proof |
 * | `password`, `token`, or only `tls` | required | its certificate and name |
 */
export class Security {
  private readonly context: TlsContext | undefined
  private readonly isRequired: boolean
  private readonly checksCertificate: boolean
  private readonly servername: string | undefined
  private readonly login: LoginClaim | undefined

  /** @throws CassioError CASSIO_CONFIG if a certificate or key cannot be used. */
  constructor(
    private readonly options: SecurityOptions,
    network: Network,
  ) {
    const { secret, user, token, password = token, tls = password !== undefined } = options
    const { ca, cert, key, servername }: ClientTlsOptions = typeof tls === 'object' ? tls : {}
    this.isRequired = tls !== false
    this.checksCertificate =
      this.isRequired && (secret === undefined || ca !== undefined || servername !== undefined)
    this.servername = servername
    if (password !== undefined) this.login = { ...(user === undefined ? {} : { user }), password }
    else if (cert !== undefined) this.login = {}
    if (!this.isRequired && (secret === undefined || options.tls === false)) return
    if (this.isRequired && network.tls === undefined) {
      throw wrongOptions('client', ['the network in ports has no TLS'])
    }
    const cas = ca === undefined ? undefined : [ca].flat().map(textOf).join('\n')
    const trustsPublicCas = this.checksCertificate
    try {
      this.context = network.tls?.context({ ca: cas, cert, key, trustsPublicCas })
    } catch (error) {
      throw wrongOptions('client', [`tls: ${(error as Error).message}`])
    }
    for (const warning of this.context?.warnings ?? [])
      emitWarning(`a part is ignored: tls.${warning}`)
  }

  get triesTls(): boolean {
    return this.context !== undefined
  }

  /** When the client's certificate expires; Infinity without one. */
  get certificateEndMs(): number {
    return this.context?.certificate?.validToMs ?? Number.POSITIVE_INFINITY
  }

  dialTls({ target }: Destination): DialTls | undefined {
    const { context, checksCertificate, servername = target.host } = this
    return context && { context, name: checksCertificate ? servername : undefined }
  }

  handshake(hello: Hello): DiallerHandshake {
    const { options, checksCertificate, login } = this
    const claims = {
      ...(options.secret === undefined && options.tls === undefined ? {} : { knowsTls: true }),
      ...(checksCertificate ? { checksCertificate } : {}),
    }
    return new DiallerHandshake({ ...hello, ...claims }, options.secret, { login })
  }

  /** The error for a plain-text connection to this node; undefined if plain text is allowed. */
  plainRefusal({ address, hasHadTls }: Destination): CassioError | undefined {
    if (!this.isRequired && !hasHadTls) return undefined
    const [reason, advice] = this.isRequired
      ? ['which this client requires', 'Give the node a secret, and leave TLS on.']
      : ['although it had before', 'If the node was downgraded on purpose, make a new client.']
    return new CassioError('CASSIO_TLS_REQUIRED', `${address} has no TLS, ${reason}`, { advice })
  }

  /** Returns an error if retrying the failed TLS handshake is pointless; otherwise undefined. */
  refusalOf(node: Destination, cause: Error | undefined): CassioError | undefined {
    if (isNoTls(cause)) return this.plainRefusal(node)
    if (!isNodeUntrusted(cause)) return undefined
    const advice =
      "Pass the cluster's CA as tls: { ca }; `cassio cert ca` prints it. " +
      'A node gets further names by --tls-names.'
    const message = `${node.address}: ${cause!.message}`
    return new CassioError('CASSIO_UNAUTHORIZED', message, { advice }, { cause })
  }
}

/** Whether a connection has failed because of the node's certificate. */
export function isNodeUntrusted(cause: unknown): boolean {
  return (cause as NodeJS.ErrnoException | undefined)?.code === 'ECERTIFICATE'
}

/** Finds mistakes in the options for TLS and logins. */
export function securityViolations(options: CredentialOptions): string[] {
  const { secret, user, password, token, tls } = options
  const violations: string[] = []
  const credentials = Object.entries({ secret, password, token }).filter(
    ([, credential]) => credential !== undefined,
  )
  if (credentials.length > 1)
    violations.push(`${credentials.map(([name]) => name).join(' and ')}: give only one`)
  if (password !== undefined && user === undefined) violations.push('password needs user')
  if (user !== undefined && (password ?? token) === undefined) {
    violations.push('user needs password or token')
  }
  if (tls === false && (password ?? token) !== undefined) {
    violations.push('tls is false, but passwords and tokens are sent only over TLS')
  }
  return typeof tls === 'object' ? [...violations, ...tlsViolations(tls)] : violations
}

function tlsViolations(tls: ClientTlsOptions): string[] {
  const { ca, cert, key, servername } = tls
  if (ArrayBuffer.isView(tls) || Array.isArray(tls)) return ['tls must be like { ca }']
  const violations = Object.keys(tls)
    .filter((name) => !TLS_FIELDS.includes(name))
    .map((name) => `tls.${name} is not an option; there are ${TLS_FIELDS.join(', ')}`)
  const isPem = (part: unknown) => typeof part === 'string' || ArrayBuffer.isView(part)
  if (![...[ca ?? []].flat(), cert ?? '', key ?? ''].every(isPem)) {
    violations.push('tls.ca, tls.cert and tls.key must be PEM, as a text or Buffer')
  }
  if ((cert === undefined) !== (key === undefined))
    violations.push('tls.cert and tls.key go together')
  if (servername !== undefined && (typeof servername !== 'string' || servername === '')) {
    violations.push('tls.servername must be a non-empty text')
  }
  return violations
}

function textOf(pem: string | Uint8Array): string {
  return typeof pem === 'string' ? pem : Buffer.from(pem).toString('latin1')
}
