import { readFile } from 'node:fs/promises'
import { basename } from 'node:path'
import { pipeline } from '@huggingface/transformers'
import cassandra from 'cassandra-driver'

const SCHEMA = [
  `CREATE KEYSPACE IF NOT EXISTS search
     WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}`,
  `CREATE TABLE IF NOT EXISTS search.paragraphs (
     file text, position int, body text, embedding vector<float, 384>,
     PRIMARY KEY (file, position))`,
  `CREATE INDEX IF NOT EXISTS ON search.paragraphs (embedding) USING 'sai'`,
]

const [command, ...words] = process.argv.slice(2)
if (!['add', 'find'].includes(command) || words.length === 0) {
  console.error('usage: node search.js add FILE… | find QUESTION')
  process.exit(2)
}

const model = await pipeline('feature-extraction', 'Xenova/all-MiniLM-L6-v2', { dtype: 'q8' })
const embed = async (text) => (await model(text, { pooling: 'mean', normalize: true })).data

const [host, port] = (process.env.CASSIO_CONTACT ?? '127.0.0.1:9000').split(/[:,]/)
const client = new cassandra.Client({
  contactPoints: [host],
  protocolOptions: { port: Number(port) },
  localDataCenter: 'dc1',
})
const execute = (statement, ...values) => client.execute(statement, values, { prepare: true })

/** Replaces the paragraphs of the file with this name. */
async function add(path) {
  const file = basename(path)
  const paragraphs = (await readFile(path, 'utf8')).split(/\n\s*\n/).filter((p) => p.length > 60)
  await execute('DELETE FROM search.paragraphs WHERE file = ?', file)
  const insert = 'INSERT INTO search.paragraphs (file, position, body, embedding) VALUES (?,?,?,?)'
  for (const [position, body] of paragraphs.entries()) {
    await execute(insert, file, position, body, await embed(body))
  }
  console.log(`${file}: ${paragraphs.length} paragraphs`)
}

async function find(question) {
  const vector = await embed(question)
  const select = `SELECT file, body, similarity_cosine(embedding, ?) AS score
    FROM search.paragraphs ORDER BY embedding ANN OF ? LIMIT 3`
  for (const { file, body, score } of await execute(select, vector, vector)) {
    console.log(`${score.toFixed(2)} ${file}: ${body.replace(/\s+/g, ' ').slice(0, 160)}`)
  }
}

try {
  for (const statement of SCHEMA) await client.execute(statement)
  if (command === 'find') await find(words.join(' '))
  else for (const path of words) await add(path)
} finally {
  await client.shutdown()
}
