import type { SimFileSystem } from '@cassiopeia/env'
import { type Copy, damageFile, putBack } from '../damage/damages'
import type { Harm } from './plan'

/** Damage to these files costs a replica nothing. */
const WITHOUT_DATA = /^\/data\/(raft|cluster-map|hints\/.*|LOCK|spare|recovery)$/

/** Damages a stopped node. @returns what was done, and whether it may have hit data. */
export function applyHarm(disk: SimFileSystem, harm: Harm, older: Copy) {
  if (harm.kind === 'snapshot') {
    putBack(disk, older)
    return { text: 'snapshot', hitsData: true }
  }
  // The watermarks in `mark.recent` are the evidence against the other files.
  const all = disk.paths().filter((path) => !path.endsWith('mark.recent'))
  const named = all.filter((path) => path.startsWith(`/data/${harm.file}`))
  const paths = named.length > 0 ? named : all
  const path = paths[Math.floor(harm.which * paths.length)]
  if (path === undefined) return { text: 'no file', hitsData: false }
  if (harm.kind === 'sector') {
    const usedBytes = disk.peek(path).findLastIndex((byte) => byte !== 0) + 1
    disk.breakSector(path, Math.floor(harm.where * usedBytes))
  } else damageFile(disk, path, harm.kind, older, harm.where)
  return { text: `${harm.kind} ${path}`, hitsData: !WITHOUT_DATA.test(path) }
}
