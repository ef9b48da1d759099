import type { Address, Connection, Datagrams, Listener, Ports } from '@cassiopeia/env'

export interface DnsPorts extends Pick<Ports, 'timers' | 'network'> {
  readonly datagrams: Datagrams
}

/** @returns undefined for a message that gets no answer. A returned promise never rejects. */
export type Answerer = (
  message: Buffer,
  transport: 'udp' | 'tcp',
) => Buffer | Promise<Buffer> | undefined

const CONNECTIONS_MAX = 1_000
/** A connection is closed after this time without a complete query. */
const IDLE_MS = 30_000
/** A client that leaves more than this many bytes unread is disconnected. */
const UNREAD_BYTES_MAX = 1024 * 1024

/** Serves DNS over UDP and TCP, on the same port. */
export async function serveDns(
  ports: DnsPorts,
  address: Address,
  answer: Answerer,
): Promise<Listener> {
  const connections = new Set<Connection>()
  const tcp = await ports.network.listen(address, (connection) => {
    connections.add(connection)
    serveConnection(connection, ports, answer, () => connections.delete(connection))
    if (connections.size > CONNECTIONS_MAX) connection.destroy()
  })
  try {
    const udp = await ports.datagrams.serve(tcp.address, (message) => answer(message, 'udp'))
    return {
      address: tcp.address,
      async close() {
        for (const connection of connections) connection.destroy()
        await Promise.all([tcp.close(), udp.close()])
      },
    }
  } catch (error) {
    await tcp.close()
    throw error
  }
}

/** Over TCP, each message has a two-byte length prefix. Answers may be sent out of order. */
function serveConnection(
  connection: Connection,
  { timers }: DnsPorts,
  answer: Answerer,
  onClose: () => void,
): void {
  const destroy = () => connection.destroy()
  let idle = timers.after(IDLE_MS, destroy)
  let pending = Buffer.alloc(0)
  let isClosed = false
  const send = (reply: Buffer) => {
    if (!isClosed) connection.writeAll([Buffer.of(reply.length >> 8, reply.length & 255), reply])
  }
  connection.setHandlers({
    onData(chunk) {
      pending = Buffer.concat([pending, chunk])
      while (pending.length >= 2 && pending.length >= 2 + pending.readUInt16BE(0)) {
        const end = 2 + pending.readUInt16BE(0)
        const reply = answer(pending.subarray(2, end), 'tcp')
        pending = pending.subarray(end)
        if (reply === undefined || connection.bufferedBytes > UNREAD_BYTES_MAX) return destroy()
        if (Buffer.isBuffer(reply)) send(reply)
        else void reply.then(send)
        idle.cancel()
        idle = timers.after(IDLE_MS, destroy)
      }
    },
    onClose() {
      isClosed = true
      idle.cancel()
      onClose()
    },
  })
}
