/** cqlsh and DSBulk write a table to files, and `cassio import --table` must get the same rows. */
const assert = require('node:assert/strict')
const { join } = require('node:path')
const { toLiteral } = require('@cassiopeia/cql')
const { TYPES, createTables, insertLiterals } = require('./every-type')
const { QUICK_JAVA, folderOf, outputOf } = require('./programs')
const { startNodes, withServer } = require('./servers')
const { fail, runSuite } = require('./suite')

runSuite('table-files', ['cqlsh', 'dsbulk'], (cwd) =>
  withServer(startNodes(cwd), async (server) => {
    const session = await createTables(server, TYPES, ['source', 'target'])
    await insertLiterals(session, 'source', TYPES, ({ common }) => common)
    await session.query('INSERT INTO source (k, s) VALUES (1, 2)')
    await session.query('INSERT INTO source (k, c, a_frozen) VALUES (2, 0, {})')
    const rowsOf = async (table) => {
      const { columns, rows } = await session.query(`SELECT * FROM ${table}`)
      return rows.map((row) =>
        columns.map(({ name, type }, at) => `${name} ${toLiteral(type, row[at])}`),
      )
    }
    const check = async (file, ...flags) => {
      try {
        await session.query('DELETE FROM target WHERE k IN (0, 1, 2)')
        await server.cassio(['import', join(cwd, file), '--table', 'files.target', ...flags])
        assert.deepEqual(await rowsOf('target'), await rowsOf('source'))
        console.log(`passed: ${file}`)
      } catch (error) {
        fail(file, error.message)
      }
    }

    const input = `COPY files.source TO 'cqlsh.csv' WITH NUMPROCESSES = 1;
      COPY files.source TO 'cqlsh-header.csv' WITH NUMPROCESSES = 1 AND HEADER = true;\n`
    const cqlsh = join(folderOf('cqlsh'), 'bin/cqlsh')
    await outputOf(cqlsh, [server.hosts[0], `${server.port}`], { cwd, input })
    for (const file of ['cqlsh.csv', 'cqlsh-header.csv']) await check(file, '--format', 'cqlsh')

    // This version of DSBulk is older than vectors.
    for (const table of ['source', 'target'])
      await session.query(`ALTER TABLE ${table} DROP a_vector`)
    for (const format of ['csv', 'json']) {
      const args = [...QUICK_JAVA, '-cp', join(folderOf('dsbulk'), 'jars/*')]
      args.push('com.datastax.oss.dsbulk.runner.DataStaxBulkLoader', 'unload', '-c', format)
      args.push('-h', JSON.stringify(server.addresses), '-k', 'files', '-t', 'source')
      args.push('-url', `dsbulk-${format}`, '-maxRecords', '3', '--monitoring.jmx', 'false')
      await outputOf('java', args, { cwd })
      await check(`dsbulk-${format}`)
    }
  }),
)
