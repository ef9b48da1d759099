import type { Socket } from 'node:net'
import { formatAddress } from '../../format'
import type { Connection } from '../../ports/network'
import { realTime } from '../../real-time'

/** Reads the state of a TCP socket, for plain and encrypted connections. */

/** How long a connection waits after its `end` for the peer to close, once all output is sent. */
const lingerMs = 5_000
/** How long it waits after `end` if output is still queued and the peer has stopped reading. */
const unreadMs = 60_000

/** Fields of a socket's handle that `node:net` does not expose. */
interface StreamHandle {
  /** How many bytes the handle was given, and how many the kernel has not accepted yet. */
  readonly bytesWritten: number
  readonly writeQueueSize: number
}

function handleOf(socket: Socket): Partial<StreamHandle> {
  return (socket as unknown as { _handle: Partial<StreamHandle> | null })._handle ?? {}
}

/** How many bytes the kernel has accepted so far. */
export function sentBytesOf(socket: Socket): number {
  // `bytesWritten` includes a whole write even if the kernel has accepted only a part of it.
  const { bytesWritten, writeQueueSize } = handleOf(socket)
  if (bytesWritten !== undefined && writeQueueSize !== undefined) {
    return bytesWritten - writeQueueSize
  }
  return socket.bytesWritten - socket.writableLength
}

/** Whether the kernel has accepted everything that the handle was given. */
export function isFlushed(socket: Socket): boolean {
  return handleOf(socket).writeQueueSize === 0
}

export function localOf(socket: Socket): string {
  return unmapped(socket.localAddress ?? '')
}

export function remoteOf(socket: Socket): string {
  const host = unmapped(socket.remoteAddress ?? 'unknown')
  return formatAddress({ host, port: socket.remotePort ?? 0 })
}

/** A dual-stack socket reports an IPv4 address as ::ffff:a.b.c.d. */
function unmapped(address: string): string {
  return address.startsWith('::ffff:') ? address.slice(7) : address
}

/**
 * Fills in the message of a connect error for a host name with several addresses. Node.js lists the
 * failure for each address, but leaves the message empty.
 */
export function withMessage(error: Error): Error {
  const { errors } = error as Partial<AggregateError>
  if (error.message !== '' || !Array.isArray(errors)) return error
  const message = errors.map((each: Error) => each.message).join('; ')
  const { code } = error as NodeJS.ErrnoException
  return Object.assign(new Error(message, { cause: error }), { code })
}

/** Closes a connection after `end`, if the peer does not read the last bytes or does not close. */
export class Linger {
  private timer: NodeJS.Timeout | undefined
  private isCancelled = false

  constructor(private readonly connection: Pick<Connection, 'sentBytes' | 'destroy'>) {
    this.watchProgress()
  }

  /** Call it when everything has been sent. */
  onSent(): void {
    if (this.isCancelled) return
    realTime.clearTimeout(this.timer)
    this.timer = realTime.setTimeout(() => this.connection.destroy(), lingerMs)
  }

  cancel(): void {
    this.isCancelled = true
    realTime.clearTimeout(this.timer)
  }

  private watchProgress(): void {
    const { sentBytes } = this.connection
    this.timer = realTime.setTimeout(() => {
      if (this.connection.sentBytes === sentBytes) this.connection.destroy()
      else this.watchProgress()
    }, unreadMs)
  }
}
