import type { VerbOption } from '../verb'

/** Options that the verbs backup, backups and restore share. */

export const KEY_FILE_OPTION: VerbOption = Object.freeze({
  name: 'key-file',
  value: 'FILE',
  summary: 'the key of the backups, as cassio secret prints it (env: CASSIO_BACKUP_KEY_FILE)',
})

export const UNENCRYPTED_OPTION: VerbOption = Object.freeze({
  name: 'unencrypted',
  summary: 'the backups have no key',
})

export const CLUSTER_OPTION: VerbOption = Object.freeze({
  name: 'cluster',
  value: 'ID',
  summary:
    "a cluster's id or its beginning, if the address has several; ID.2 for its second timeline",
})
