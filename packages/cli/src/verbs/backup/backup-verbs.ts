import type { Verb } from '../verb'
import { CLUSTER_OPTION, KEY_FILE_OPTION, UNENCRYPTED_OPTION } from './backup-options'

export const backup: Verb = {
  name: 'backup',
  summary: 'save a snapshot of everything in S3 or a directory, once or on a schedule',
  operands: [{ name: 'ADDRESS' }],
  options: [
    KEY_FILE_OPTION,
    UNENCRYPTED_OPTION,
    {
      name: 'every',
      value: 'DURATION',
      summary: 'keep running, and save a restore point this often',
    },
    {
      name: 'keep',
      value: 'DURATION',
      summary: 'delete what is not needed to go back this far from the newest restore point',
    },
    { name: 'keyspace', value: 'NAME', summary: 'only this keyspace, at an address of its own' },
    { name: 'full', summary: 'begin a new chain with a full backup' },
    { name: 'start-over', summary: 'go on although the address has lost its earlier backups' },
    { name: 'files-in-place', summary: 'do not copy files that the nodes keep in a bucket' },
    { name: 'stop', summary: 'save nothing, and tell the cluster to expect no more backups there' },
  ],
  examples: [
    'backup s3://acme/db --key-file backup.key --every 5m --keep 14d',
    'backup /backup/db --unencrypted',
    'backup s3://acme/shop --key-file backup.key --keyspace shop',
  ],
  notes:
    'ADDRESS is s3://BUCKET/PREFIX or a directory; AWS_ variables name the server and the ' +
    'credentials. Without --keyspace, a restore point has all keyspaces that are not dropped. ' +
    'Once a day it saves everything, and otherwise only changes. With --every it goes ' +
    'on after failures, and ends with exit code 0 at SIGTERM. The exit code is 1 if the restore point ' +
    'lacks a file that is damaged in the cluster, or a keyspace whose replicas are down.',
  takesConsistency: false,
  isWrite: true,
  endsInOrder: true,
  endsByInterrupt: true,
  run(call) {
    const { runBackup } = require('./run-backup') as typeof import('./run-backup')
    return runBackup(call)
  },
}

export const backups: Verb = {
  name: 'backups',
  summary: 'list the restore points of backups, read them all back, or test a restore',
  operands: [{ name: 'ADDRESS' }],
  options: [
    KEY_FILE_OPTION,
    UNENCRYPTED_OPTION,
    CLUSTER_OPTION,
    { name: 'verify', summary: 'read and check every byte' },
    {
      name: 'test',
      summary: 'load the latest restore point into a temporary node, and compare it',
    },
    { name: 'skip-in-place', summary: 'do not look for the files of --files-in-place' },
  ],
  examples: [
    'backups s3://acme/db --key-file backup.key',
    'backups /backup/db --verify',
    'backups s3://acme/db --test',
  ],
  notes:
    'Needs no cluster. Without --verify it checks the manifests, and that their packs are there. ' +
    'The exit code is 1 if a restore point cannot be restored, or if the latest one is incomplete. ' +
    '--test needs space for all data in TMPDIR. If it reaches the cluster, cassio status shows ' +
    'when it last succeeded.',
  takesConsistency: false,
  endsInOrder: true,
  isOffline: (input) => !input.flag('test'),
  run(call) {
    if (call.input.flag('test')) {
      const { runTest } = require('./run-test') as typeof import('./run-test')
      return runTest(call)
    }
    const { listPoints } = require('./list-points') as typeof import('./list-points')
    return listPoints(call)
  },
}
