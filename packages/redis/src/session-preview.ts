import type { AccessControl, Login } from '@cassiopeia/kv'
import { CassioError } from '@cassiopeia/protocol'
import type { CommandSpec } from './command'
import { ReplyError } from './protocol/reply'
import type { RespSession } from './resp-session'
import { passwordLogin } from './session-login'

/**
 * Finds out which login and protocol version a connection has at each place of a MULTI. AUTH, HELLO
 * and ACL run after the commit, like all commands without keys. Before it they are only tried out
 * here, so a transaction that fails has nothing to undo.
 */
export class SessionPreview {
  /** A read-only view of the session after the commands so far. */
  caller: RespSession
  /** Has the users after the commands so far. */
  access: AccessControl

  constructor(private readonly session: RespSession) {
    this.caller = session
    this.access = session.gateway.node.access
  }

  /**
   * Call it for each permitted command, in order.
   * @throws ReplyError WRONGPASS; CassioError if the node cannot tell the command's outcome now.
   */
  async add(spec: CommandSpec, args: Buffer[]): Promise<void> {
    try {
      if (spec.name === 'auth' || spec.name === 'hello') {
        this.caller = this.viewWith(this.caller.login)
        await spec.run(this.caller, args)
      }
      const edit = this.access.hasSecret ? spec.editOf?.(args) : undefined
      if (edit === undefined) return
      const [access, login] = await this.access.preview(edit, this.caller.login)
      this.access = access
      this.caller = this.viewWith(login)
    } catch (error) {
      if (!isMistake(error)) throw error
    }
  }

  private viewWith(first: Login): RespSession {
    const { session, access } = this
    let login = first
    const logIn = async (user: string, password: Buffer): Promise<void> => {
      const next = await passwordLogin(access, login.origin, user, password)
      if (next.user !== session.login.user) access.quotas.checkConnection(next)
      login = next
    }
    return Object.create(session, {
      login: { get: () => login },
      auth: { value: { logIn, isAuthorized: true } },
      version: { value: this.caller.version, writable: true },
    })
  }
}

/** Whether the arguments are wrong. The command reports that itself, when it runs. */
function isMistake(error: unknown): boolean {
  if (error instanceof ReplyError) return error.code !== 'CASSIO_UNAUTHORIZED'
  if (!(error instanceof CassioError)) return false
  return error.code === 'CASSIO_INVALID' || error.code === 'CASSIO_REFUSED'
}
