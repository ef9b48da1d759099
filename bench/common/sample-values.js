/**
 * Values of several kinds, for measuring compression. Packages and prose are real: they come from
 * this repository's lock file and manual. The others are generated. Each depends only on its index.
 */
const { readdirSync, readFileSync } = require('node:fs')
const { join } = require('node:path')
const { jsonOf, noiseOf } = require('./orders')

const ROOT = join(__dirname, '../..')
const GUIDES = join(ROOT, 'docs/guides')

const PARAGRAPHS = readdirSync(GUIDES)
  .filter((name) => name.endsWith('.md'))
  .flatMap((name) => readFileSync(join(GUIDES, name), 'utf8').split('\n\n'))
  .filter((paragraph) => /^[A-Z]/.test(paragraph))
const WORDS = PARAGRAPHS.join(' ').match(/\b[a-z]{2,}\b/g) ?? []
const PACKAGES = Object.entries(require('../../package-lock.json').packages).map(
  ([path, fields]) => ({ path, ...fields }),
)

/**
 * An order of about 700 bytes as JSON, with two UUIDs, two dates, an address, items and a note.
 * @param {number} index
 */
function orderOf(index) {
  const noise = noiseOf(index, 512)
  let at = 32
  /** @param {number} limit */
  const below = (limit) => {
    at += 4
    return noise.readUInt32BE(at) % limit
  }
  /** @param {number} count */
  const text = (count) => Array.from({ length: count }, () => WORDS[below(WORDS.length)]).join(' ')
  /** @param {number} from */
  const uuid = (from) =>
    noise.toString('hex', from, from + 16).replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  const date = () => new Date(1.7e12 + 7 * below(2 ** 32)).toISOString()
  const item = () => ({
    sku: `SKU-${below(1e6)}`,
    title: text(4),
    quantity: 1 + below(4),
    price: below(20_000) / 100,
  })
  return {
    id: uuid(0),
    customer: { id: uuid(16), name: text(2), email: `${text(1)}${below(999)}@${text(1)}.test` },
    status: ['open', 'paid', 'shipped'][below(3)],
    createdAt: date(),
    updatedAt: date(),
    address: {
      street: `${below(999)} ${text(2)}`,
      city: text(1),
      zip: `${10_000 + below(90_000)}`,
    },
    items: Array.from({ length: 1 + below(6) }, item),
    note: text(below(30)),
  }
}

/** @type {Record<string, (index: number) => unknown>} */
const SAMPLE_VALUES = {
  'orders as objects': orderOf,
  'npm packages as objects': (index) => PACKAGES[index % PACKAGES.length],
  'English prose': (index) => PARAGRAPHS[index % PARAGRAPHS.length],
  'short JSON text': jsonOf,
  'tokens in hex': (index) => noiseOf(index, 64).toString('hex'),
  'tokens in Base64': (index) => noiseOf(index, 192).toString('base64'),
  'random bytes': (index) => noiseOf(index, 180),
}

/**
 * The size of a value as its user sees it: that of its JSON if it is an object.
 * @param {unknown} value
 */
function sizeOf(value) {
  const isPlain = typeof value === 'string' || Buffer.isBuffer(value)
  return Buffer.byteLength(isPlain ? value : JSON.stringify(value))
}

module.exports = { SAMPLE_VALUES, sizeOf }
