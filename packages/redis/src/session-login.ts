import {
  type AccessControl,
  type ClientKeyspace,
  ConnectionSlot,
  Login,
  type Origin,
} from '@cassiopeia/kv'
import { type CassioError, Permissions, ROOT_USER, TOKEN_PREFIX } from '@cassiopeia/protocol'
import { checkCommand } from './check-command'
import type { CommandSpec } from './command'
import { ReplyError } from './protocol/reply'

const WRONG = 'WRONGPASS invalid username-password pair or user is disabled.'

export interface SessionLoginOwner {
  /** Called when AUTH, HELLO or RESET has replaced the connection's login. */
  onLoginReplaced(): void
  /** Called when a login has failed after an asynchronous password check. */
  onLoginRefused(): void
  /** Called when the login's permissions have changed, or the login has ended. */
  onLoginChanged(): void
}

/** The user that a connection is logged in as. */
export class SessionLogin {
  isAuthorized = false
  /** Until the client has authenticated, a login without permissions. */
  login: Login
  /** Whether a password is being checked. The next request waits: its limits may change. */
  isPending = false
  /** Rechecks the permissions of the blocked command, if any. @throws as `checkCommand`. */
  checkBlocked: (() => void) | undefined
  /** The error, if a login by certificate failed because the user has too many connections. */
  refusal: CassioError | undefined
  private readonly slot: ConnectionSlot
  private unfollow: (() => void) | undefined
  private closed = false

  constructor(
    private readonly access: AccessControl,
    private readonly origin: Origin,
    private readonly owner: SessionLoginOwner,
  ) {
    this.slot = new ConnectionSlot(access.quotas)
    this.login = this.follow(this.withinLimit(initialLogin(access, origin)))
  }

  /**
   * Logs the client in. After wrong credentials the client keeps its previous login, as in Redis.
   * Any other failure logs the client out. Otherwise pipelined requests that are meant for the new
   * user would run as the previous user.
   * @returns a promise if the password has to be hashed.
   * @throws as `passwordLogin`; CassioError CASSIO_OVERLOADED if the user has reached a limit.
   */
  logIn(user: string, password: Buffer): Promise<void> | undefined {
    const fail = (error: unknown): never => {
      if (this.isAuthorized && !(error instanceof ReplyError)) this.replace(undefined)
      throw error
    }
    try {
      const login = passwordLogin(this.access, this.origin, user, password)
      if (!(login instanceof Promise)) return void this.replace(login)
      return this.replaceLater(login, fail)
    } catch (error) {
      return fail(error)
    }
  }

  private replaceLater(login: Promise<Login>, fail: (error: unknown) => never): Promise<void> {
    this.isPending = true
    return login
      .then(
        (admitted) => this.replace(admitted),
        (error: unknown) => {
          this.owner.onLoginRefused()
          throw error
        },
      )
      .catch(fail)
      .finally(() => {
        this.isPending = false
      })
  }

  /** Goes back to the login of a new connection. */
  reset(): void {
    this.replace(this.withinLimit(initialLogin(this.access, this.origin)))
  }

  /** Sets `checkBlocked` for a command that is about to run, if the command may block. */
  keepIfBlocking(spec: CommandSpec, args: readonly Buffer[], keyspace: ClientKeyspace): void {
    const kept = spec.flags.includes('blocking') ? [...args] : undefined
    this.checkBlocked = kept && (() => checkCommand(this.login, spec, kept, keyspace))
  }

  /** Clears `checkBlocked` once `reply` settles, which frees the command's arguments. */
  endCheckWith(reply: Promise<unknown>): void {
    const { checkBlocked } = this
    const end = () => {
      if (this.checkBlocked === checkBlocked) this.checkBlocked = undefined
    }
    reply.then(end, end)
  }

  close(): void {
    this.closed = true
    this.slot.close()
    this.unfollow?.()
  }

  /** Counts the connection against its user's limit. Returns `login`, or undefined if over. */
  private withinLimit(login: Login | undefined): Login | undefined {
    this.refusal = undefined
    try {
      this.slot.assign(login)
      return login
    } catch (error) {
      this.refusal = error as CassioError
      return undefined
    }
  }

  private replace(login: Login | undefined): void {
    if (this.closed) return
    this.slot.assign(login)
    if (login !== undefined) this.refusal = undefined
    this.unfollow?.()
    this.login = this.follow(login)
    this.checkBlocked = undefined
    this.owner.onLoginReplaced()
  }

  private follow(login: Login | undefined): Login {
    this.isAuthorized = login !== undefined
    this.unfollow = login?.follow(() => this.owner.onLoginChanged())
    return login ?? anonymousLogin(this.access, this.origin)
  }
}

/**
 * Returns the login of a connection that has not sent AUTH: the root user in a cluster without a
 * secret, or the user that its client certificate names.
 */
function initialLogin(access: AccessControl, origin: Origin): Login | undefined {
  if (!access.hasSecret) return access.rootLogin(origin)
  if (!access.hasCertificate(origin)) return undefined
  try {
    return access.logIn('certificate', origin) as Login
  } catch {
    // The user is disabled. The refusal is recorded, and the client may still send AUTH.
    return undefined
  }
}

function anonymousLogin(access: AccessControl, origin: Origin): Login {
  const fixed = Permissions.NONE
  return new Login({ method: 'none', user: ROOT_USER, fixed }, origin, fixed, access)
}

/**
 * Checks the credentials of AUTH or HELLO.
 * @throws ReplyError WRONGPASS; CassioError if the node cannot check them now.
 */
export function passwordLogin(
  access: AccessControl,
  origin: Origin,
  user: string,
  password: Buffer,
): Login | Promise<Login> {
  // Without a cluster secret the default user has no password, so any is accepted, as in Redis.
  if (!access.hasSecret && user === ROOT_USER) return access.rootLogin(origin)
  const fail = (error: CassioError): never => {
    if (error.code !== 'CASSIO_UNAUTHORIZED') throw error
    const isToken = password.toString('latin1', 0, TOKEN_PREFIX.length) === TOKEN_PREFIX
    throw new ReplyError(isToken ? `${WRONG} The reason: ${error.message}` : WRONG, error.code)
  }
  try {
    const login = access.logIn({ user, password }, origin)
    return login instanceof Promise ? login.catch(fail) : login
  } catch (error) {
    return fail(error as CassioError)
  }
}
