import { KeyspaceLedger, type KeyspaceWrite } from './keyspace-ledger'

function made() {
  const rules: string[] = []
  const ledger = new KeyspaceLedger((rule) => rules.push(rule))
  const first = ledger.create('red', 0)
  first.purgedMs = 100
  const second = ledger.create('red', 200)
  const add = (value: string, more: Partial<KeyspaceWrite>) =>
    ledger.add({ name: 'red', key: 'k', value, seen: first, endMs: 50, isKept: true, ...more })
  return { rules, ledger, first, second, add }
}

describe('checkers: keyspaces', () => {
  test('checkers: a value of another keyspace, key or client breaks the isolation', () => {
    const { rules, ledger, first, add } = made()
    add('a', {})
    ledger.judge('red', 'k', 'a', first)
    expect(rules).toEqual([])
    ledger.judge('blue', 'k', 'a', undefined)
    ledger.judge('red', 'other', 'a', first)
    ledger.judge('red', 'k', 'b', first)
    expect(rules).toEqual(new Array(3).fill('keyspace-isolation'))
  })

  test('checkers: a new keyspace may have a write that was under way, but no earlier one', () => {
    const { rules, ledger, second, add } = made()
    add('late', { endMs: 250 })
    add('early', {})
    ledger.judge('red', 'k', 'late', second)
    expect(rules).toEqual([])
    ledger.judge('red', 'k', 'early', second)
    expect(rules).toEqual(['purged-returns'])
  })

  test('checkers: a keyspace must keep the acknowledged writes that are certain to be its own', () => {
    const { ledger, second, add } = made()
    add('a', { key: 'certain', seen: second, endMs: 300 })
    add('b', { key: 'unacknowledged', seen: second, endMs: 300, isKept: false })
    add('c', { key: 'perhaps in the first', endMs: 300 })
    expect(ledger.keptIn(second)).toEqual(['certain'])
  })
})
