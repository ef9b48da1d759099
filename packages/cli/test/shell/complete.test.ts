import { CONSISTENCY_LEVELS } from '@cassiopeia/protocol'
import { complete } from '../../src/shell/complete'

describe('complete: candidates', () => {
  test.each<[string, string[], string]>([
    ['ge', ['get '], 'ge'],
    ['  ge', ['get '], 'ge'],
    ['GE', ['get '], 'GE'],
    ['ex', ['exists ', 'explain ', 'export ', 'exit '], 'ex'],
    ['get k', [], 'k'],
    ['get k --con', ['--consistency '], '--con'],
    ['get k --consistency q', ['QUORUM '], 'q'],
    ['get k --consistency ', CONSISTENCY_LEVELS.map((level) => `${level} `), ''],
    ['get k --consistency l', ['LOCAL_ONE ', 'LOCAL_QUORUM '], 'l'],
    ['keyspace s', ['shop '], 's'],
    ['get k --keyspace ', ['default ', 'shop '], ''],
    ['set k v --as j', ['json '], 'j'],
    ['set k v --ttl ', [], ''],
    ['get k --json --js', [], '--js'],
    ['where k --con', [], '--con'],
    ['rep', ['repair '], 'rep'],
    ['repair --pa', ['--partition '], '--pa'],
    ['consistency a', ['ALL '], 'a'],
    ['consistency ALL ', [], ''],
    ['timing o', ['on ', 'off '], 'o'],
    ['help sc', ['scan '], 'sc'],
    ['quit ', [], ''],
    ['frobnicate --', [], '--'],
  ])('%j: offers %j', (line, candidates, replaced) => {
    expect(complete(line, ['default', 'shop'])).toEqual([candidates, replaced])
  })

  test('nothing typed: offers every word of the shell', () => {
    expect(complete('')[0]).toEqual(expect.arrayContaining(['get ', 'set ', 'help ', 'timing ']))
  })
})
