import { ClientAccount, ClientBudget } from '../../../src/base/transport/client-budget'

const KIB = 1024

function accounts(count: number): [ClientBudget, ...ClientAccount[]] {
  const budget = new ClientBudget(1024 * KIB, 'things', 'thingBytesMax')
  return [budget, ...Array.from({ length: count }, () => new ClientAccount(budget))]
}

describe('client budget', () => {
  test('client budget: one account asks for more than half: refused, and nothing is taken', () => {
    const [, account] = accounts(1)
    account!.take(512 * KIB, 'ask for less')
    const message =
      "the things of one client may take 524288 bytes; ask for less, or raise the node's thingBytesMax"
    expect(() => account!.take(1, 'ask for less')).toThrow(
      expect.objectContaining({ code: 'CASSIO_INVALID', message }),
    )
    expect(account!.bytes).toBe(512 * KIB)
  })

  test('client budget: used up by others: little still fits, and more once they give back', () => {
    const [budget, first, second, third, last] = accounts(4)
    first!.take(512 * KIB, '')
    second!.take(512 * KIB, '')
    third!.take(48 * KIB, '')
    expect(budget.bytes).toBe(budget.bytesMax)
    last!.take(16 * KIB, '')
    expect(() => last!.take(1, '')).toThrow(expect.objectContaining({ code: 'CASSIO_OVERLOADED' }))
    first!.give(512 * KIB)
    last!.take(1, '')
    for (const account of [second!, third!, last!]) account.give(account.bytes)
    expect(budget.bytes).toBe(0)
  })
})
