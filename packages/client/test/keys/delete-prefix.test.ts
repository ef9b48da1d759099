import { CassioError } from '@cassiopeia/protocol'
import { deleteKeys } from '../../src/keys/batch'

test('deletePrefix: a delete fails: the error keeps its advice and details', async () => {
  async function* keys() {
    yield* [Buffer.from('a'), Buffer.from('b')]
  }
  const details = { advice: 'Start a node.', required: 2, received: 1 }
  const del = async (key: Buffer) => {
    if (`${key}` === 'b') throw new CassioError('CASSIO_UNAVAILABLE', 'too few', details)
  }
  await expect(deleteKeys(keys(), 1, del, undefined)).rejects.toMatchObject({
    ...details,
    message: '1 keys were deleted, then: too few',
    applied: 'unknown',
  })
})
