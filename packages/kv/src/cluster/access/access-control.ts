import type { Ports, RepeatedLines } from '@cassiopeia/env'
import {
  type AccessEdit,
  CassioError,
  type ClusterMap,
  EVERY_KEYSPACE,
  EVERY_KEYSPACE_NAME,
  endOfToken,
  expiryOfTokenId,
  formatDuration,
  isBrowserToken,
  isHttpToken,
  issueToken,
  isTokenOf,
  isUserName,
  keyspaceById,
  type LoginMethod,
  NO_USERS,
  ownedIdStart,
  Permissions,
  PrefixSet,
  passwordDigest,
  passwordSalt,
  ROOT_USER,
  readToken,
  rightsOf,
  secretMatches,
  sessionOfHttpToken,
  TOKEN_LIFE_MS_MAX,
  TOKEN_PREFIX,
  TOKEN_RANDOM_BYTES,
  type Token,
  type TokenAnswer,
  tokenKey,
  type User,
  type UserRule,
} from '@cassiopeia/protocol'
import type { Stamper } from '../../base/clock/stamper'
import type { NodeSettings } from '../../base/common/options'
import {
  type CertificateTrust,
  clientCertificateError,
} from '../../base/transport/certificate-trust'
import type { AuditLog } from './audit-log'
import { hostOf, isOnLoopback, type Origin, type Principal, UserDirectory } from './authorization'
import { comparePassword, compareSecret } from './compare-password'
import { editAccess, type HashedPassword, noSuchUser } from './edit-access'
import { type ForwardedLogin, Login, type LoginOwner, unauthorized } from './login'
import { type DigestedPassword, parseEdit } from './parse-edit'
import { PasswordGuard } from './password-guard'
import { PasswordHasher } from './password-hasher'
import { UserQuotas } from './user-quotas'

/**
 * The proof that a caller presents. `password` is a user's password, a token or the secret. With a
 * token or the secret, `user` may be absent or 'default'. 'certificate' uses the client certificate
 * of the connection.
 */
export type Credentials =
  | {
      readonly user?: string | undefined
      readonly password: string | Uint8Array
      /** The password decoded in another way, if its encoding is uncertain. */
      readonly passwordAlso?: string | undefined
    }
  | 'certificate'

export interface AccessParts {
  readonly settings: Pick<NodeSettings, 'secret' | 'secretsAlso'>
  readonly ports: Pick<Ports, 'clock' | 'timers' | 'random' | 'scrypt'>
  readonly stamper: Pick<Stamper, 'hybridMs' | 'hybridMsAfter' | 'servingRefusal'>
  readonly repeatedLines: Pick<RepeatedLines, 'warn'>
  readonly audit: AuditLog
  /** Undefined if the node has no TLS. */
  readonly trust: Pick<CertificateTrust, 'problemOf'> | undefined
  readonly notFormed: () => CassioError
}

/**
 * Tokens expire by the time of the node's stamps, which may be ahead of the wall clock. The error
 * for an expired token mentions the difference only if it is larger than this.
 */
const LEAD_SHOWN_MS = 10_000
/** No cluster map has this epoch, so no token is valid for a user that a preview has added. */
const PREVIEW_EPOCH = 2 ** 32 - 1
const WRONG_SECRET = 'the shared secret is missing or wrong'
const WRONG_PASSWORD = 'the user or the password is wrong, or the user is disabled'

const EVERY = PrefixSet.ALL.prefixes
/** The permissions of the older HTTP tokens (`cassio1.`). They do not include managing users. */
const HTTP_TOKEN_WRITER = Permissions.of({
  read: EVERY,
  write: EVERY,
  keyspaces: [{ id: EVERY_KEYSPACE, read: EVERY, write: EVERY }],
  abilities: ['read-files', 'write-files', 'metrics'],
})
const HTTP_TOKEN_PERMISSIONS = { write: HTTP_TOKEN_WRITER, read: HTTP_TOKEN_WRITER.readOnly() }
/** The permissions of a browser that has logged in with the secret. */
const BROWSER_PERMISSIONS = Permissions.of({
  ...HTTP_TOKEN_WRITER.list,
  abilities: [...HTTP_TOKEN_WRITER.abilities, 'users'],
  tables: [0, EVERY_KEYSPACE].map((keyspaceId) => ({ kind: 'read-table', keyspaceId, table: '' })),
})

/**
 * Authenticates callers of all protocols: checks their passwords, tokens and certificates. The
 * parts of this folder:
 *
 * - `PasswordGuard` limits guesses, and `PasswordHasher` computes the hashes;
 * - `Login` checks a caller's requests against the tables of required permissions in `needs/`;
 * - `UserDirectory` (`authorization.ts`) gives an authenticated caller its permissions;
 * - `AccessCalls` and `editAccess` change users and revoke tokens, through the cluster map;
 * - `role-rules.ts` keeps the memberships in roles sound;
 * - `UserQuotas` counts the connections and requests of users that have limits;
 * - `AuditLog` records logins, refusals and changes.
 *
 * A node decides by its own cluster map and asks no other node. So logins work without a quorum,
 * and a node that is cut off learns of a removed user only when it reconnects.
 */
export class AccessControl implements LoginOwner {
  readonly audit: AuditLog
  readonly hasher: PasswordHasher
  readonly quotas: UserQuotas
  /** The root user, for what the node does on its own behalf. It is never audited. */
  readonly own: Login
  directory = new UserDirectory(NO_USERS)
  private readonly guard: PasswordGuard
  private clusterId: string | undefined
  /** The epoch of the map whose users `directory` has. */
  private usersEpoch = 0
  /** All accepted secrets. The first is the node's own, and signs new tokens. */
  private readonly secrets: readonly string[]
  private readonly secretDigests: readonly Buffer[]
  private tokenKeys: readonly Buffer[] = []
  private readonly followers = new Map<() => void, Login>()

  constructor(private readonly parts: AccessParts) {
    const { secret, secretsAlso } = parts.settings
    this.secrets = secret === undefined ? [] : [secret, ...secretsAlso]
    this.secretDigests = this.secrets.map((each) => passwordDigest(each))
    this.audit = parts.audit
    this.hasher = new PasswordHasher(parts.ports)
    this.guard = new PasswordGuard(this.hasher, parts.ports)
    this.quotas = new UserQuotas(parts.ports.clock)
    this.own = this.loginOf(this.rootPrincipal, { protocol: 'node', remote: '' })
  }

  /** Without a secret there are no users, and every caller is the root user. */
  get hasSecret(): boolean {
    return this.secrets.length > 0
  }

  /** Logs in a caller that has proven the secret, or any caller if the cluster has no secret. */
  rootLogin(origin: Origin): Login {
    return this.admit(this.rootPrincipal, origin)
  }

  /**
   * Logs a caller in. The result is a promise if the caller must wait: wrong credentials are
   * refused only after a second, and a right password may wait in `PasswordGuard` or for its hash.
   * @throws CassioError CASSIO_UNAUTHORIZED; CASSIO_UNAVAILABLE while the node has no cluster map,
   * or cannot judge a token because its clock is wrong; CASSIO_OVERLOADED.
   */
  logIn(credentials: Credentials, origin: Origin): Login | Promise<Login> {
    if (!this.hasSecret) throw unauthorized('this cluster has no secret, and so it has no users')
    if (credentials === 'certificate') return this.logInByCertificate(origin)
    this.warnIfPlain(origin)
    const { user = ROOT_USER, passwordAlso } = credentials
    const password = Buffer.from(credentials.password)
    const text = password.toString('latin1')
    if (user === ROOT_USER && origin.protocol === 'http' && isHttpToken(text)) {
      return this.logInByHttpToken(text, origin)
    }
    // The secret may happen to begin with the prefix of tokens.
    if (
      text.startsWith(TOKEN_PREFIX) &&
      !(user === ROOT_USER && this.isSecretLikeToken(password))
    ) {
      return this.logInByToken(user, text, origin)
    }
    const digests = password.length === 0 ? [] : [passwordDigest(password)]
    if (passwordAlso !== undefined) digests.push(passwordDigest(passwordAlso))
    return this.logInByPassword(user, digests, origin)
  }

  /** Whether `logIn('certificate')` would find a user that may log in this way. */
  hasCertificate({ channel }: Origin): boolean {
    const certificate = channel?.certificate
    if (certificate === undefined || this.parts.trust!.problemOf(certificate)) return false
    return this.directory.find(certificate.commonName)?.byCertificate === true
  }

  /**
   * Records a failed login if the caller's certificate is not trusted.
   * @returns the error, which names the cause; undefined if there is no untrusted certificate.
   */
  refuseCertificate({ channel, protocol, remote }: Origin): CassioError | undefined {
    const certificate = channel?.certificate
    const problem = certificate && this.parts.trust!.problemOf(certificate)
    if (problem === undefined) return undefined
    const error = clientCertificateError(problem)
    const user = this.directory.find(certificate!.commonName)?.name ?? ''
    const { code: outcome, message: reason } = error
    this.audit.note({
      event: 'login',
      user,
      protocol,
      remote,
      what: 'certificate',
      outcome,
      reason,
    })
    return error
  }

  /** Refuses a wrong proof of the secret in a handshake, after the delay for a wrong password. */
  refuseProof(origin: Origin): Promise<never> {
    return this.guard.refuse(this.fail(ROOT_USER, 'secret', origin, WRONG_SECRET))
  }

  /**
   * Returns the login for a request that a peer has forwarded.
   * @param given Undefined if the caller's login `isUnchecked`.
   */
  forwardedLogin(given: ForwardedLogin | undefined): Login {
    if (given === undefined) return this.own
    const { user, method, tokenId, protocol, remote, permissions } = given
    const fixed = permissions === undefined ? Permissions.ROOT : Permissions.of(permissions)
    return this.loginOf({ user, method, tokenId, fixed }, { protocol, remote })
  }

  /**
   * Issues a token for the user `name`. A token for another user needs the permission 'users'. A
   * caller that has logged in with a token is refused: the new token would not have the old token's
   * restrictions, and would survive its revocation.
   * @throws CassioError CASSIO_FORBIDDEN, CASSIO_INVALID, CASSIO_REFUSED, CASSIO_UNAVAILABLE.
   */
  issueToken(caller: Login, name: string, ttlMs: number): TokenAnswer {
    const { method } = caller.principal
    if (method === 'token' || method === 'http-token') {
      caller.note('refusal', 'token', { need: 'password' }, 'CASSIO_FORBIDDEN')
      const advice = 'Log in with a password; or restrict this token: cassio token narrow'
      throw new CassioError('CASSIO_FORBIDDEN', 'a token cannot get another token', { advice })
    }
    caller.check(name === caller.user ? 'login' : 'users', 'token')
    if (this.directory.hasLeakedPassword(caller.principal)) {
      caller.note('refusal', 'token', { need: 'password' }, 'CASSIO_FORBIDDEN')
      const message = "this connection's password was removed, and the user's tokens were revoked"
      throw new CassioError('CASSIO_FORBIDDEN', message, {
        advice: 'Log in with the new password.',
      })
    }
    if (!(ttlMs >= 1 && ttlMs <= TOKEN_LIFE_MS_MAX)) {
      throw new CassioError('CASSIO_INVALID', 'a token must expire within ten years')
    }
    const user = this.userOf(name)
    if (user === undefined || !this.hasSecret) throw noSuchUser(name)
    const issuedMs = this.trustedNowMs()
    const claims = { user: name, tokenEpoch: user.tokenEpoch, issuedMs }
    const random = this.parts.ports.random.bytes(TOKEN_RANDOM_BYTES)
    const token = issueToken(
      this.tokenKeys[0]!,
      { ...claims, expiresAtMs: this.parts.stamper.hybridMsAfter(ttlMs) },
      ownedIdStart('token', name, random),
    )
    const { id, expiresAtMs } = readToken(token)
    caller.note('change', `issue token ${id} to ${name}`)
    return { token, id, user: name, expiresAtMs }
  }

  /** @throws CassioError CASSIO_UNAVAILABLE while the node has no cluster map. */
  saltOf(user: string): Buffer {
    if (this.clusterId === undefined) throw this.parts.notFormed()
    return passwordSalt(this.directory.find(user)?.saltClusterId ?? this.clusterId, user)
  }

  async withHashes(
    edit: AccessEdit<DigestedPassword>,
    login: Login,
  ): Promise<AccessEdit<HashedPassword>> {
    if (!('rules' in edit)) return edit
    const salt = this.saltOf(edit.name)
    const hashed = async (rule: UserRule<DigestedPassword>): Promise<UserRule<HashedPassword>> => {
      if (!('sha256' in rule)) return rule
      // Edits have their own queue, so they do not wait behind password guesses from the same host.
      const queueName = `${hostOf(login.origin)} edits`
      return { do: rule.do, hash: await this.hasher.hash(rule.sha256, salt, queueName) }
    }
    return { ...edit, rules: await Promise.all(edit.rules.map(hashed)) }
  }

  /**
   * Returns a view for logins in which an edit has been made, and the editor's login in that view.
   * The cluster's users do not change. The view shares the audit log and the limit on guesses.
   * @throws CassioError if the edit would fail.
   */
  async preview(given: AccessEdit, editor: Login): Promise<[AccessControl, Login]> {
    editor.check('users', given.do)
    const edit = await this.withHashes(parseEdit(given, this.directory), editor)
    const { access, keyspaces } = this.directory
    const edited = editAccess(access, edit, { epoch: PREVIEW_EPOCH, passedMs: 0, keyspaces })
    const directory = new UserDirectory(edited.access, keyspaces)
    const view: AccessControl = Object.assign(Object.create(AccessControl.prototype), this, {
      directory,
    })
    return [view, view.loginOf(editor.principal, editor.origin)]
  }

  /** @returns undefined for the default keyspace, and for one that was purged. */
  keyspaceName(id: number): string | undefined {
    return id === EVERY_KEYSPACE ? EVERY_KEYSPACE_NAME : keyspaceById(this.directory, id)?.name
  }

  /** Call it with each cluster map, once the map is durable. */
  setMap(map: ClusterMap): void {
    const { clusterId, keyspaces } = map
    if (this.clusterId === undefined) {
      this.tokenKeys = this.secrets.map((secret) => tokenKey(secret, clusterId))
    }
    this.clusterId = clusterId
    this.setUsers(map, { keyspaces })
  }

  /**
   * Follows the users of a committed map, unless it has newer ones. The map need not be durable,
   * so a full disk does not hold up a revocation.
   */
  setUsers(
    map: ClusterMap,
    { keyspaces }: Pick<UserDirectory, 'keyspaces'> = this.directory,
  ): void {
    const access = map.epoch < this.usersEpoch ? this.directory.access : (map.access ?? NO_USERS)
    this.usersEpoch = Math.max(this.usersEpoch, map.epoch)
    if (access === this.directory.access && keyspaces === this.directory.keyspaces) return
    this.directory = new UserDirectory(access, keyspaces)
    this.quotas.setUsers(access.users)
    this.judgeAgain(() => true)
  }

  /** Call this once a second. It ends logins whose token, session or certificate is no longer valid. */
  tick(): void {
    this.audit.tick()
    if (this.followers.size === 0) return
    const { nowMs } = this
    const hasLapsed = ({ principal, origin, expiresAtMs }: Login) =>
      principal.method === 'certificate' ? !this.hasCertificate(origin) : expiresAtMs <= nowMs
    this.judgeAgain(
      (login) => login.ended === undefined && (hasLapsed(login) || this.isSessionOver(login)),
    )
  }

  /** Whether the session of a `cassio1.` cookie has expired. Such tokens go by the wall clock. */
  private isSessionOver({ principal }: Login): boolean {
    const id = 'fixed' in principal ? principal.sessionId : undefined
    return id !== undefined && expiryOfTokenId(id) <= this.parts.ports.clock.wallMs()
  }

  /** Keeps a login current until the returned function is called: see `Login.follow`. */
  follow(login: Login, onChange: () => void): () => void {
    if (!canEnd(login.principal)) return () => {}
    const listener = () => onChange()
    this.followers.set(listener, login)
    // The map may have changed since the login.
    this.judge(login)
    if (login.ended !== undefined) {
      this.parts.ports.timers.soon(() => this.followers.has(listener) && listener())
    }
    return () => this.followers.delete(listener)
  }

  private judgeAgain(isDue: (login: Login) => boolean): void {
    const due = [...this.followers].filter(([, login]) => isDue(login))
    for (const [, login] of due) this.judge(login)
    for (const [listener] of due) if (this.followers.has(listener)) listener()
  }

  private judge(login: Login): void {
    if (login.principal.method === 'certificate')
      login.ended ??= this.refuseCertificate(login.origin)
    if (this.isSessionOver(login)) login.update("the browser's session has expired")
    login.update(this.directory.judge(login.principal, login.origin, this.nowMs))
    login.quota = this.quotas.find(login.user)
  }

  /**
   * The time by which tokens expire. It is never earlier than a stamp that this node has given or
   * seen, so a clock that is set back revives no token.
   */
  private get nowMs(): number {
    return this.parts.stamper.hybridMs
  }

  private trustedNowMs(): number {
    const { servingRefusal } = this.parts.stamper
    if (servingRefusal !== undefined) throw servingRefusal
    return this.nowMs
  }

  private get rootPrincipal(): Principal {
    return { method: this.hasSecret ? 'secret' : 'none', user: ROOT_USER, fixed: Permissions.ROOT }
  }

  private userOf(name: string): User | undefined {
    if (this.clusterId === undefined) throw this.parts.notFormed()
    return this.directory.find(name)
  }

  private logInByCertificate(origin: Origin): Login {
    const refusal = this.refuseCertificate(origin)
    if (refusal !== undefined) throw refusal
    const certificate = origin.channel?.certificate
    const user = certificate?.isTrusted ? this.userOf(certificate.commonName) : undefined
    if (user === undefined) {
      const reason = 'the connection has no trusted client certificate that names a user'
      throw this.fail('', 'certificate', origin, reason)
    }
    const { name, sinceEpoch } = user
    return this.admit({ method: 'certificate', user: name, sinceEpoch }, origin)
  }

  private isSecretLikeToken(given: Buffer): boolean {
    return this.secrets.some((each) => each.startsWith(TOKEN_PREFIX) && secretMatches(each, given))
  }

  /**
   * A token's proof has 256 bits and cannot be guessed, so tokens skip the limit on guesses. A
   * forged token is refused after the same delay as a wrong password. An expired or revoked token
   * is refused immediately.
   */
  private logInByToken(name: string, text: string, origin: Origin): Login | Promise<never> {
    if (this.clusterId === undefined) throw this.parts.notFormed()
    let token: Token
    try {
      token = readToken(text)
    } catch (error) {
      return this.guard.refuse(this.fail(name, 'token', origin, (error as Error).message))
    }
    if (!this.tokenKeys.some((key) => isTokenOf(key, token))) {
      const reason = 'the token is not from this cluster, or from before its secret was changed'
      return this.guard.refuse(this.fail(name, 'token', origin, reason))
    }
    if (name !== ROOT_USER && name !== token.user) {
      throw this.fail(name, 'token', origin, 'the token belongs to another user')
    }
    const [nowMs, wallMs] = [this.trustedNowMs(), this.parts.ports.clock.wallMs()]
    const endMs = endOfToken(token)
    if (endMs <= nowMs && endMs > wallMs && nowMs - wallMs > LEAD_SHOWN_MS) {
      const reason =
        `the token has expired by the node's stamps, which are ${formatDuration(nowMs - wallMs)} ` +
        `ahead of its clock; get a new one with: cassio token --user ${token.user}`
      throw this.fail(name, 'token', origin, reason)
    }
    return this.admit({ method: 'token', user: token.user, token }, origin)
  }

  private logInByHttpToken(text: string, origin: Origin): Login | Promise<never> {
    const nowMs = this.parts.ports.clock.wallMs()
    const rights = this.secrets.map((secret) => rightsOf(secret, text, nowMs)).find(Boolean)
    if (rights === undefined) {
      return this.guard.refuse(
        this.fail(ROOT_USER, 'http-token', origin, 'the token is wrong or has expired'),
      )
    }
    const fixed = isBrowserToken(text) ? BROWSER_PERMISSIONS : HTTP_TOKEN_PERMISSIONS[rights]
    const sessionId = sessionOfHttpToken(text)
    // Only the cluster map shows whether the browser has logged out, so a node needs its map.
    if (sessionId !== undefined && this.clusterId === undefined) throw this.parts.notFormed()
    return this.admit({ method: 'http-token', user: ROOT_USER, fixed, sessionId }, origin)
  }

  private logInByPassword(
    name: string,
    digests: readonly Buffer[],
    origin: Origin,
    isRepeat = false,
  ): Login | Promise<Login> {
    const { access } = this.directory
    const isRoot = name === ROOT_USER
    const { salt, recall, accept } = isRoot
      ? compareSecret(digests, this.secretDigests)
      : comparePassword(digests, this.saltOf(isUserName(name) ? name : ''), this.hasher, () =>
          this.directory.find(name),
        )
    const fail = (overload: CassioError | undefined) =>
      isRoot
        ? this.fail(name, 'secret', origin, WRONG_SECRET, overload)
        : this.fail(name, 'password', origin, WRONG_PASSWORD, overload)
    const checked = this.guard.check({ name, origin, digests, salt, recall, accept, fail })
    if (!(checked instanceof Promise)) return this.admit(checked, origin)
    return checked.then(
      (principal) => this.admit(principal, origin),
      (error: CassioError) => {
        // A node that has just returned may learn of a new password while the refusal is delayed.
        const isOutdated = error.code === 'CASSIO_UNAUTHORIZED' && access !== this.directory.access
        if (!isOutdated || isRoot || isRepeat) throw error
        return this.logInByPassword(name, digests, origin, true)
      },
    )
  }

  private admit(principal: Principal, origin: Origin): Login {
    const login = this.loginOf(principal, origin)
    const outcome = login.ended === undefined ? 'ok' : login.ended.code
    if (this.hasSecret) login.note('login', principal.method, {}, outcome)
    if (login.ended !== undefined) throw login.ended
    return login
  }

  private loginOf(principal: Principal, origin: Origin): Login {
    if ('fixed' in principal && !canEnd(principal)) {
      return new Login(principal, origin, principal.fixed, this)
    }
    const login = new Login(principal, origin, Permissions.NONE, this)
    this.judge(login)
    return login
  }

  /** Records a failed login. @returns the error to throw. */
  private fail(
    name: string,
    what: LoginMethod,
    origin: Origin,
    reason: string,
    error = unauthorized(reason),
  ): CassioError {
    const user = name === ROOT_USER || this.directory.find(name) !== undefined ? name : ''
    const { protocol, remote } = origin
    this.audit.note({ event: 'login', user, protocol, remote, what, outcome: error.code })
    return error
  }

  private warnIfPlain(origin: Origin): void {
    if (origin.channel !== undefined || isOnLoopback(origin)) return
    this.parts.repeatedLines.warn('a password or token was sent in plain text', {
      remote: origin.remote,
      protocol: origin.protocol,
      advice: 'Let the client use TLS; then type: cassio tls require',
    })
  }
}

/** Whether a change of the cluster map can end or change this caller's login. */
function canEnd(principal: Principal): boolean {
  return !('fixed' in principal) || principal.sessionId !== undefined
}
