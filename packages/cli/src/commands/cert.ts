import { X509Certificate } from 'node:crypto'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  type CertifiedKey,
  createAuthority,
  createClientCertificate,
  createNodeCertificate,
  formatTime,
  makePrivateDirectory,
  PRIVATE_FILE,
  readKeyFile,
  readPemFile,
  secretAuthorities,
  shellWord,
  TcpNetwork,
} from '@cassiopeia/env'
import { isUserName, parseAddress, ROOT_USER } from '@cassiopeia/protocol'
import { ExitCode } from '../process/exit-codes'
import { type Io, say, write } from '../process/io'
import { findCluster } from './connect'
import { readTlsFile } from './credentials'
import { parseWholeNumber } from './flags'
import { configError, readNodeSecrets, type SecretFlags } from './secret'

export interface CaFlags extends SecretFlags {
  readonly config?: string
  readonly json?: boolean
}

export interface CreateFlags {
  readonly dir: string
  readonly days: string
  readonly caKey?: string
  /** The name of the certificate file and the key file, without the extension. */
  readonly name?: string
  readonly json?: boolean
}

/** A hundred years. */
const DAYS_MAX = 36_500

/** `cassio cert ca`: prints the CA that is derived from each cluster secret. Contacts no node. */
export async function printAuthorities(flags: CaFlags, io: Io): Promise<number> {
  const nearby =
    flags.secretFile === undefined ? await findCluster(flags, io.environment) : undefined
  const files = {
    secretFile: flags.secretFile ?? nearby?.secretFile,
    secretFileAlso: flags.secretFileAlso ?? nearby?.secretFileAlso,
  }
  const { secret, secretsAlso = [] } = readNodeSecrets(files, io.environment)
  if (secret === undefined) {
    const advice = 'Give the secret with --secret-file or CASSIO_SECRET.'
    throw configError("a cluster's CA is made from its secret, and no secret was given", advice)
  }
  if (nearby?.certificateFile !== undefined && !flags.json) {
    say(io, `warning: the node uses ${nearby.certificateFile}; clients need the CA of that instead`)
  }
  const ca = await secretAuthorities([secret, ...secretsAlso])
  await write(io, flags.json ? `${JSON.stringify({ ca })}\n` : ca)
  return ExitCode.ok
}

export function createCa(flags: CreateFlags, io: Io): Promise<number> {
  const made = createAuthority({ days: parseDays(flags) })
  const advice = () =>
    'Nodes and clients need only ca.crt. Keep the key away from them.\n' +
    `Next: cassio cert create-node ADDRESS --dir ${shellWord(flags.dir)}`
  return save(made, { name: 'ca', keyPath: flags.caKey }, flags, io, advice)
}

export async function createNode(
  addresses: readonly string[],
  flags: CreateFlags,
  io: Io,
): Promise<number> {
  const names = [...new Set(addresses.flatMap((each) => each.split(',')).map(hostOf))]
  const made = await sign(flags, io, (ca, days) => createNodeCertificate(ca, names, { days }))
  const name = flags.name ?? `node-${names[0]!.replace(/[^\w.-]/g, '_')}`
  return save(made, { name }, flags, io, (files) => `Start the node with: ${files}`)
}

export async function createClient(user: string, flags: CreateFlags, io: Io): Promise<number> {
  // X.509 limits a common name to 64 characters.
  if (!isUserName(user) || user.length > 64 || user === ROOT_USER) {
    throw configError(`${JSON.stringify(user)} cannot be the name of a user with a certificate`)
  }
  const made = await sign(flags, io, (ca, days) => createClientCertificate(ca, user, { days }))
  return save(made, { name: flags.name ?? `client-${user}` }, flags, io, (files) => {
    return `Allow the login: cassio users add ${user} --certificate\nThen log in with: ${files}`
  })
}

/** Strips the port from an address, because certificates name only hosts. */
function hostOf(address: string): string {
  const hasPort = /^(\[.*\]|[^:]*):\d+$/.test(address)
  return hasPort ? parseAddress(address).host : address.replace(/^\[(.*)\]$/, '$1')
}

function parseDays({ days }: CreateFlags): number {
  return parseWholeNumber('--days', days, 1, DAYS_MAX)
}

async function sign(
  flags: CreateFlags,
  io: Io,
  make: (authority: CertifiedKey, days: number) => CertifiedKey,
): Promise<CertifiedKey> {
  const days = parseDays(flags)
  const path = join(flags.dir, 'ca.crt')
  if (!existsSync(path)) {
    const advice = `Make one first: cassio cert create-ca --dir ${shellWord(flags.dir)}`
    throw configError(`there is no CA in ${path}`, advice)
  }
  const cert = await readTlsFile('--dir', path, readPemFile)
  const key = await readTlsFile('--ca-key', flags.caKey ?? join(flags.dir, 'ca.key'), readKeyFile)
  try {
    const made = make({ cert: cert!, key: key! }, days)
    const [own, ...cas] = new TcpNetwork().tls.context({ ...made, ca: cert }).chain
    const endMs = Math.min(...cas.map(({ validToMs }) => validToMs))
    if (endMs < own!.validToMs) {
      say(io, `warning: the CA in ${path}, and so this certificate, ends at ${formatTime(endMs)}`)
    }
    return made
  } catch (error) {
    throw configError(`the certificate cannot be made: ${(error as Error).message}`)
  }
}

/**
 * Writes the certificate and its key: both files or neither. Never replaces a file.
 * @param advise Builds the advice that is printed last. It gets the `--tls-*` flags for the files.
 */
async function save(
  made: CertifiedKey,
  { name, keyPath }: { readonly name: string; readonly keyPath?: string | undefined },
  { dir, json }: CreateFlags,
  io: Io,
  advise: (files: string) => string,
): Promise<number> {
  const [cert, key] = [join(dir, `${name}.crt`), keyPath ?? join(dir, `${name}.key`)]
  const taken = [cert, key].find((path) => existsSync(path))
  if (taken !== undefined) {
    throw configError(`${taken} exists already`, 'Move it away first, or choose another --dir.')
  }
  makePrivateDirectory(dir)
  writeFileSync(key, made.key, { flag: 'wx', mode: PRIVATE_FILE })
  try {
    writeFileSync(cert, made.cert, { flag: 'wx' })
  } catch (error) {
    rmSync(key)
    throw error
  }
  const { fingerprint256: fingerprint, validTo } = new X509Certificate(made.cert)
  const expires = formatTime(Date.parse(validTo))
  if (json) {
    await write(io, `${JSON.stringify({ cert, key, expires, fingerprint })}\n`)
    return ExitCode.ok
  }
  await write(io, `wrote ${cert} and ${key}, valid until ${expires}\nSHA-256 ${fingerprint}\n`)
  const [certWord, keyWord, caWord] = [cert, key, join(dir, 'ca.crt')].map(shellWord)
  say(io, advise(`--tls-cert ${certWord} --tls-key ${keyWord} --tls-ca ${caWord}`))
  return ExitCode.ok
}
