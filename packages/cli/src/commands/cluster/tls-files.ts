import { X509Certificate } from 'node:crypto'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PRIVATE_FILE, readPemFile, SYSTEM_SHELL, secretAuthorities } from '@cassiopeia/env'
import type { ClusterPlan } from '../../local-cluster/node-arguments'
import { caPath, secretPath } from '../../local-cluster/state-file'
import type { Io } from '../../process/io'
import { readTlsFile } from '../credentials'
import { newSecret } from '../new-secret'
import { readNodeSecrets } from '../secret'
import type { PlanFlags } from './plan'

/**
 * Writes the file `ca.crt` in the cluster's directory, and the file `secret` if needed and missing.
 * @param isRunning Whether nodes are running. They would refuse a new secret, so none is created.
 */
export async function writeTlsFiles(
  plan: ClusterPlan,
  flags: PlanFlags,
  isRunning: boolean,
  io: Io,
): Promise<void> {
  const { directory, secretFile } = plan
  const isNew = !isRunning && secretFile === secretPath(directory) && !existsSync(secretFile)
  if (isNew) writeFileSync(secretFile, `${newSecret()}\n`, { flag: 'wx', mode: PRIVATE_FILE })
  const { CASSIO_SECRET_FILE_ALSO, CASSIO_TLS_CA } = io.environment
  const secretFileAlso = CASSIO_SECRET_FILE_ALSO ?? flags.secretFileAlso
  const { secret, secretsAlso = [] } = readNodeSecrets(
    { secretFile, secretFileAlso },
    io.environment,
  )
  const ofSecrets = await secretAuthorities(secret === undefined ? [] : [secret, ...secretsAlso])
  const own = await readTlsFile('tls-ca', CASSIO_TLS_CA ?? flags.tlsCa, readPemFile)
  const text = ofSecrets + (own ?? '')
  // An unchanged file is left alone, so that the cluster also starts on a full disk.
  const before = await readPemFile(caPath(directory)).catch(() => '')
  if (withoutSignatures(before) !== withoutSignatures(text)) writeFileSync(caPath(directory), text)
}

/**
 * Normalizes PEM text for comparison. A CA that is derived from a secret gets a different signature
 * each time it is generated, so its certificate is replaced with its subject. A derived CA is
 * recognized by its expiry in the year 9999.
 */
function withoutSignatures(pem: string): string {
  return pem.replace(
    /-----BEGIN CERTIFICATE-----\n[\w+/=\n]*-----END CERTIFICATE-----/g,
    (block) => {
      const { subject, validTo } = new X509Certificate(block)
      return validTo.includes(' 9999 ') ? subject : block
    },
  )
}

/** Returns example commands for connecting. None puts the secret in a process's arguments. */
export function describeClients({ directory, secretFile }: ClusterPlan, address: string): string {
  const [host, port] = address.split(':')
  const ca = caPath(directory)
  const file = secretFile === secretPath(directory) ? join(directory, 'secret') : secretFile
  const shell = SYSTEM_SHELL
  const secret = file === undefined ? shell.variable('CASSIO_SECRET') : shell.fileText(file)
  const redisCli = `redis-cli --tls --cacert ${shell.word(ca)} -h ${host} -p ${port}`
  const secretInCode =
    file === undefined
      ? 'process.env.CASSIO_SECRET'
      : `readFileSync(${JSON.stringify(file)}, "utf8").trim()`
  return [
    `it accepts only TLS; its secret is in ${file ?? 'CASSIO_SECRET'}, and its CA in ${ca}`,
    `for Redis clients${shell.note}:`,
    `  ${shell.withVariable('REDISCLI_AUTH', secret, redisCli)}`,
    `for HTTP${shell.note}:`,
    `  ${shell.curlWithToken(secret, ca, `https://${address}/v1/status`)}`,
    'for the SDK:',
    `  const client = new CassioClient({ contactPoints: ["${address}"], secret: ${secretInCode}, ` +
      `tls: { ca: readFileSync(${JSON.stringify(ca)}) } }); await client.connect()`,
    `a browser warns about the console's certificate until you import ${ca}`,
  ].join('\n')
}
