import { type Address, within } from '@cassiopeia/env'
import { type MirrorSource, type SourceWatch, streamSource } from '@cassiopeia/mirror'
import { formatDuration } from '@cassiopeia/protocol'
import { ANSWER_MS_MAX, failureOf, resolveCredentials } from '../connection/credential-source'
import { type CredentialOptions, isFixed, Security } from '../connection/security'
import type { ClientPorts } from '../options'
import { checkToken } from './mirror-options'

export interface RelaySourceOptions {
  readonly addresses: readonly string[]
  readonly prefix: Buffer
  readonly staleMs: () => number
}

/**
 * Feeds a mirror with the keys under a prefix. Agents or nodes send the keys over HTTP. If
 * credentials are given as functions, these are called before each connection.
 * @throws CassioError CASSIO_CONFIG if a fixed certificate or key cannot be used.
 */
export function relaySource(
  ports: ClientPorts,
  credentials: CredentialOptions,
  options: RelaySourceOptions,
): MirrorSource {
  let current = isFixed(credentials)
    ? { token: credentials.token, security: new Security(credentials, ports.network) }
    : undefined
  const source = streamSource(ports, {
    ...options,
    get token() {
      return current!.token
    },
    tlsFor: (target: Address) =>
      current!.security.dialTls({ address: '', target, hasHadTls: false }),
  })
  if (current !== undefined) return source

  let hasWorked = false
  let lacksCredentials = false

  async function open(signal: AbortSignal): Promise<SourceWatch> {
    lacksCredentials = true
    const resolved = await within(
      ports.timers,
      ANSWER_MS_MAX,
      resolveCredentials(credentials, ports),
    )
    if (resolved === undefined) {
      throw failureOf(credentials, `no result within ${formatDuration(ANSWER_MS_MAX)}`)
    }
    lacksCredentials = false
    signal.throwIfAborted()
    checkToken(resolved.token)
    current = { token: resolved.token, security: resolved.security }
    return source.watch(signal)
  }

  return {
    // Whether CASSIO_UNAUTHORIZED is temporary. It is final if the credentials have never worked.
    expectsLogin: () => hasWorked || lacksCredentials,
    watch(signal) {
      let watch: Promise<SourceWatch> | undefined
      return {
        next: async () => {
          watch ??= open(signal)
          const event = await (await watch).next()
          hasWorked = true
          return event
        },
      }
    },
  }
}
