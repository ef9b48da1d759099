import type { Ports, Timer, TlsContext, TlsMaterial } from '@cassiopeia/env'

/** The token that a listener requires of its clients, and the listener's TLS certificate. */
export interface ListenerCredentials {
  readonly token?: string | undefined
  readonly tls?: TlsMaterial | undefined
}

export type ReadCredentials = () => ListenerCredentials | PromiseLike<ListenerCredentials>

export const LISTENER_TOKEN = /^[!-~]{16,}$/
/** Credentials are reread this often. Reading is cheap, and a new token is refused until read. */
const READ_EVERY_MS = 5_000

/**
 * A listener's current credentials, which are read again periodically. A change applies to new
 * connections and requests. Unusable credentials, such as a half-written file, are ignored.
 */
export class ServedCredentials {
  token: string | undefined
  context: TlsContext | undefined
  private tlsText: string | undefined
  private lastFailure = ''
  private timer: Timer | undefined
  private isClosed = false

  /** @throws Error if the certificate or key of `first` cannot be used. */
  constructor(
    private readonly ports: Pick<Ports, 'timers' | 'network' | 'logger'>,
    first: ListenerCredentials,
    private readonly readAgain: ReadCredentials | undefined,
  ) {
    this.take(first)
    this.readLater()
  }

  close(): void {
    this.isClosed = true
    this.timer?.cancel()
  }

  private readLater(): void {
    if (this.isClosed || this.readAgain === undefined) return
    this.timer = this.ports.timers.after(READ_EVERY_MS, () => void this.read())
  }

  private async read(): Promise<void> {
    try {
      const { token = '', tls } = await this.readAgain!()
      if (!LISTENER_TOKEN.test(token)) throw new Error('the token is too short, or not ASCII')
      if (this.context !== undefined && tls === undefined)
        throw new Error('there is no certificate')
      this.take({ token, tls })
      this.lastFailure = ''
    } catch (error) {
      const { message: reason } = error as Error
      if (reason !== this.lastFailure) {
        this.ports.logger.warn('a listener keeps its token and certificate', { reason })
      }
      this.lastFailure = reason
    }
    this.readLater()
  }

  private take({ token, tls }: ListenerCredentials): void {
    const tlsText = JSON.stringify(tls)
    if (tlsText !== this.tlsText) {
      this.context = tls && this.ports.network.tls!.context(tls)
      for (const reason of this.context?.warnings ?? []) {
        this.ports.logger.warn('a part of a TLS file is ignored', { reason })
      }
    }
    this.tlsText = tlsText
    this.token = token
  }
}
