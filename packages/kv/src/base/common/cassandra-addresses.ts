import type { Network } from '@cassiopeia/env'
import { CASSANDRA_PORT, sharedHostWarning } from '@cassiopeia/protocol'

/**
 * Returns addresses for further nodes on this machine with the option `cassandra`: port 9042 of
 * 127.0.0.1, 127.0.0.2 and so on. If the system lacks one, a later port of 127.0.0.1 is used.
 *
 * @param taken The addresses of the cluster's other nodes.
 */
export async function cassandraAddresses(
  count: number,
  taken: readonly string[],
  network: Pick<Network, 'listen'>,
  warn: (message: string) => void,
): Promise<string[]> {
  const addresses: string[] = []
  let missing: string | undefined
  for (let at = 0; addresses.length < count; at += 1) {
    const host = `127.0.0.${at + 1}`
    const [own, shared] = [`${host}:${CASSANDRA_PORT}`, `127.0.0.1:${CASSANDRA_PORT + at}`]
    if (taken.includes(own) || taken.includes(shared)) continue
    const trial = await network
      .listen({ host, port: 0 }, (one) => one.destroy())
      .catch(() => undefined)
    await trial?.close()
    if (trial === undefined) missing ??= host
    addresses.push(trial === undefined ? shared : own)
  }
  if (missing !== undefined) warn(sharedHostWarning(missing))
  return addresses
}
