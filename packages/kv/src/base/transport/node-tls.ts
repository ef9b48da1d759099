import {
  type CertificateInfo,
  type Channel,
  type Connection,
  type DialTls,
  formatTime,
  type Ports,
  type Tls,
  type TlsContext,
  type TlsMaterial,
} from '@cassiopeia/env'
import {
  BoundedMap,
  CassioError,
  type ClusterMap,
  type Hello,
  isLoopbackHost,
  parseAddress,
  type TlsStatus,
  wrongOptions,
} from '@cassiopeia/protocol'
import { asksForTls, type TlsSettings } from '../common/tls-options'
import { CertificateTrust, peerCertificateError } from './certificate-trust'
import type { PlainCount } from './plain-callers'
import {
  type CheckingPeers,
  endOf,
  type LoadedFiles,
  objectionToCas,
  objectionToCertificate,
} from './reload-check'

const DAY_MS = 24 * 3_600_000
/** A certificate that the node makes itself is valid this long. */
const VALID_MS = 90 * DAY_MS
/** The node replaces such a certificate at this age. */
const RENEWAL_MS = 60 * DAY_MS
/** Such a certificate is backdated by this much, so that clocks that are a day behind accept it. */
const BACKDATED_MS = DAY_MS + 3_600_000
/** If the clock is this far behind the certificate's creation, the clock was wrong then. */
const SET_BACK_MS = 60_000
/** Files are polled at this interval. A file watch would miss Kubernetes' swaps of symlinks. */
const RELOAD_MS = 60_000
/** A new certificate must cover each host name that clients have asked for within this time. */
const NAME_KEPT_MS = DAY_MS
/** How many such names are remembered. Only a wildcard certificate can match more names. */
const NAMES_KEPT_MAX = 256
/** Offered by ALPN. Only HTTP clients ask for a protocol; `curl -0` needs http/1.0. */
const PROTOCOLS = ['h2', 'http/1.1', 'http/1.0']

/** The result of reading a node's TLS files again. */
export interface TlsReload {
  /** Whether new connections get another certificate or other CAs from now on. */
  readonly isChanged: boolean
  /** Why the files cannot be used. */
  readonly failure?: string
}

type TlsPorts = Pick<Ports, 'clock' | 'logger' | 'network'>

/**
 * A node's TLS: its mode, its certificate and the CAs that it trusts. The certificate comes from
 * files, or else the node makes it from the secret. Either kind is replaced while the node runs.
 * @see docs/operating/tls.md
 */
export class NodeTls {
  /** For accepted connections. A certificate made from the secret is added only by `certify`. */
  context: TlsContext
  /** Why the latest attempt to replace the certificate has failed; undefined if it has not. */
  failure: string | undefined
  readonly trust: CertificateTrust
  /** The host of the node's address. Empty until `certify`. */
  host = ''
  /** The other nodes. Set only if the nodes check each other's certificates. */
  peers: CheckingPeers | undefined
  /** Closes connections whose certificates lost their trust. Runs each second and on reloads. */
  endLapsed: (() => void) | undefined
  private isRequiredByMap = false
  private members: ClusterMap['members'] = []
  private lasting: readonly CertificateInfo[] | undefined
  /** The CAs that the node had when it loaded its current certificate. */
  private earlierCa: TlsMaterial['ca']
  /** When clients last asked for each name of the certificate, by the wall clock. */
  private readonly askedMs = new BoundedMap<number>({ entriesMax: NAMES_KEPT_MAX })
  private names: readonly string[] = []
  /** When the node has made its certificate, by the wall clock. */
  private issuedMs = Number.NEGATIVE_INFINITY
  /** When the next reload is due, by the monotonic clock. */
  private reloadAtMs: number
  private reloads: Promise<unknown> = Promise.resolve()
  private reloadsPending = 0

  /**
   * Reads the files. A certificate with wrong dates is used: the clock may not be set yet.
   * @returns undefined if the node runs without TLS.
   * @throws CassioError CASSIO_CONFIG
   */
  static async open(settings: TlsSettings, ports: TlsPorts): Promise<NodeTls | undefined> {
    const { tls } = ports.network
    if (!asksForTls(settings)) {
      if (settings.tls === 'off' || settings.secret === undefined || tls === undefined) return
    }
    if (tls === undefined) throw wrongOptions('node', ['the network in ports has no TLS'])
    try {
      return new NodeTls(settings, ports, tls, await tls.readFiles(filesOf(settings)))
    } catch (error) {
      throw configError(error)
    }
  }

  private constructor(
    private readonly settings: TlsSettings,
    private readonly ports: TlsPorts,
    private readonly tls: Tls,
    private material: TlsMaterial,
  ) {
    this.context = tls.context({ ...material, protocols: PROTOCOLS })
    this.earlierCa = material.ca
    this.trust = new CertificateTrust(this.context, ports.clock)
    this.reloadAtMs = ports.clock.monotonicMs() + RELOAD_MS
    this.logWarnings()
  }

  get isRequired(): boolean {
    return this.settings.tls === 'required' || this.isRequiredByMap
  }

  get isRequiredOfPeers(): boolean {
    return this.isRequired || this.settings.tlsPeers === 'certificate'
  }

  /** Whether the certificate comes from a file. */
  get hasFiles(): boolean {
    return this.settings.tlsCert !== undefined
  }

  /** The node's certificate and its issuers, as far as its files have them. */
  get chain(): readonly CertificateInfo[] {
    return this.context.chain
  }

  /** The CAs of `tlsCa`. Of several with the same subject, only the last to expire is listed. */
  get authorities(): readonly CertificateInfo[] {
    this.lasting ??= lastingCas(this.context.authorities)
    return this.lasting
  }

  /** How to dial a peer. Any certificate will do: the peer proves the secret on this channel. */
  get dial(): DialTls {
    return { context: this.context }
  }

  /**
   * Makes the node's certificate, unless it has one from a file.
   * @param listen Where the node listens, HOST:PORT.
   * @param advertise Where it is reached.
   * @throws CassioError CASSIO_CONFIG
   */
  async certify(listen: string, advertise: string): Promise<void> {
    this.host = parseAddress(advertise).host
    if (this.hasFiles) return
    const hosts = [listen, advertise].flatMap((address) => namesOf(parseAddress(address).host))
    this.names = [...new Set([...hosts, ...(this.settings.tlsNames ?? [])])]
    try {
      await this.replace(this.material)
    } catch (error) {
      throw configError(error)
    }
  }

  /** Whether the connection lacks TLS, although TLS is required. */
  refuses({ channel }: Pick<Connection, 'channel'>): boolean {
    return channel === undefined && this.isRequired
  }

  /** Takes the cluster's mode from its map. @returns whether TLS has just become required. */
  follow({ access, members }: ClusterMap): boolean {
    this.members = members
    const wasRequired = this.isRequired
    this.isRequiredByMap = access?.tls === 'required'
    if (this.isRequired !== wasRequired) this.ports.logger.info(`TLS is ${this.mode}`, {})
    return this.isRequired && !wasRequired
  }

  /**
   * Checks the certificate of another node, if `tlsPeers` asks for that.
   * @throws CassioError CASSIO_UNAUTHORIZED
   */
  checkPeer(
    channel: Channel | undefined,
    { address, clusterId, nodeId }: Pick<Hello, 'address' | 'clusterId' | 'nodeId'>,
  ): void {
    if (this.settings.tlsPeers !== 'certificate') return
    const certificate = channel?.certificate
    const names = [parseAddress(address!).host, ...this.urisOf(clusterId!, nodeId!)]
    const problem = certificate === undefined ? 'is missing' : this.trust.problemOf(certificate)
    if (problem === undefined && names.some((name) => certificate!.hasName?.(name))) return
    throw peerCertificateError(address!, problem ?? `is not made out to ${names.join(' or ')}`)
  }

  /** The URIs that identify a node. Lanes share one file, so their machine's id counts too. */
  urisOf(clusterId: string, nodeId: string): string[] {
    const machine = this.members.find(({ id }) => id === nodeId)?.machine
    return [nodeId, machine ?? []].flat().map((id) => `cassio://${clusterId}/${id}`)
  }

  /** Answers the call `knows-ca`: whether this node would accept a peer's next certificate. */
  knowsCa(params: unknown): boolean {
    const { chainText } = (params ?? {}) as { readonly chainText?: unknown }
    if (this.settings.tlsPeers !== 'certificate') return true
    try {
      return this.context.knowsCaOf(String(chainText))
    } catch (cause) {
      throw new CassioError('CASSIO_INVALID', (cause as Error).message, {}, { cause })
    }
  }

  /** Call it after each accepted handshake. It remembers the name that the caller has asked for. */
  noteHandshake({ serverName }: Channel): void {
    const { askedMs } = this
    if (serverName === undefined || !this.hasFiles) return
    if (!askedMs.has(serverName) && !this.chain[0]!.hasName(serverName)) return
    askedMs.setNewest(serverName, this.ports.clock.wallMs())
  }

  /** Call this once a second. @param nowMs By the monotonic clock. */
  tick(nowMs: number): void {
    if (this.settings.tlsCa !== undefined) this.endLapsed?.()
    const isUrgent = this.failure === undefined && this.needsRenewal
    if (this.reloadsPending > 0 || (nowMs < this.reloadAtMs && !isUrgent)) return
    this.reloadAtMs = nowMs + RELOAD_MS
    void this.reload()
  }

  /** Reads the files again, and renews the node's own certificate if it is due. Never rejects. */
  reload(): Promise<TlsReload> {
    this.reloadsPending += 1
    // One at a time, so that an earlier reading never replaces a later one.
    const reload = this.reloads.then(() => this.reloadNow())
    this.reloads = reload
    return reload
  }

  status({ counts, hosts, accepted }: PlainCount): TlsStatus {
    const { authorities } = this
    return {
      mode: this.mode,
      isRequiredHere: this.settings.tls === 'required',
      certificate: this.hasFiles ? 'files' : 'secret',
      expiresAtMs: endOf(this.chain),
      ...(authorities.length > 0 && { caExpiresAtMs: endOf(authorities) }),
      ...(this.failure !== undefined && { hasReloadFailed: true }),
      plain: { ...counts },
      plainHosts: hosts,
      plainAccepted: accepted,
    }
  }

  private get mode(): TlsStatus['mode'] {
    return this.isRequired ? 'required' : 'optional'
  }

  private get needsRenewal(): boolean {
    const ageMs = this.ports.clock.wallMs() - this.issuedMs
    return !this.hasFiles && (ageMs >= RENEWAL_MS || ageMs < -SET_BACK_MS)
  }

  private async reloadNow(): Promise<TlsReload> {
    const { logger } = this.ports
    const { context: before, material: earlier, tls } = this
    let failure: string | undefined
    const note = (error: Error): undefined => {
      failure ??= error.message
    }
    const { cert, key, ca } = filesOf(this.settings)
    const own = (await tls.readFiles({ cert, key }).catch(note)) ?? earlier
    const cas = (await tls.readFiles({ ca }).catch(note)) ?? earlier
    const isOwnNew = this.needsRenewal || own.cert !== earlier.cert || own.key !== earlier.key
    const areCasNew = cas.ca !== earlier.ca
    // If both changes together fail, try each alone. A bad certificate must not delay the
    // withdrawal of a CA, and a bad CA file must not delay a new certificate.
    const candidates = [
      ...(isOwnNew && areCasNew ? [{ ...own, ca: cas.ca }] : []),
      ...(areCasNew ? [{ ...earlier, ca: cas.ca }] : []),
      ...(isOwnNew ? [{ ...own, ca: earlier.ca }] : []),
    ]
    for (const material of candidates) {
      if (this.context === before) await this.replace(material).catch(note)
    }
    this.reloadsPending -= 1
    if (failure !== undefined && failure !== this.failure) {
      logger.error('the TLS files were not loaded: the earlier ones stay', { reason: failure })
    }
    this.failure = failure
    const isChanged = this.context !== before
    if (isChanged) {
      const { chain } = this.context
      const fields = { expires: formatTime(endOf(chain)), issuer: chain[0]!.issuer }
      logger.info(this.hasFiles ? 'TLS files loaded' : 'certificate renewed', fields)
      this.logWarnings()
      this.endLapsed?.()
    }
    return failure === undefined ? { isChanged } : { isChanged, failure }
  }

  /** @throws Error if the material cannot be used. Nothing has changed then. */
  private async replace(material: TlsMaterial): Promise<void> {
    const { settings, tls, peers } = this
    const nowMs = this.ports.clock.wallMs()
    const own = this.hasFiles
      ? {}
      : await tls.issue(settings.secret!, this.names, nowMs - BACKDATED_MS, nowMs + VALID_MS)
    const context = tls.context({ ...material, ...own, protocols: PROTOCOLS })
    if (material.cert !== this.material.cert) await this.checkCertificate({ material, context })
    if (material.ca !== this.material.ca) {
      const objection = objectionToCas(this.context, context, peers)
      if (objection !== undefined) throw new Error(`${settings.tlsCa} ${objection}`)
    }
    if (material.cert !== this.material.cert) this.earlierCa = material.ca
    if (material.ca !== this.material.ca) this.trust.context = context
    this.context = context
    this.lasting = undefined
    this.material = material
    this.issuedMs = nowMs
  }

  private logWarnings(): void {
    const { tlsCert: cert, tlsCa: ca } = this.settings
    for (const reason of this.context.warnings ?? []) {
      const file = reason.startsWith('ca ') ? ca : cert
      this.ports.logger.warn('a part of a TLS file is ignored', { file, reason })
    }
  }

  private async checkCertificate(next: LoadedFiles): Promise<void> {
    const { tls, host, earlierCa, peers, material, context } = this
    const nowMs = this.ports.clock.wallMs()
    const sinceMs = nowMs - NAME_KEPT_MS
    const askedNames = [...this.askedMs].filter(([, ms]) => ms > sinceMs).map(([name]) => name)
    const path = this.settings.tlsCert!
    const terms = { tls, nowMs, path, host, askedNames, earlierCa, peers }
    const objection = await objectionToCertificate({ material, context }, next, terms)
    if (objection !== undefined) throw new Error(objection)
  }
}

function lastingCas(cas: readonly CertificateInfo[]): CertificateInfo[] {
  const byEnd = [...cas].sort((a, b) => a.validToMs - b.validToMs)
  return [...new Map(byEnd.map((ca) => [ca.subject, ca])).values()]
}

function filesOf({ tlsCert, tlsKey, tlsCa }: TlsSettings) {
  return { cert: tlsCert, key: tlsKey, ca: tlsCa }
}

/** The names by which a client may reach a node that has this host in its address. */
function namesOf(host: string): readonly string[] {
  const local = ['localhost', '127.0.0.1', '::1']
  if (host === '0.0.0.0' || host === '::') return local
  return isLoopbackHost(host) ? [host, ...local] : [host]
}

function configError(cause: unknown): CassioError {
  const message = `TLS cannot be set up: ${(cause as Error).message}`
  return new CassioError('CASSIO_CONFIG', message, {}, { cause })
}
