/**
 * Lets one process accept sockets, and others serve them. A socket travels over the IPC channel as
 * a bare handle, because Node.js starts to read from a `net.Socket` when it arrives. So no byte is
 * read before the serving process has it, and TLS and the client's address work as usual.
 */
import type { SendHandle } from 'node:child_process'
import { lookup } from 'node:dns'
import { createServer, type Socket } from 'node:net'
import type { Logger } from '../../ports/logger'
import type { Address, Connection, Listener } from '../../ports/network'
import { RepeatedLines } from '../../repeated-lines'
import { NodeTimers } from '../node-timers'
import { listenEverywhere } from './listen-everywhere'
import { TcpConnection } from './tcp-connection'
import { socketOptions, TcpListener, TcpNetwork } from './tcp-network'

export interface UnreadSocket {
  /** The client's IP address. */
  readonly host: string
  readonly handle: SendHandle
  /** Closes this process's copy. The connection stays open if the handle was sent. */
  close(): void
}

export async function listenUnread(
  address: Address,
  logger: Logger,
  accept: (socket: UnreadSocket) => void,
): Promise<Listener> {
  const lines = new RepeatedLines(logger, new NodeTimers())
  const onSocket = (socket: Socket) => {
    const { _handle: handle } = socket as unknown as { _handle: SendHandle }
    accept({ host: socket.remoteAddress ?? '', handle, close: () => socket.destroy() })
  }
  const servers = await listenEverywhere(address, lookup, () =>
    createServer({ ...socketOptions, pauseOnConnect: true }, onSocket),
  )
  return new TcpListener(servers, address.host, lines)
}

/** A network whose listener also accepts the sockets that another process passes to it. */
export class ReceivingNetwork extends TcpNetwork {
  onListen: ((address: Address) => void) | undefined
  private accept: ((connection: Connection) => void) | undefined

  get isListening(): boolean {
    return this.accept !== undefined
  }

  override async listen(
    address: Address,
    accept: (connection: Connection) => void,
  ): Promise<Listener> {
    const listener = await super.listen(address, accept)
    this.accept = accept
    this.onListen?.(listener.address)
    const close = () => {
      if (this.accept === accept) this.accept = undefined
      return listener.close()
    }
    return { address: listener.address, close }
  }

  receive(handle: unknown, onClose: () => void): void {
    const connection = TcpConnection.passed(handle, onClose)
    if (this.accept === undefined) connection.destroy()
    else this.accept(connection)
  }
}
