/** Keys with JSON values that compress as real ones do. A pair has about 200 bytes. */
const { createHash } = require('node:crypto')

const keyOf = (index) => `order/${String(index).padStart(10, '0')}`

const noiseOf = (index, bytes) =>
  createHash('shake128', { outputLength: bytes }).update(String(index)).digest()

function jsonOf(index) {
  const noise = noiseOf(index, 20)
  const line = { article: noise.readUInt16BE(8) % 10_000, pieces: noise[10] % 9 }
  return JSON.stringify({
    id: noise.toString('hex', 0, 8),
    buyer: `buyer-${noise.readUInt32BE(11) % 1e6}@example.com`,
    state: ['new', 'packed', 'delivered'][noise[15] % 3],
    lines: [{ ...line, cents: noise.readUInt32BE(16) % 1e5, currency: 'EUR' }],
    placedAt: new Date(1.8e12 + index * 131).toISOString(),
  })
}

module.exports = { jsonOf, keyOf, noiseOf }
