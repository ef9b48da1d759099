/** Runs the statements of `cases.txt`, on a Cassandra or on nodes. */
const { readFileSync, writeFileSync } = require('node:fs')
const { join } = require('node:path')

const PATH = join(__dirname, 'cases.txt')
const CASE = /^(\w+): (.*)\n(?: {2}= (.*)\n)?(?: {2}! (.*)\n)?/gm

/**
 * @param cql The package `@cassiopeia/cql`, built or from its sources.
 * @param root The `username` and `password` of the first superuser.
 * @param connect Opens a `CqlConnection` with such a login.
 * @returns for each case its `name`, its `answer`, and what `cassandra` and `ours` should answer.
 */
async function runCases(cql, root, connect) {
  const { CqlError, CqlErrorCode } = cql
  const connections = new Map()
  const ask = async (user, text) => {
    const password = /^LOGIN (.*)/.exec(text)?.[1]
    if (password !== undefined || !connections.has(user)) {
      connections.get(user)?.close()
      const login = user === 'root' ? root : { username: user, password: password ?? user }
      connections.set(user, await connect(login))
    }
    return password ? 'ok' : describeResult(cql, await connections.get(user).query(text), root)
  }
  const results = []
  const cases = readFileSync(PATH, 'utf8').matchAll(CASE)
  for (const [, user, text, cassandra = 'ok', ours = cassandra] of cases) {
    const answer = await ask(user, text).catch((error) => {
      if (!(error instanceof CqlError)) throw error
      return Object.keys(CqlErrorCode).find((name) => CqlErrorCode[name] === error.code)
    })
    results.push({ name: `${user}: ${text}`, answer, cassandra, ours })
  }
  for (const connection of connections.values()) connection.close()
  return results
}

/** Leaves out the rows of the first superuser, whose name differs between the servers. */
function describeResult({ deserialize, typeText }, { kind, columns, rows }, { username }) {
  if (kind !== 'rows') return 'ok'
  const header = columns.map(({ name, type }) => `${name} ${typeText(type)}`).join(', ')
  const values = rows.map((row) => row.map((value, at) => deserialize(columns[at].type, value)))
  const others = values.filter(([first]) => first !== username)
  return `${columns[0].keyspace}.${columns[0].table} (${header}) ${JSON.stringify(others)}`
}

/** Writes the results of `runCases` into the file, as Cassandra's answers. */
function record(results) {
  const left = [...results]
  const text = readFileSync(PATH, 'utf8').replace(CASE, (...match) => {
    const [{ name, answer }, ours] = [left.shift(), match[4]]
    return `${name}\n${answer === 'ok' ? '' : `  = ${answer}\n`}${ours ? `  ! ${ours}\n` : ''}`
  })
  writeFileSync(PATH, text)
}

module.exports = { record, runCases }
