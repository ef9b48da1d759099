/** The vectors of the benchmark `vectors`, and their true neighbours. */
const { createHash } = require('node:crypto')
const { existsSync, readFileSync } = require('node:fs')
const { homedir } = require('node:os')
const { join } = require('node:path')

const CACHE = process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache')
const FILE = join(CACHE, 'cassiopeia/embeddings/wordnet-minilm.f32')
const WIDTH = 384
/** The first embeddings are only queries. */
const QUERIES = 2_000

function readEmbeddings() {
  if (!existsSync(FILE)) throw new Error('first run: sh bench/queries/embeddings/make.sh')
  const { buffer, byteOffset, length } = readFileSync(FILE)
  return new Float32Array(buffer, byteOffset, Math.floor(length / 4))
}

/** @param {number} count */
function noise(count) {
  const bytes = createHash('shake128', { outputLength: (QUERIES + count) * WIDTH }).digest()
  return Float32Array.from(bytes, (byte) => byte - 127.5)
}

/**
 * @param {Float32Array} a
 * @param {Float32Array} b
 */
function dot(a, b) {
  let sum = 0
  for (let at = 0; at < a.length; at++) sum += a[at] * b[at]
  return sum
}

/**
 * Returns `queries`, `vectorOf(row)`, and a sentence about their `origin`.
 * @param {{ count: number, dimensions: number, similarity: string, isSmall: boolean }} options
 */
function loadVectors({ count, dimensions, similarity, isSmall }) {
  if (dimensions % WIDTH !== 0) throw new Error(`--dimensions must be a multiple of ${WIDTH}`)
  const all = isSmall ? noise(count) : readEmbeddings()
  const stored = Math.floor(all.length / WIDTH) - QUERIES
  /**
   * @param {number} n
   * @param {number} first
   * @param {number} size
   */
  const make = (n, first, size) => {
    const vector = new Float32Array(dimensions)
    const lap = Math.floor(n / size)
    for (let part = 0; part * WIDTH < dimensions; part++) {
      const a = WIDTH * (first + ((n + part * 499) % size))
      const b = WIDTH * (first + ((n + part * 499 + lap * 1_009) % size))
      for (let at = 0; at < WIDTH; at++) vector[part * WIDTH + at] = all[a + at] + all[b + at]
    }
    const length = similarity === 'cosine' ? 1 : 5 + ((n * 0.618034) % 1) * 10
    const factor = length / Math.sqrt(dot(vector, vector))
    for (let at = 0; at < dimensions; at++) vector[at] *= factor
    return vector
  }
  const origin = [
    isSmall
      ? 'The vectors are noise.'
      : "The vectors are embeddings of WordNet's definitions by all-MiniLM-L6-v2 (its 8-bit ONNX build).",
    count > stored && `Beyond the first ${stored.toLocaleString('en')}, each is the sum of two.`,
    dimensions > WIDTH && `Each joins ${dimensions / WIDTH} unrelated embeddings end to end.`,
    similarity !== 'cosine' && 'They are scaled to lengths from 5 to 15.',
  ]
  return {
    queries: Array.from({ length: QUERIES }, (_, n) => make(n, 0, QUERIES)),
    /** @param {number} row */
    vectorOf: (row) => make(row, QUERIES, stored),
    origin: origin.filter(Boolean).join(' '),
  }
}

/**
 * Compares all rows. Returns for each test of a row and each query the set of the best rows.
 * @param {object} options
 * @param {number} options.count
 * @param {string} options.similarity
 * @param {(row: number) => Float32Array} options.vectorOf
 * @param {Float32Array[]} options.queries
 * @param {((row: number) => boolean)[]} options.tests
 * @param {number} options.limit
 */
function trueNeighbours({ count, similarity, vectorOf, queries, tests, limit }) {
  /** @type {{ row: number, score: number }[][][]} */
  const best = tests.map(() => queries.map(() => []))
  for (let row = 0; row < count; row++) {
    const vector = vectorOf(row)
    const offset = similarity === 'euclidean' ? dot(vector, vector) / 2 : 0
    const passed = best.filter((_, at) => tests[at](row))
    for (let query = 0; query < queries.length; query++) {
      const score = dot(vector, queries[query]) - offset
      for (const lists of passed) {
        if (lists[query].length === limit && score <= lists[query][limit - 1].score) continue
        lists[query].push({ row, score })
        lists[query].sort((a, b) => b.score - a.score).splice(limit)
      }
    }
  }
  return best.map((lists) => lists.map((list) => new Set(list.map(({ row }) => row))))
}

module.exports = { loadVectors, trueNeighbours }
