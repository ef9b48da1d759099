import type { EndpointState } from '../../../src/cluster/gossip/endpoint-state'
import { UnchangedShares, withKnownShares } from '../../../src/cluster/gossip/unchanged-shares'

const stateWith = (keyspaces?: string) => ({ load: { keyspaces } }) as EndpointState

test('gossip: shares of keyspaces stay the same: are seldom sent, and the receiver keeps them', () => {
  const sender = new UnchangedShares()
  let known: EndpointState | undefined
  let timesSent = 0
  for (const shares of [...new Array(20).fill('257=5'), undefined, '257=5', '257=6', '257=6']) {
    const sent = sender.omitFrom(stateWith(shares))
    if (sent.load.keyspaces === shares) timesSent += 1
    known = withKnownShares(sent, known)
    expect(known.load.keyspaces).toBe(shares)
  }
  expect(timesSent).toBe(5)
  sender.forget()
  expect(sender.omitFrom(stateWith('257=6'))).toEqual(stateWith('257=6'))
})
