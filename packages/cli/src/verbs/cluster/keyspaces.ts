import type { Verb } from '../verb'

function load(): typeof import('./run-keyspaces') {
  return require('./run-keyspaces')
}

export const keyspace: Verb = {
  name: 'keyspace',
  summary: 'create, change, drop or show a keyspace',
  operands: [{ name: 'NAME' }],
  options: [
    { name: 'create', summary: 'create it, with the settings that are given' },
    { name: 'rf', value: 'N', summary: 'replicas of each key: 3, or east=3,west=3' },
    { name: 'home', value: 'DATACENTERS', summary: 'the datacenters that decide on QUORUM' },
    { name: 'level', value: 'LEVEL', summary: 'consistency of requests that name none, or none' },
    { name: 'ttl', value: 'DURATION', summary: 'time to live of sets that name none, or never' },
    { name: 'quota', value: 'SIZE', summary: 'refuse sets above this size: 50GiB, or none' },
    { name: 'hash-tags', summary: 'with --create: keep keys with the same {tag} together' },
    { name: 'wait', summary: 'wait until the data has moved to its new replicas' },
    { name: 'drop', summary: 'refuse all requests and free the name, but keep the data' },
    { name: 'undrop', summary: 'restore a dropped keyspace' },
    { name: 'as', value: 'NAME', summary: 'with --undrop: give it another name' },
    { name: 'purge', summary: 'delete the data of a dropped keyspace for good' },
    { name: 'yes', summary: 'do not ask before --drop --purge, for scripts' },
  ],
  examples: [
    'keyspace sessions --create --ttl 30m --quota 50GiB',
    'keyspace sessions --rf east=3,west=3 --level LOCAL_QUORUM',
    'keyspace sessions --drop',
    'keyspace sessions --purge',
  ],
  notes:
    'A keyspace is a set of keys with replicas and defaults of its own. Settings change while it ' +
    'serves, and those that are not given stay. Verbs on keys use it with --keyspace. Without ' +
    'options the command shows the keyspace, and the shell begins to use it.',
  takesConsistency: false,
  isWrite: true,
  run: (call) => load().runKeyspace(call),
}

export const keyspaces: Verb = {
  name: 'keyspaces',
  summary: 'list the keyspaces, with their settings and sizes',
  operands: [],
  options: [],
  examples: ['keyspaces'],
  notes:
    'The size is that of one copy of all live keys and values. It is estimated from samples if ' +
    'the keyspace is large, or is being written.',
  takesConsistency: false,
  run: (call) => load().runKeyspaces(call),
}
