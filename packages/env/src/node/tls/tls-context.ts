import { constants, type X509Certificate } from 'node:crypto'
import { isIP, type Socket } from 'node:net'
import type { SecureContext, SecureContextOptions, Server, TLSSocket } from 'node:tls'
import type { CertificateInfo, OwnCertificate, TlsContext, TlsMaterial } from '../../ports/tls'
import { realTime } from '../../real-time'
import { CHAIN_LENGTH_MAX, infoOf } from './peer-certificate'
import { readCertificateBlocks, readCertifiedKey } from './pem'
import { chainOf, TrustStore } from './trust-store'

/** Called once, when a handshake is done or has failed. */
type OnHandshake = (secure: TLSSocket, failure?: Error) => void

/** Loads `node:tls` when first needed, so that a process without TLS does not pay for it. */
function nodeTls(): typeof import('node:tls') {
  return require('node:tls')
}

/** Sets up TLS on sockets with one certificate, key and set of CAs. */
export class NodeTlsContext implements TlsContext {
  readonly certificate: OwnCertificate | undefined
  readonly chain: readonly CertificateInfo[]
  readonly chainText: string
  readonly store: TrustStore
  readonly warnings: readonly string[]
  private readonly options: SecureContextOptions
  private readonly hasCas: boolean
  private readonly protocols: readonly string[]
  private readonly secureContext: SecureContext
  /** The TLS servers that answer handshakes, keyed by whether they offer ALPN protocols. */
  private readonly servers = new Map<boolean, Server>()
  private readonly handshakes = new WeakMap<Socket, OnHandshake>()

  constructor({ cert, key, ca, trustsPublicCas, protocols = [] }: TlsMaterial) {
    if ((cert === undefined) !== (key === undefined)) throw new Error('cert and key go together')
    // Without `exportKeyingMaterial`, a login could not be bound to its connection.
    if (nodeTls().TLSSocket.prototype.exportKeyingMaterial === undefined) {
      const advice = 'use Node.js, or switch TLS off'
      throw new Error(`TLS needs exportKeyingMaterial, which this runtime lacks: ${advice}`)
    }
    const own = cert === undefined ? undefined : readCertifiedKey(cert, key!)
    this.store = new TrustStore(ca)
    this.warnings = [...(own?.warnings ?? []), ...this.store.warnings]
    this.hasCas = ca !== undefined
    this.protocols = protocols
    const others = own?.others ?? []
    // A renewed CA in the bundle replaces its expired copy in the certificate's file.
    const unexpired = others.filter(({ validTo }) => Date.parse(validTo) >= realTime.wallMs())
    const chain = own ? chainOf(own.certificate, unexpired, this.store.certificates, others) : []
    this.chain = chain.map(infoOf)
    this.chainText = chain.join('')
    const [first] = this.chain
    this.certificate = first && { validFromMs: first.validFromMs, validToMs: first.validToMs }
    // Certificates outside our chain are sent last. They may be cross-signed CAs that a peer needs.
    const isInFile = (link: X509Certificate) =>
      link === own?.certificate || others.some(({ subject }) => subject === link.subject)
    const sent = [...chain.filter(isInFile), ...others]
    this.options = {
      // An empty list means no CAs. Without a list Node.js would trust the public ones.
      ...(trustsPublicCas === true && !this.hasCas ? {} : { ca: this.store.forOpenSsl() }),
      ...(own && {
        cert: [...new Set(sent)].join(''),
        key: own.privateKey.export({ type: 'pkcs8', format: 'pem' }),
      }),
      minVersion: 'TLSv1.2',
      // No session tickets: a resumed session counts as authorized without a certificate, and the
      // peer's name is not checked. No renegotiation: it could swap the certificate after a login.
      secureOptions: constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION,
    }
    try {
      this.secureContext = nodeTls().createSecureContext(this.options)
    } catch (cause) {
      const { reason, message } = cause as Error & { reason?: string }
      throw new Error(`OpenSSL refuses the certificate or its key: ${reason ?? message}`, { cause })
    }
  }

  get authorities(): CertificateInfo[] {
    return this.store.certificates.map(infoOf)
  }

  knowsCaOf(chainText: string): boolean {
    const { blocks } = readCertificateBlocks(chainText, 'the chain')
    const chain = blocks.slice(0, CHAIN_LENGTH_MAX).map(({ certificate }) => certificate)
    return (['server', 'client'] as const).every((use) => this.store.pathOf(chain, use))
  }

  /** Begins a handshake on a connected socket. The caller must verify the peer with `channelOf`. */
  connect(socket: Socket, name: string | undefined): TLSSocket {
    return nodeTls().connect({
      socket,
      secureContext: this.secureContext,
      rejectUnauthorized: false,
      checkServerIdentity: () => undefined,
      // The standard forbids an IP address as the server name (SNI).
      ...(name === undefined || isIP(name) !== 0 ? {} : { servername: name }),
    })
  }

  /** Answers a handshake through a `Server`: a bare `TLSSocket` verifies no client certificate. */
  accept(socket: Socket, offered: readonly string[], onHandshake: OnHandshake): void {
    const hasAlpn = this.protocols.some((protocol) => offered.includes(protocol))
    const server = this.servers.get(hasAlpn) ?? this.serveHandshakes(hasAlpn)
    this.servers.set(hasAlpn, server)
    this.handshakes.set(socket, onHandshake)
    server.emit('connection', socket)
  }

  createServer(hasAlpn = false): Server {
    return nodeTls().createServer({
      ...this.options,
      requestCert: this.hasCas,
      rejectUnauthorized: false,
      ...(hasAlpn && { ALPNProtocols: [...this.protocols] }),
    })
  }

  private serveHandshakes(hasAlpn: boolean): Server {
    const server = this.createServer(hasAlpn)
    const finish = (secure: TLSSocket, failure?: Error): void => {
      const socket = (secure as unknown as { _parent: Socket })._parent
      this.handshakes.get(socket)?.(secure, failure)
      this.handshakes.delete(socket)
    }
    server.on('secureConnection', (secure) => finish(secure))
    server.on('tlsClientError', (error, secure) => finish(secure, error))
    return server
  }
}
