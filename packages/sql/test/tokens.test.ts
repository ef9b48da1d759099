import { KeyedRandom } from '@cassiopeia/env'
import { splitTokens, textOfTokens, tokenizeSql } from '@cassiopeia/protocol'
import { chooseSeed } from '../../../test/seed'
import { failure, inWorld } from './world'

const SEED = chooseSeed()
const PIECES = [';', "'", '"', '`', '[', ']', '--', '/*', '*/', '(', ')', '\n', ' ', '?', 'é', 'x']

const splitStatements = (sql: string) =>
  splitTokens(tokenizeSql(sql), ';', 0).map((tokens) => textOfTokens(sql, tokens))

test(`sql: texts and comments with any content: split as SQLite does (CASSIO_TEST_SEED=${SEED})`, () =>
  inWorld(async (world) => {
    const random = new KeyedRandom(SEED, 'tokens')
    const noise = () =>
      Array.from({ length: random.below(8) }, () => PIECES[random.below(PIECES.length)]).join('')
    for (let i = 0; i < 300; i += 1) {
      const [text, name] = [noise(), noise()]
      const comments = `/* ${noise().replaceAll('*/', '* ')} */ --${noise().replaceAll('\n', '')}\n`
      const sql = `SELECT ${comments}'${text.replaceAll("'", "''")}' "${name.replaceAll('"', '""')}"`
      expect(splitStatements(`${comments}${sql};${comments};${sql}`)).toEqual([sql, sql])
      const { columns, rows } = await world.sql.query({ sql: `${comments}${sql};${comments}` })
      expect([columns, rows]).toEqual([[name], [[text]]])
      expect(await failure(world.rows(`SELECT ${noise()}`))).toMatch(/^(no error|CASSIO_INVALID)/)
    }
  }))
