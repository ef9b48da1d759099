import type { Verb } from '../verb'
import { CLUSTER_OPTION, KEY_FILE_OPTION, UNENCRYPTED_OPTION } from './backup-options'

export const restore: Verb = {
  name: 'restore',
  summary: 'write the keyspaces, keys, tables, files and users of a backup into a cluster',
  operands: [{ name: 'ADDRESS', optional: true }],
  options: [
    KEY_FILE_OPTION,
    UNENCRYPTED_OPTION,
    CLUSTER_OPTION,
    {
      name: 'at',
      value: 'TIME',
      summary:
        'the last restore point before this: 10m (ago), or 2026-12-18T16:30Z (default: the latest)',
    },
    { name: 'keyspace', value: 'NAME', summary: 'only this keyspace, and no users' },
    { name: 'table', value: 'KEYSPACE.TABLE', summary: 'only this CQL table' },
    {
      name: 'as',
      value: 'NAME',
      summary: "with --keyspace or --table: the keyspace's name in the cluster",
    },
    {
      name: 'rf',
      value: 'REPLICAS',
      summary: 'for keyspaces that are created: 3, or east=3,west=3 (default: as saved)',
    },
    {
      name: 'rename-datacenters',
      value: 'NAMES',
      summary: 'for keyspaces that are created: OLD=NEW, as in east=north,west=south',
    },
    { name: 'home-only', summary: 'do not wait for datacenters other than the home datacenters' },
    { name: 'prefix', value: 'PREFIX', summary: 'only keys that begin with this', isData: true },
    {
      name: 'missing',
      summary: 'only add the keys and files that the cluster lacks; change and delete nothing',
    },
    { name: 'dry-run', summary: 'only count what would be added, changed and deleted' },
    { name: 'yes', summary: 'do not ask for confirmation, for scripts' },
    {
      name: 'accept',
      summary: "take the plan's proposals for the cluster, restore point and replicas",
    },
    { name: 'once', summary: 'for jobs: restore only into a new cluster, and only once' },
    { name: 'skip-users', summary: 'leave out the users of the backup' },
    { name: 'skip-fences', summary: 'write the keys without their fences' },
    { name: 'ignore-space', summary: 'begin even if the disks seem too small' },
    { name: 'to', value: 'FILE', summary: 'write the keys to an export instead; needs no cluster' },
    { name: 'cancel', summary: 'give up an unfinished restore, and keep the data as it is' },
  ],
  examples: [
    'restore s3://acme/db --key-file backup.key',
    'restore s3://acme/db --at 10m --prefix user/ --missing',
    'restore s3://acme/db --keyspace shop --as shop-before --at 1h',
    'restore s3://acme/db --table shop.orders --at 10m',
    'restore /backup/db --at 2026-12-18T16:30Z --to old.jsonl.gz',
  ],
  notes:
    'The cluster may have any size. The command shows one plan with all that must be decided, ' +
    'and with what it would add, change and delete, and asks. The exit code is 1 if files, ' +
    'collections or keyspaces have not come back. A restore is not atomic: ' +
    'stop the writers, unless you use --missing. ' +
    'To continue an interrupted restore, repeat its command, on any machine.',
  takesConsistency: false,
  isWrite: true,
  endsInOrder: true,
  isOffline: (input) => input.flag('to'),
  run(call) {
    const { runRestore } = require('./run-restore') as typeof import('./run-restore')
    return runRestore(call)
  },
}
