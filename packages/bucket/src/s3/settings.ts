import type { AwsCredentials } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'

export type Variables = Readonly<Record<string, string | undefined>>

/** A setting as the user wrote it. `source` names the variable or file line, for messages. */
export interface Given {
  readonly text: string
  readonly source: string
}

/** Where a request names the bucket: in the path, in the host name ('virtual'), or as needed. */
export type Addressing = (typeof ADDRESSINGS)[number]

/** The settings that may come from environment variables or from an AWS profile. */
export interface ServerSettings {
  /** The server's URL, if the server is not Amazon's. */
  readonly endpoint?: URL | undefined
  /** A first guess, which is replaced if the server reports another region for the bucket. */
  readonly region?: string | undefined
  readonly addressing?: Addressing | undefined
  readonly caFile?: Given | undefined
}

export interface S3Settings extends ServerSettings {
  /** Undefined if AWS's credential provider chain has to find the credentials. */
  readonly credentials: AwsCredentials | undefined
  /** The headers that choose the storage class and the encryption of new objects. */
  readonly objectHeaders: Readonly<Record<string, string>>
}

const ADDRESSINGS = ['auto', 'path', 'virtual'] as const
const ENCRYPTIONS = ['AES256', 'aws:kms', 'aws:kms:dsse'] as const
/** Objects of these storage classes cannot be read until they are restored. */
const ARCHIVES = ['GLACIER', 'DEEP_ARCHIVE']

/** Reads a variable and trims it, since `echo` and CRLF files leave white space after a value. */
export function variable(variables: Variables, name: string): Given | undefined {
  const text = variables[name]?.trim()
  return text ? { text, source: name } : undefined
}

/** @throws CassioError CASSIO_CONFIG */
export function readSettings(variables: Variables): S3Settings {
  const read = (name: string): Given | undefined => variable(variables, name)
  const region = (read('AWS_REGION') ?? read('AWS_DEFAULT_REGION'))?.text
  if (region !== undefined && !isRegion(region)) {
    refuse('AWS_REGION is not a region', 'Write it like eu-west-1.')
  }
  return {
    endpoint: parseEndpoint(read('AWS_ENDPOINT_URL_S3') ?? read('AWS_ENDPOINT_URL')),
    region,
    addressing: parseAddressing(read('CASSIO_S3_ADDRESSING')),
    caFile: read('AWS_CA_BUNDLE'),
    credentials: credentialsOf((name) => read(name)?.text),
    objectHeaders: {
      ...storageHeaders(read('CASSIO_S3_STORAGE_CLASS')),
      ...encryptionHeaders(read('CASSIO_S3_ENCRYPTION'), read('CASSIO_S3_KMS_KEY')),
    },
  }
}

/** @throws CassioError CASSIO_CONFIG */
export function parseEndpoint(given: Given | undefined): URL | undefined {
  if (given === undefined) return undefined
  const { text, source } = given
  if (/^https?:\/\/[^@?#]+$/i.test(text) && URL.canParse(text)) return new URL(text)
  return refuse(`${source} is not the address of a server`, 'Write it as https://HOST:PORT.')
}

/** @throws CassioError CASSIO_CONFIG */
export function parseAddressing(given: Given | undefined): Addressing | undefined {
  return given && oneOf(ADDRESSINGS, given)
}

/**
 * Validates a region. The region becomes part of a host name. Without this check, a server could
 * report a crafted region and so send our requests to another host.
 */
export function isRegion(text: string): boolean {
  return /^[\w-]{1,40}$/.test(text)
}

export function refuse(message: string, advice: string): never {
  throw new CassioError('CASSIO_CONFIG', message, { advice })
}

function credentialsOf(read: (name: string) => string | undefined): AwsCredentials | undefined {
  const [accessKeyId, secretAccessKey] = [read('AWS_ACCESS_KEY_ID'), read('AWS_SECRET_ACCESS_KEY')]
  if (accessKeyId === undefined && secretAccessKey === undefined) return undefined
  if (accessKeyId === undefined || secretAccessKey === undefined) {
    refuse('only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set', 'Set both, or none.')
  }
  const sessionToken = read('AWS_SESSION_TOKEN')
  return { accessKeyId, secretAccessKey, ...(sessionToken !== undefined && { sessionToken }) }
}

/** Returns the storage class header. Unknown classes are allowed: servers define their own. */
function storageHeaders(given: Given | undefined): Record<string, string> {
  if (given === undefined) return {}
  const { text, source } = given
  const advice = 'Choose a class whose objects can be read immediately, such as STANDARD_IA.'
  if (!/^[\w.-]+$/.test(text)) refuse(`${source} is not the name of a storage class`, advice)
  if (ARCHIVES.includes(text.toUpperCase())) {
    refuse(`${source} is ${text}, but each object is read back after it was written`, advice)
  }
  return { 'X-Amz-Storage-Class': text }
}

function encryptionHeaders(
  given: Given | undefined,
  key: Given | undefined,
): Record<string, string> {
  const kind = given ? oneOf(ENCRYPTIONS, given) : key && 'aws:kms'
  if (kind === undefined) return {}
  const headers = { 'X-Amz-Server-Side-Encryption': kind }
  if (key === undefined) return headers
  if (kind === 'AES256') refuse(`AES256 takes no ${key.source}`, 'Unset it, or choose aws:kms.')
  if (!/^[!-~]+$/.test(key.text)) {
    refuse(`${key.source} does not name a key`, "Give the key's id, alias or ARN.")
  }
  return { ...headers, 'X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id': key.text }
}

function oneOf<Word extends string>(words: readonly Word[], { text, source }: Given): Word {
  const word = words.find((each) => each.toLowerCase() === text.toLowerCase())
  return word ?? refuse(`${source} is ${JSON.stringify(text)}`, `Choose from ${words.join(', ')}.`)
}
