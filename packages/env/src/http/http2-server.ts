import type { Http2Server as NodeServer, ServerHttp2Session } from 'node:http2'
import type { Connection } from '../ports/network'
import type { Timers } from '../ports/timers'
import { TurnQuota } from '../turn-quota'
import { HttpStream } from './http-server'
import { Http2StreamConnection } from './http2-stream'
import { Http2Window } from './http2-window'

export interface Http2ServerOptions {
  /** Larger headers get a 431, as in HTTP/1.1. Headers over twice this size reset the stream. */
  readonly headerBytesMax: number
  /** How many requests one connection may have at the same time. Clients hold back the others. */
  readonly streamsMax: number
}

/** One HTTP/2 connection. The caller of `serve` passes the connection's events on to it. */
export interface Http2Link {
  receive(chunk: Buffer): void
  drained(): void
  /** Call it when the connection has closed. It also closes each request's `Connection`. */
  closed(): void
  /** Refuses new requests, and closes the connection when the others are answered. */
  goAway(): void
}

/**
 * The memory limit that Node.js applies to one connection, in MB. Above it, new requests are
 * refused. Output is sent in slices (`SLICE_BYTES` in `http2-stream.ts`), so the limit must cover
 * one slice for every stream.
 */
const SESSION_MEGABYTES_MAX = 128
/** Starting a request takes up to 1 ms, and a thousand may arrive together, so limit them. */
const STARTS_PER_TURN = 64

/**
 * Serves HTTP/2 on connections of our `Network` interface, without an upgrade from HTTP/1.1 ("prior
 * knowledge"). Each request becomes a `Connection` of its own that speaks HTTP/1.1. So one
 * implementation of logins, limits and timeouts serves both versions.
 *
 * As with `HttpServer`, the caller must close slow connections.
 */
export class Http2Server {
  private readonly server: NodeServer
  private readonly starts: TurnQuota
  private readonly windowSlots = new Set<Http2Window>()

  constructor(
    { headerBytesMax, streamsMax }: Http2ServerOptions,
    private readonly timers: Timers,
  ) {
    this.starts = new TurnQuota(timers, STARTS_PER_TURN, 2 * streamsMax)
    // Loaded here, since few processes ever speak HTTP/2.
    const { createServer } = require('node:http2') as typeof import('node:http2')
    this.server = createServer({
      maxSessionMemory: SESSION_MEGABYTES_MAX,
      settings: {
        maxConcurrentStreams: streamsMax,
        maxHeaderListSize: 2 * headerBytesMax,
      },
    })
  }

  /** @param accept Gets a connection for each request, and must set its handlers immediately. */
  serve(connection: Connection, accept: (request: Connection) => void): Http2Link {
    const bytes = new HttpStream(connection)
    let session: ServerHttp2Session | undefined
    this.server.once('session', (created) => {
      session = created
    })
    this.server.emit('connection', bytes)
    const window = new Http2Window(session!, this.windowSlots)
    session!.on('stream', (stream, headers) => {
      // Errors need no handling here, because a 'close' event follows each one.
      stream.on('error', () => {})
      // Node.js reports a new stream one tick late, so the stream may already have been reset.
      if (stream.destroyed) return
      // After a reset without an error, Node.js would keep the stream until its body is read.
      stream.on('aborted', () => stream.destroy())
      stream.pause()
      if (!stream.endAfterHeaders) window.add(stream)
      const cancel = this.starts.add(() => {
        if (stream.destroyed) return
        const request = new Http2StreamConnection(stream, headers, connection, this.timers)
        stream.resume()
        accept(request)
        request.start()
      })
      if (cancel !== undefined) stream.once('close', cancel)
    })
    return {
      receive: (chunk) => {
        bytes.receive(chunk)
        window.adjust()
      },
      drained: () => bytes.drained(),
      goAway: () => session!.close(),
      closed: () => {
        // The session ends first: Node.js 20.3 crashes if it writes after `bytes` has been
        // destroyed.
        session!.destroy()
        bytes.destroy()
        window.close()
      },
    }
  }
}
