import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'

/** Reads PEM as people save it, and says what is wrong with it. OpenSSL's own errors do not. */

/** Returns the text without byte order marks, indentation and carriage returns. */
export function pemText(given: string | Uint8Array): string {
  const text = typeof given === 'string' ? given : Buffer.from(given).toString('latin1')
  // PEM is ASCII. So dropping zeros and marks decodes UTF-16 in either byte order, also where
  // files with different encodings were joined.
  return text.replace(/[^\n\r -~]/g, '').replace(/ *(\r\n?|\n) */g, '\n')
}

/**
 * @param what The subject of an error message.
 * @returns all certificates in the text, at least one.
 */
export function readCertificates(given: string | Uint8Array, what: string): X509Certificate[] {
  const text = pemText(given)
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g) ?? []
  if (blocks.length === 0) throw new Error(`${what} contains no certificate: ${insteadOf(text)}`)
  if (blocks.length !== text.split('-----BEGIN CERTIFICATE').length - 1) {
    throw new Error(`${what} contains a certificate that is cut off`)
  }
  try {
    return blocks.map((block) => new X509Certificate(block))
  } catch (cause) {
    throw new Error(`${what} contains a damaged certificate`, { cause })
  }
}

/** @param what The subject of an error message. */
export function readPrivateKey(given: string | Uint8Array, what: string): KeyObject {
  const text = pemText(given)
  if (/BEGIN ENCRYPTED|Proc-Type: 4,ENCRYPTED/.test(text)) {
    throw new Error(`${what} has a passphrase; remove it with: openssl pkey -in KEY -out NEW`)
  }
  if (!text.includes('PRIVATE KEY-----')) {
    throw new Error(`${what} contains no private key: ${insteadOf(text)}`)
  }
  try {
    return createPrivateKey(text)
  } catch (cause) {
    throw new Error(`${what} contains a damaged private key`, { cause })
  }
}

/** Reads a certificate with those that follow it, and checks that the key belongs to it. */
export function readCertifiedKey(
  cert: string | Uint8Array,
  key: string | Uint8Array,
): { certificate: X509Certificate; chain: X509Certificate[]; privateKey: KeyObject } {
  const chain = readCertificates(cert, 'cert')
  const privateKey = readPrivateKey(key, 'key')
  const certificate = chain[0]!
  if (!certificate.checkPrivateKey(privateKey)) {
    throw new Error('the key does not belong to the certificate')
  }
  return { certificate, chain, privateKey }
}

function insteadOf(text: string): string {
  const label = /-----BEGIN ([A-Z\d ]{1,40})-----/.exec(text)?.[1]
  if (label !== undefined) return `it has "BEGIN ${label}", and may be cut off or the wrong file`
  if (text.trim() === '') return 'it is empty'
  if (/^[\w./\\:~ -]{1,200}\.(crt|pem|key|cer)$/.test(text))
    return 'it is a path; pass the contents'
  return 'it is not PEM, which has a line "-----BEGIN"; openssl converts DER and PKCS #12'
}
