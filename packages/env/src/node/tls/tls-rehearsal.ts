import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import type { Rehearsal } from '../../ports/tls'
import { realTime } from '../../real-time'
import { channelOf } from './peer-certificate'
import type { NodeTlsContext } from './tls-context'

/** Implements `Tls.rehearse`: a trial handshake in memory, with all checks of OpenSSL. */
export async function rehearse(server: NodeTlsContext, client: NodeTlsContext): Promise<Rehearsal> {
  const [near, far] = [pipeTo(() => far), pipeTo(() => near)] as [Duplex, Duplex]
  const dialled = client.connect(near as Socket, undefined)
  const accepting = server.createServer()
  try {
    const handshakes = Promise.all([
      new Promise<TLSSocket>((resolve, reject) => {
        accepting.on('tlsClientError', reject).on('secureConnection', (secure) => {
          resolve(secure.on('error', () => {}))
        })
      }),
      new Promise((resolve, reject) => dialled.on('error', reject).on('secureConnect', resolve)),
    ])
    accepting.emit('connection', far)
    const [accepted] = await handshakes
    return {
      server: channelOf(dialled, 'server', client).certificate!,
      client: channelOf(accepted, 'client', server).certificate,
    }
  } catch (cause) {
    const { reason, message } = cause as Error & { reason?: string }
    throw new Error(`a handshake with the certificate fails: ${reason ?? message}`, { cause })
  } finally {
    near.destroy()
    far.destroy()
  }
}

function pipeTo(other: () => Duplex): Duplex {
  return new Duplex({
    read() {},
    write(chunk: Buffer, _encoding, done) {
      // OpenSSL must not be entered again from within its own write.
      realTime.setImmediate(() => {
        other().push(chunk)
        done()
      })
    },
  })
}
