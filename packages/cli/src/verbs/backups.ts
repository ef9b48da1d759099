import { CLUSTER_OPTION, KEY_FILE_OPTION, UNENCRYPTED_OPTION } from './backup-options'
import type { Verb } from './verb'

export const backups: Verb = {
  name: 'backups',
  summary: 'list the points of backups, or read them all back',
  operands: [{ name: 'ADDRESS' }],
  options: [
    KEY_FILE_OPTION,
    UNENCRYPTED_OPTION,
    CLUSTER_OPTION,
    { name: 'verify', summary: 'read and check every byte' },
  ],
  examples: ['backups s3://acme/db --key-file backup.key', 'backups /backup/db --verify'],
  notes:
    'Needs no cluster. Without --verify it checks the manifests, and that their packs are there. ' +
    'The exit code is 1 if a point cannot be restored.',
  takesConsistency: false,
  isOffline: () => true,
  run(call) {
    const { listPoints } = require('./backup/list-points') as typeof import('./backup/list-points')
    return listPoints(call)
  },
}
