import type { DialTls, PeerCertificate, Tls, TlsContext } from './tls'

/**
 * Byte streams between processes. They use callbacks, since a promise for each message would cost
 * too much.
 */
export interface Network {
  /**
   * How many connections this process can have and still keep file descriptors for its own files;
   * undefined for no limit.
   */
  readonly connectionsMax?: number | undefined
  /** Absent if this network cannot encrypt. */
  readonly tls?: Tls | undefined
  /**
   * Accepts connections on `address`. Port 0 selects any free port.
   * @throws Error with code 'EADDRINUSE' when the port is taken; 'EADDRNOTAVAIL'; 'EACCES'.
   */
  listen(address: Address, accept: (connection: Connection) => void): Promise<Listener>
  /**
   * Starts connecting immediately. `onOpen` or `onClose` follows, but never before `dial` has
   * returned. With `tls`, `onOpen` follows the TLS handshake, for which the caller sets a time
   * limit. The connection fails with the code 'ENOTLS' if the other side answers in plain text, and
   * with 'ECERTIFICATE' if its certificate fails the check of `tls.name`.
   *
   * @param turn If the host name has several addresses, they are tried from this index on.
   */
  dial(address: Address, handlers: ConnectionHandlers, tls?: DialTls, turn?: number): Connection
  /**
   * Returns the IP addresses of a host name. Absent if this network has no IP addresses.
   * @throws Error with a code such as 'ENOTFOUND'.
   */
  resolve?(host: string): Promise<string[]>
  /**
   * Returns the targets of a name's SRV records, in any order. Absent if this network has no DNS.
   * @throws Error with a code such as 'ENOTFOUND'; 'ECANCELLED' when `signal` fires.
   */
  resolveSrv?(name: string, signal: AbortSignal): Promise<Address[]>
}

/** A host and a port. */
export interface Address {
  /** A name or an IP address. */
  readonly host: string
  /** A TCP port. */
  readonly port: number
}

/** A port that accepts connections. */
export interface Listener {
  /** The address that it listens on, with the actual port. */
  readonly address: Address
  /** Stops accepting. Accepted connections stay open. May be called twice. */
  close(): Promise<void>
}

/**
 * The events of a connection. They come from the event loop, never from within a method call on the
 * connection. No event follows `onClose`.
 */
export interface ConnectionHandlers {
  /** The peer has accepted, and TLS is set up. Only for dialled connections and `acceptTls`. */
  onOpen?(): void
  /** The next bytes in order. `chunk` is valid only during the call, and may be modified. */
  onData(chunk: Buffer): void
  /** The write buffer had passed the high-water mark, and is empty now. */
  onDrain?(): void
  /**
   * The peer sends no more, but may still read. Call `end` after your last write. Without this
   * handler the connection ends at once.
   */
  onEnd?(): void
  /**
   * Called exactly once, whichever side closed. `error` (with a `code` such as ECONNREFUSED) is set
   * if the connection failed.
   */
  onClose(error?: Error): void
}

/** One stream of bytes to a peer. */
export interface Connection {
  /**
   * Sets the handlers of an accepted connection, once. No events are delivered before. Dialled
   * connections get their handlers from `dial`.
   */
  setHandlers(handlers: ConnectionHandlers): void
  /**
   * Queues bytes, unless the connection is closed. They belong to the connection while
   * `bufferedBytes` is above 0. The queue is unbounded, so the caller must watch `bufferedBytes`.
   */
  write(bytes: Buffer): void
  /** Writes each part, and passes them to the system together. */
  writeAll(parts: readonly Buffer[]): void
  /** How many bytes `write` has accepted and not yet passed to the system. */
  readonly bufferedBytes: number
  /** How many bytes were passed to the system so far. If this stalls, the peer is not reading. */
  readonly sentBytes: number
  /** Stops `onData` until `resume`. The transport's flow control then slows the peer down. */
  pause(): void
  /** Lets `onData` continue after `pause`. */
  resume(): void
  /** Sends what is buffered, then closes. May be called twice. */
  end(): void
  /** Closes at once and discards what is buffered. May be called twice. */
  destroy(): void
  /**
   * Like `destroy`, but the peer sees an error instead of a regular end, and so knows that data is
   * missing.
   */
  reset(): void
  /** The peer as 'host:port', for logs and errors. */
  readonly remote: string
  /** This side's IP address. The peer sees the same address, unless there is NAT in between. */
  readonly local: string
  /** Whether the peer has called the machine's port, and a supervisor has passed the socket on. */
  readonly isPassed?: boolean | undefined
  /** Set on an encrypted connection, before it delivers anything. */
  readonly channel?: Channel | undefined
  /**
   * Answers a TLS handshake on an accepted connection. Call it from the first `onData`, and set a
   * time limit for `onOpen`. Absent if the network cannot encrypt.
   * @returns the encrypted connection that replaces this one. The plain one has no more events.
   */
  acceptTls?(firstBytes: Buffer, context: TlsContext, handlers: ConnectionHandlers): Connection
}

/** The result of a connection's TLS handshake. */
export interface Channel {
  /** 32 bytes that only the two ends of this connection know (RFC 9266). */
  readonly binding: Buffer
  /** The certificate that the other side has presented, if any. */
  readonly certificate: PeerCertificate | undefined
  /** The host name that the dialling side has asked for (SNI), if any. */
  readonly serverName?: string | undefined
}
