import { isStamp, isValue, keyText, type Login } from '@cassiopeia/kv'
import {
  BACKUP_LEASE_PREFIX,
  CassioError,
  checkNotColocated,
  checkSizes,
  type GivenValue,
  inKeyspace,
  isFence,
  isKeyspaceId,
  KEY_KINDS,
  keysOfSession,
  keyspaceIdOfKey,
  kindOfKey,
  LEASE_KEYS_MAX,
  LEASE_NAME_BYTES_MAX,
  LEASE_TTL_MS,
  LEASE_WRITES_MAX,
  type LeaseSession,
  type LeaseSessionParams,
  type LeasesParams,
  type LeaseTakeParams,
  type LeaseWriteParams,
  leaseNameFault,
  type Permissions,
  withoutKeyspace,
} from '@cassiopeia/protocol'

/** Parses and validates the parameters of clients' calls. The parsers throw CASSIO_INVALID. */

export function parseKeyspaceId(params: unknown): number {
  const { keyspace = 0 } = (params ?? {}) as { readonly keyspace?: number }
  check(keyspace === 0 || isKeyspaceId(keyspace))
  return keyspace
}

export function parseLeaseName(params: unknown): string {
  return requireName(params).name!
}

export function parseTakeParams(params: unknown): LeaseTakeParams {
  const { id, ttlMs, isRetake } = requireName<LeaseTakeParams>(params)
  const { min, max } = LEASE_TTL_MS
  check(isStamp(id) && Number.isInteger(ttlMs) && ttlMs! >= min && ttlMs! <= max)
  check(isFlag(isRetake))
  return params as LeaseTakeParams
}

export function parseSessionParams(params: unknown): LeaseSessionParams {
  check(isFence(requireName<LeaseSessionParams>(params).fence))
  return params as LeaseSessionParams
}

/** @throws CassioError CASSIO_INVALID, CASSIO_KEY_TOO_LARGE, CASSIO_VALUE_TOO_LARGE. */
export function parseWriteParams(params: unknown, valueBytesMax: number): LeaseWriteParams {
  const { writes, forget, token, isRepeat, firstFence } = parseSessionParams(
    params,
  ) as Partial<LeaseWriteParams>
  check(isStamp(token) && isFlag(isRepeat))
  check(firstFence === undefined || isFence(firstFence))
  check(Array.isArray(writes) && writes.length <= LEASE_WRITES_MAX)
  const keyspaceId = parseKeyspaceId(params)
  for (const write of writes!) {
    check(Buffer.isBuffer(write?.key) && isFlag(write.isRewrite) && isFlag(write.wasStored))
    const { key, value } = write
    check(value === null || isValue(value as Partial<GivenValue>))
    checkSizes(key, value?.bytes, value?.kind, valueBytesMax)
    checkNotColocated(key)
    check(kindOfKey(key) === KEY_KINDS.user, "a lease cannot hold the cluster's own keys")
    check(keyspaceIdOfKey(key) === keyspaceId, 'a lease can hold only keys of its own keyspace')
    check(withoutKeyspace(key).length > 0)
  }
  if (forget !== undefined) {
    const keys = forget?.keys
    check(Number.isSafeInteger(forget?.sequence) && Array.isArray(keys))
    check(keys.length <= LEASE_KEYS_MAX && keys.every(Buffer.isBuffer))
  }
  return params as LeaseWriteParams
}

export function parseListParams(params: unknown): LeasesParams {
  const { prefix, after = '' } = (params ?? {}) as Partial<LeasesParams>
  const isPart = (text: unknown) => typeof text === 'string' && text.length <= LEASE_NAME_BYTES_MAX
  check(isPart(prefix) && isPart(after))
  return params as LeasesParams
}

function requireName<Params extends { readonly name: string }>(params: unknown): Partial<Params> {
  const given = (params ?? {}) as Partial<Params>
  const fault = leaseNameFault(given.name)
  check(fault === undefined, fault)
  return given
}

function isFlag(value: unknown): boolean {
  return value === undefined || typeof value === 'boolean'
}

function check(isValid: boolean, message = 'the request about a lease is malformed'): void {
  if (!isValid) throw new CassioError('CASSIO_INVALID', message)
}

/** The user for whom a lease call runs, whether on the called node or after being forwarded. */
export interface LeaseUser {
  readonly name: string
  readonly permissions: Permissions
  /** Returns the error for a lease with a key that the user may not write. */
  refuse(leaseName: string): Error
}

export function userOf(login: Login): LeaseUser {
  return {
    name: login.user,
    get permissions() {
      return login.permissions
    },
    // The refusal names no key, because the caller may not know the lease's keys.
    refuse: (name) => login.refuse('write', `each key of the lease ${JSON.stringify(name)}`),
  }
}

/**
 * Whether the caller may write the lease's name, as if that were a key. To take, renew, release or
 * list a lease, a caller must also be allowed to write all of its keys (`mayUseSession`).
 *
 * The name is checked before the lease is read, so a refusal does not show whether a lease exists.
 */
export function mayUseName({ permissions }: Login, keyspaceId: number, name: string): boolean {
  const isOfBackup = keyspaceId === 0 && name.startsWith(BACKUP_LEASE_PREFIX)
  if (isOfBackup && permissions.has('backup')) return true
  return permissions.isRoot || permissions.mayWrite(inKeyspace(keyspaceId, Buffer.from(name)))
}

export function mayUseSession({ permissions }: LeaseUser, session: LeaseSession): boolean {
  return permissions.isRoot || keysOfSession(session).every((key) => permissions.mayWrite(key))
}

/** @throws CassioError CASSIO_FORBIDDEN; CASSIO_UNAUTHORIZED once the login has ended. */
export function checkName(login: Login, keyspaceId: number, name: string): void {
  if (mayUseName(login, keyspaceId, name)) return
  const asKey = inKeyspace(keyspaceId, Buffer.from(name))
  const refusal = login.refuse('write', 'a lease of this name', asKey)
  const [prefix] = login.permissions.inKeyspace(keyspaceId).write.prefixes
  if (prefix === undefined) throw refusal
  const advice = `Begin the name with a prefix that you may write, such as "${keyText(prefix)}". ${refusal.advice}`
  throw new CassioError(refusal.code, refusal.message, { advice })
}
