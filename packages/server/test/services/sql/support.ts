import type {
  CassioClient,
  SqlRow,
  SqlSubscription,
  SqlSubscriptionEvent,
} from '@cassiopeia/client'
import type { KeyWrite } from '@cassiopeia/protocol'
import { TwoPhaseCommit } from '../../../../kv/src/replication/transactions/two-phase-commit'
import { WireClient } from '../../../../kv/test/node/wire-client'
import type { SimulatedCluster } from '../../../src'
import type { Headers } from '../../protocols/http/users-support'

export const SCHEMA = `CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT, data BLOB) STRICT;
CREATE TABLE wages (id INTEGER PRIMARY KEY, amount INTEGER) STRICT;`

/** Reads a subscription in the background, and applies its events. */
export class Reader {
  readonly events: SqlSubscriptionEvent[] = []
  error: unknown
  private readonly byId = new Map<number, SqlRow>()

  constructor(subscription: SqlSubscription) {
    this.read(subscription).catch((error) => {
      this.error = error
    })
  }

  /** Sorted by the column `id`. */
  get rows(): SqlRow[] {
    return [...this.byId.values()].sort((a, b) => Number(a.id) - Number(b.id))
  }

  private async read(subscription: SqlSubscription): Promise<void> {
    for await (const event of subscription) {
      this.events.push(event)
      if (event.type === 'rows') {
        this.byId.clear()
        for (const [i, row] of event.rows.entries()) this.byId.set(event.ids[i]!, row)
      } else if (event.type === 'delete') this.byId.delete(event.id)
      else this.byId.set(event.id, event.row)
    }
  }
}

export function insert(client: CassioClient, id: number, name = `item ${id}`) {
  return client.sql.write(['INSERT INTO items (id, name) VALUES (?, ?)', [id, name]])
}

/** Begins a request whose answer is a stream. */
export async function stream(
  cluster: SimulatedCluster,
  line: string,
  body = '',
  given: Headers = {},
  node = 0,
) {
  const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[node]!)
  const headers = {
    Host: 'localhost',
    Connection: 'close',
    'Content-Length': body.length,
    ...given,
  }
  const head = Object.entries(headers).map((each) => `${each.join(': ')}\r\n`)
  wire.write(Buffer.from(`${line} HTTP/1.1\r\n${head.join('')}\r\n${body}`))
  await cluster.advance(1_500)
  return {
    wire,
    status: Number(wire.text.split(' ')[1]),
    id: /corro-query-id: (.*)/i.exec(wire.text)?.[1] ?? '',
    lines: () => (wire.text.match(/^\{.*/gm) ?? []).map((each) => JSON.parse(each)),
  }
}

/**
 * Stops the next transaction of several keys when its first key has the new value.
 * @returns the index of its node, which the caller must kill.
 */
export function untilHalfCommitted(cluster: {
  contactPoints: readonly string[]
  node(index: number): { nodeId: string }
}): Promise<number> {
  const prototype = TwoPhaseCommit.prototype as unknown as Record<'apply', Apply>
  const { apply } = prototype
  return new Promise((resolve) => {
    prototype.apply = async function (transaction, writes) {
      if (writes.length < 2) return apply.call(this, transaction, writes)
      prototype.apply = apply
      await apply.call(this, transaction, writes.slice(0, 1))
      const { nodeId } = this.slotParts
      resolve(cluster.contactPoints.findIndex((_, i) => cluster.node(i).nodeId === nodeId))
      await new Promise(() => {})
    }
  })
}

type Apply = (
  this: { slotParts: { nodeId: string } },
  transaction: string,
  writes: KeyWrite[],
) => Promise<void>
