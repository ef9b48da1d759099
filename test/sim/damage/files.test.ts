import { IS_DEEP } from '../../tiers'
import { DAMAGES, damageFile } from './damages'
import { Scene } from './scene'

/** Each kind of file in a data directory, and what a node must get back if that file is damaged. */
const KINDS: Readonly<Record<string, 'replicas' | 'blocks' | 'votes' | 'its id' | ''>> = {
  'commit-log/N.log': 'replicas',
  MANIFEST: 'replicas',
  promises: 'replicas',
  repair: 'replicas',
  'repair-keyspaces': 'replicas',
  keyspaces: 'replicas',
  'tables/N.table': 'blocks',
  'tables/N.values': 'blocks',
  raft: 'votes',
  identity: '',
  'cluster-map': '',
  clock: '',
  'clock.entries': '',
  purged: '',
  mark: '',
  'mark.recent': '',
  'hints/ID/N.hints': '',
  spare: '',
  LOCK: '',
}

const IN_CI = [
  'commit-log/N.log truncate',
  'raft older',
  'cluster-map flip',
  'identity delete',
  'tables/N.values delete',
]

const kindOf = (path: string) =>
  path
    .replace('/data/', '')
    .replace(/[0-9a-f-]{36}/, 'ID')
    .replace(/\d{6,}/, 'N')
    .replace(/\.aside$/, '')

const CASES = Object.keys(KINDS)
  .flatMap((kind) => DAMAGES.map((damage) => [kind, damage] as const))
  .filter((each) => IS_DEEP || IN_CI.includes(each.join(' ')))

test.each(CASES)('damage: %s, %s: no wrong answer, and the node repairs itself', (kind, damage) =>
  Scene.run(async (scene) => {
    await scene.prepare()
    const paths = scene.disk.paths().sort()
    expect(new Set(paths.map(kindOf))).toEqual(new Set(Object.keys(KINDS)))
    const path = paths.findLast((each) => kindOf(each) === kind && !each.endsWith('.aside'))!
    damageFile(scene.disk, path, damage, scene.older, 0.3)
    const error = await scene.restart()
    expect(error).toBeUndefined()
    await scene.expectRepair()
    expect(scene.lost).toBe(KINDS[kind])
    if (damage === 'flip' && KINDS[kind] !== '') {
      expect(scene.disk.paths().some((each) => each.startsWith(`${path}.damaged-`))).toBe(true)
    }
  }),
)
