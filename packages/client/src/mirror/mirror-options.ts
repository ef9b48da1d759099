import { bindContext } from '@cassiopeia/env'
import { MIRROR_DEFAULTS } from '@cassiopeia/mirror'
import {
  type CassioError,
  formatAddress,
  parseAddress,
  parseWatchConsistency,
  type WatchConsistency,
} from '@cassiopeia/protocol'
import { checkCallback, checkNames, keyEncodingOf, signalOf, wantsStored } from '../call-options'
import {
  type ClientTlsOptions,
  type CredentialFunction,
  securityViolations,
} from '../connection/security'

/** Options of `client.mirror`. */
export interface MirrorOptions {
  /**
   * With 'QUORUM' the mirror follows the keyspace's home datacenter. With 'LOCAL_QUORUM' it follows
   * the client's datacenter, even while that is cut off. The default follows the client's read
   * level if that is QUORUM or LOCAL. Otherwise it is 'LOCAL_QUORUM' in a keyspace with a LOCAL
   * level, and 'QUORUM' in others. Cannot be combined with `from`.
   */
  readonly consistency?: WatchConsistency | undefined
  /**
   * Saves the mirror in this file, and begins with what the file has, even while no node answers.
   * Give each mirror a file of its own. Default: none.
   */
  readonly file?: string | undefined
  /**
   * Agents or nodes that the mirror follows over HTTP, instead of using this client. A list of
   * HOST:PORT, or one text with commas. Empty or undefined: the mirror uses this client.
   */
  readonly from?: string | readonly string[] | undefined
  /** Encrypts the connections to `from`, like the client's `tls`. Default: on if `token` is set. */
  readonly tls?: boolean | ClientTlsOptions | CredentialFunction<ClientTlsOptions> | undefined
  /**
   * The bearer token for `from`, sent only over TLS. The client's own credentials are never sent
   * there. If `token` or `tls` is a function, it is called for each connection.
   */
  readonly token?: string | CredentialFunction<string> | undefined
  /**
   * The mirror fails if it needs more memory than this. An entry counts as twice its key, plus its
   * value, plus 282 bytes; values that `get` has decoded are extra, and so are up to 32 MiB for
   * recently removed keys. 1 KiB to 3 GiB; default 512 MiB.
   */
  readonly bytesMax?: number | undefined
  /**
   * Milliseconds between routine scans of all keys. The pause is at least twenty times as long as a
   * scan takes. 1,000 or more; default 600,000.
   */
  readonly rescanMs?: number | undefined
  /** With 'utf8', the default, keys are text, and those that are not UTF-8 are left out. */
  readonly keyEncoding?: 'utf8' | 'buffer' | undefined
  /** 'decoded', the default, returns values as they were set; 'stored' returns `StoredValue`s. */
  readonly valueEncoding?: 'decoded' | 'stored' | undefined
  /**
   * Called with each failure after which the mirror continues: no node answers, the login has
   * ended, or the file is ignored or cannot be written. Exceptions in it are ignored.
   */
  readonly onProblem?: ((error: CassioError) => void) | undefined
  /** Closes the mirror. */
  readonly signal?: AbortSignal | undefined
}

const NAMES: ReadonlySet<keyof MirrorOptions> = new Set([
  'consistency',
  'file',
  'from',
  'tls',
  'token',
  'bytesMax',
  'rescanMs',
  'keyEncoding',
  'valueEncoding',
  'onProblem',
  'signal',
] as const)
/** The upper limit of `bytesMax`. It keeps a mirror below the 2^24 keys that a Map can hold. */
const BYTES_MAX = 3 * 1024 ** 3

/** @throws TypeError or RangeError for wrong options. */
export function parseMirrorOptions(options: MirrorOptions) {
  checkNames(options, NAMES)
  const { file, tls, token, onProblem, consistency } = options
  const { bytesMax = MIRROR_DEFAULTS.bytesMax, rescanMs = MIRROR_DEFAULTS.rescanMs } = options
  if (file !== undefined && (typeof file !== 'string' || file === '')) {
    throw new TypeError('file must be a path')
  }
  if (typeof token !== 'function') checkToken(token)
  const [violation] = securityViolations({ token, tls })
  if (violation !== undefined) throw new TypeError(violation)
  checkCallback('onProblem', onProblem)
  if (!Number.isInteger(bytesMax) || bytesMax < 1024 || bytesMax > BYTES_MAX) {
    throw new RangeError(`bytesMax must be a whole number from 1024 to ${BYTES_MAX}`)
  }
  if (typeof rescanMs !== 'number' || !(rescanMs >= 1_000)) {
    throw new RangeError('rescanMs must be 1000 or more')
  }
  const addresses = addressesOf(options)
  if (consistency !== undefined && addresses.length > 0) {
    throw new TypeError('give consistency or from, not both: a relay has a level of its own')
  }
  return {
    level: consistency === undefined ? undefined : parseWatchConsistency(`${consistency}`),
    file,
    tls: bindContext(tls),
    token: bindContext(token),
    bytesMax,
    rescanMs,
    onProblem: bindContext(onProblem),
    addresses,
    hasTextKeys: keyEncodingOf({ keyEncoding: options.keyEncoding }) === 'utf8',
    isStored: wantsStored(options),
    signal: signalOf(options),
  }
}

/** @throws TypeError unless the token is valid in an HTTP header. */
export function checkToken(token: unknown): void {
  if (token === undefined || (typeof token === 'string' && /^[ -~]+$/.test(token))) return
  throw new TypeError('token must be text of printable ASCII characters')
}

function addressesOf({ from = [] }: MirrorOptions): string[] {
  const texts = typeof from === 'string' ? from.split(',') : from
  if (!Array.isArray(texts) || texts.some((text) => typeof text !== 'string')) {
    throw new TypeError('from must be HOST:PORT, or a list of these')
  }
  const given = texts.map((text) => text.trim()).filter((text) => text !== '')
  return given.map((text) => formatAddress(parseAddress(text)))
}
