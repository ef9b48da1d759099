import { createECDH, createPrivateKey, createPublicKey, scrypt } from 'node:crypto'
import type { CertifiedKey } from '../../ports/tls'
import { authorityName, certify, nodeSubject } from './certificates'
import { type Issuer, NEVER_MS, newIssuer, writeCertificate } from './x509'

/**
 * The CA that is derived from a secret. Its private key is scrypt(secret) as a P-256 key, and its
 * name and dates are fixed. So all copies of its certificate differ only in serial number and
 * signature, and any copy verifies what any holder of the secret has signed.
 *
 * Clients keep that certificate for years: nothing in this derivation may ever change.
 */

const SALT = 'cassiopeia 1 certificate authority'
const COST = Object.freeze({ N: 16_384, r: 8, p: 1 })
/** The order of the curve P-256. A private key is a number from 1 to `ORDER` - 1. */
const ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n
/** 16 bytes more than a key, so that reducing modulo `ORDER` adds no bias (FIPS 186-5, A.2.1). */
const DERIVED_BYTES = 48
/** A derived key is cached this long, so that nodes starting in one process derive it once. */
const KEPT_MS = 10_000

const recent = new Map<string, Promise<Issuer>>()

/** The certificate of each secret's CA, as PEM: the contents of `ca.crt`. */
export async function secretAuthorities(secrets: readonly string[]): Promise<string> {
  const issuers = await Promise.all([...new Set(secrets)].map(issuerFor))
  const certificates = issuers.map((issuer) => {
    const publicKey = createPublicKey(issuer.privateKey)
    const commonName = authorityName(publicKey)
    return writeCertificate(
      { role: 'authority', commonName, names: [], publicKey, fromMs: 0, toMs: NEVER_MS },
      issuer,
    )
  })
  return certificates.join('')
}

/** See `Tls.issue`. */
export async function issueBySecret(
  secret: string,
  names: readonly string[],
  fromMs: number,
  toMs: number,
): Promise<CertifiedKey> {
  return certify(await issuerFor(secret), { ...nodeSubject(names), fromMs, toMs })
}

function issuerFor(secret: string): Promise<Issuer> {
  let issuer = recent.get(secret)
  if (issuer === undefined) {
    issuer = derive(secret)
    recent.set(secret, issuer)
    setTimeout(() => recent.delete(secret), KEPT_MS).unref()
  }
  return issuer
}

async function derive(secret: string): Promise<Issuer> {
  const derived = await new Promise<Buffer>((resolve, reject) => {
    scrypt(secret, SALT, DERIVED_BYTES, COST, (error, bytes) =>
      error === null ? resolve(bytes) : reject(error),
    )
  })
  const number = (BigInt(`0x${derived.toString('hex')}`) % (ORDER - 1n)) + 1n
  const scalar = Buffer.from(number.toString(16).padStart(64, '0'), 'hex')
  const curve = createECDH('prime256v1')
  curve.setPrivateKey(scalar)
  const point = curve.getPublicKey()
  const [x, y] = [point.toString('base64url', 1, 33), point.toString('base64url', 33)]
  const key = { kty: 'EC', crv: 'P-256', d: scalar.toString('base64url'), x, y }
  const privateKey = createPrivateKey({ key, format: 'jwk' })
  const publicKey = createPublicKey(privateKey)
  return newIssuer(authorityName(publicKey), publicKey, privateKey)
}
