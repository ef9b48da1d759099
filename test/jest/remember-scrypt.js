/**
 * Makes `scryptSync` compute each hash once in a worker. Simulated clusters have the same ids and
 * passwords again and again, and a hash takes 50 ms on purpose. The function is pure, so tests see
 * no difference.
 */
const crypto = require('node:crypto')

const { scryptSync } = crypto
const hashes = new Map()

crypto.scryptSync = (...args) => {
  const key = JSON.stringify(args)
  if (!hashes.has(key)) hashes.set(key, scryptSync(...args))
  return Buffer.from(hashes.get(key))
}
