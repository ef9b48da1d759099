/** A run stalls while it writes a large collection, is cancelled, and then goes on. */
import { storedList } from '@cassiopeia/collections'
import { deepOnly } from '../../../../test/tiers'
import { Dispatcher } from '../../../client/src/dispatch/dispatcher'
import type { Internal } from '../../../kv/test/replication/transactions/internals'
import { SavedCollection } from '../../src/contents/saved-collection'
import { cancelRestores } from '../../src/restore/cancel-restores'
import { dataType, plantEndlessLease, SECRET, Site } from './world'

const { submit } = Dispatcher.prototype
const STEPS = ['append', 'commit']

afterEach(() => jest.restoreAllMocks())

/** @returns whether the run has written the collection after the cancel. */
async function writesLate(stall: string, step: string, keyspace: string): Promise<boolean> {
  await using site = await Site.start(1, { node: { secret: SECRET } })
  const { cluster } = site
  await site.run(site.client.keyspaces.create('shop'))
  const client = site.client.keyspace(keyspace)
  const staged = client.stage('list')
  await site.run(staged.append(dataType(storedList([Buffer.from('item')]))))
  await site.run(staged.commit())
  await site.backUp()
  await site.run(client.del('list'))
  jest.spyOn(SavedCollection.prototype, 'whole').mockResolvedValue(undefined)

  const { process, result } = site.begin()
  let steps = 0
  const stalled = new Promise<void>((resolve) => {
    jest.spyOn(Dispatcher.prototype, 'submit').mockImplementation(function (
      this: Dispatcher,
      call,
    ) {
      if ((call.body as Internal).method === 'stage' && STEPS[steps++] === step) {
        if (stall === 'frozen') process.pause()
        else cluster.simulation.cut('restore-1', 'node-0')
        resolve()
      }
      return submit.call(this, call)
    })
  })
  await site.run(stalled)
  await site.run(cancelRestores(site.client, cluster.clientPorts(), {}))
  const before = await site.run(client.has('list'))
  site.delayReports()
  process.resume()
  cluster.heal()
  await site.run(result.catch(() => {}))
  await cluster.advance(1_000)
  return (await site.run(client.has('list'))) !== before
}

describe.each(['frozen', 'cut off'])('restore: the run is %s', (stall) => {
  describe.each(STEPS)("at a collection's %s", (step) => {
    test.each(['shop', ...deepOnly('default')])(
      'in %s, and cancelled: the key stays as it is',
      async (name) => expect(await writesLate(stall, step, name)).toBe(false),
    )

    test('and its lease never ends: this planted bug is found', async () => {
      plantEndlessLease()
      expect(await writesLate(stall, step, 'shop')).toBe(true)
    })
  })
})
