import type { ItemsAnswer, StageAnswer } from '@cassiopeia/protocol'
import { storedList } from '@cassiopeia/server'
import type { Login } from '../../../src/cluster/access/login'
import { grant, withAccess } from '../../cluster/access/support'

const FORBIDDEN = { code: 'CASSIO_FORBIDDEN' }

test("grants: another key's cursor, id or generation: opens nothing of that key", () =>
  withAccess(
    async (world) => {
      await world.add('ann', grant('read', 'own'), grant('write', 'own'), grant('read', 'shown'))
      const ann = await world.logIn('ann')
      const stage = (key: string, step: object, login?: Login) =>
        world.call<StageAnswer>(
          'stage',
          { key: Buffer.from(key), id: Buffer.of(1), ...step },
          login,
        )
      const items = (key: string, cursor?: string, login?: Login) => {
        const params = { key: Buffer.from(key), level: 'QUORUM', limit: 1, cursor }
        return world.call<ItemsAnswer>('items', params, login)
      }
      const append = { do: 'append', number: 0, page: storedList([Buffer.of(1), Buffer.of(2)]) }
      const commit = { do: 'commit', pages: 1, ...(await stage('other', append)) }

      for (const step of [append, commit, { do: 'discard' }]) {
        for (const key of ['other', 'shown']) {
          await expect(stage(key, step, ann)).rejects.toMatchObject(FORBIDDEN)
        }
      }
      await expect(stage('own', commit, ann)).rejects.toThrow(/are gone/)
      await stage('own', { ...commit, ...(await stage('own', append, ann)) }, ann)
      await stage('own', { do: 'discard' }, ann)
      await stage('other', commit)

      const { next } = await items('other')
      expect(next).toBeDefined()
      await expect(items('other', next, ann)).rejects.toMatchObject(FORBIDDEN)
      expect(await items('own', next, ann)).toEqual({ isChanged: true })
    },
    { nodes: 1 },
  ))
