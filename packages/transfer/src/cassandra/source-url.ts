import { formatAddress } from '@cassiopeia/env'
import { CASSANDRA_PORT, invalid } from '@cassiopeia/protocol'

/** A node of Cassandra, and one of its keyspaces. */
export interface CassandraAddress {
  readonly host: string
  readonly port: number
  readonly keyspace: string
  readonly isEncrypted: boolean
  readonly user: string | undefined
  readonly password: string | undefined
}

const SCHEME = /^cassandra(s?):\/\//i
const FORM = 'cassandra://[USER[:PASSWORD]@]HOST[:PORT]/KEYSPACE'

export function isCassandraUrl(text: string): boolean {
  return SCHEME.test(text)
}

/**
 * Parses `cassandra://[USER[:PASSWORD]@]HOST[:PORT]/KEYSPACE`; `cassandras` means TLS. Pure.
 * @throws CassioError CASSIO_INVALID. Its message never repeats the URL, which may have a password.
 */
export function readCassandraUrl(text: string): CassandraAddress {
  const url = isCassandraUrl(text) && URL.canParse(text) ? new URL(text) : undefined
  const keyspace = /^\/(\w+)\/?$/.exec(url?.pathname ?? '')?.[1]
  const wrong = invalid(
    `this is not the address of a keyspace of Cassandra; expected ${FORM}`,
    'Name one host. A password with / ? # or % belongs in the variable CASSANDRA_PASSWORD.',
  )
  if (url === undefined || keyspace === undefined || url.search !== '' || url.hash !== '') {
    throw wrong
  }
  if (url.hostname === '' || url.hostname.includes(',') || url.port === '0') throw wrong
  try {
    return {
      host: url.hostname.replace(/^\[(.*)\]$/, '$1'),
      port: url.port === '' ? CASSANDRA_PORT : Number(url.port),
      keyspace,
      isEncrypted: SCHEME.exec(text)![1] !== '',
      user: decodeURIComponent(url.username) || undefined,
      password: decodeURIComponent(url.password) || undefined,
    }
  } catch {
    throw wrong
  }
}

/** The address as messages show it, without the user and the password. */
export function formatCassandra(address: CassandraAddress): string {
  const scheme = address.isEncrypted ? 'cassandras' : 'cassandra'
  return `${scheme}://${formatAddress(address)}/${address.keyspace}`
}
