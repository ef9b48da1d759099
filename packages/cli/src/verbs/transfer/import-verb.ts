import { VALUE_TYPES } from '../keys/typed-value'
import type { Verb } from '../verb'
import { CASSANDRA_OPTIONS } from './cassandra-options'
import { LAYOUT_OPTIONS } from './layout-options'

export const importVerb: Verb = {
  name: 'import',
  summary: 'write the entries of a file (an export, a table or JSON), of Redis or of Cassandra',
  operands: [{ name: 'FILE', optional: true }],
  options: [
    { name: 'from', value: 'URL', summary: 'a running Redis or Cassandra, in place of FILE' },
    { name: 'key', value: 'COLUMN', summary: 'column or field with the keys (default key)' },
    {
      name: 'value',
      value: 'COLUMN',
      summary: 'column or field with the values (default: the whole row is the value)',
    },
    {
      name: 'as',
      value: 'TYPE',
      summary: 'type of the values in that column: text, json, bytes or base64 (default text)',
      choices: VALUE_TYPES,
    },
    { name: 'prefix', value: 'PREFIX', summary: 'add this before each key' },
    {
      name: 'ttl',
      value: 'DURATION',
      summary: 'time to live of values without an expiry: 60s, 1h30m, 7d',
    },
    {
      name: 'stamps',
      summary: 'write with the stamps in the file, so that newer versions in the cluster are kept',
    },
    { name: 'skip-fences', summary: 'write the keys of an export without their fences' },
    { name: 'verify', summary: 'compare the file with the cluster, and write nothing' },
    { name: 'extra', summary: 'with --verify: also list keys that only the cluster has' },
    { name: 'dry-run', summary: 'only read the file and list its bad rows; write nothing' },
    { name: 'resume', summary: 'continue an interrupted import of this file' },
    { name: 'unchecked', summary: 'accept an export that is cut off or was changed' },
    {
      name: 'format',
      value: 'FORMAT',
      summary:
        'export, csv or json (default: recognised from the file); with --table also cqlsh or dsbulk',
      choices: ['export', 'csv', 'json', 'cqlsh', 'dsbulk'],
    },
    {
      name: 'decimal',
      value: 'MARK',
      summary: 'with --table: point or comma, which decides what 1,234 means',
      choices: ['point', 'comma'],
    },
    {
      name: 'dates',
      value: 'ORDER',
      summary: 'with --table: dmy or mdy, which decides what 01/02/2026 means',
      choices: ['dmy', 'mdy'],
    },
    {
      name: 'columns',
      value: 'NAMES',
      summary: 'column names, for a table without a row of names: id,name,price',
    },
    ...LAYOUT_OPTIONS,
    { name: 'trim', summary: 'remove spaces around keys, and around the texts of a row' },
    {
      name: 'separator',
      value: 'CHARACTER',
      summary: 'separates the columns: a character, or tab',
    },
    {
      name: 'encoding',
      value: 'NAME',
      summary: 'encoding of the text, such as windows-1252 (default utf-8)',
    },
    {
      name: 'once',
      summary: 'from Redis: end when all keys are copied, without following changes',
    },
    {
      name: 'password-file',
      value: 'PATH',
      summary: 'file with the password of the source (or set REDISCLI_AUTH or CASSANDRA_PASSWORD)',
    },
    ...CASSANDRA_OPTIONS,
  ],
  examples: [
    'import backup.jsonl.gz',
    'import backup.jsonl.gz --verify --extra',
    'import customers.csv --key id --prefix customer:',
    'import prices.csv --key article --value price --ttl 7d',
    'import orders.csv --table shop.orders',
    'import copied.csv --table shop.orders --format cqlsh',
    'import redis://10.0.0.5:6379',
    'import redis://10.0.0.5:6379/2 --keyspace sessions',
    'import redis://10.0.0.5:6379 --verify --extra',
    'import --from cassandra://10.0.0.7/shop --dry-run',
    'import --from cassandra://10.0.0.7/shop --verify',
  ],
  notes:
    'FILE may be compressed with gzip or zstd; - is standard input. Existing values of the same keys are ' +
    'replaced, unless --stamps is given and they are newer. The first row of a table names its columns; all its ' +
    'values are text. With --verify it lists the differences, and exits with 1 if there are any. ' +
    'With --table, the rows go into an existing CQL table, and FILE may be a directory. ' +
    'FILE may also be redis://[USER@]HOST[:PORT][/DATABASE]: it copies all keys, then follows changes until Ctrl-C. ' +
    'From cassandra://[USER@]HOST[:PORT]/KEYSPACE, or cassandras:// for TLS, ' +
    'it copies tables with their timestamps and expiries.',
  takesKeyspace: true,
  takesConsistency: true,
  isWrite: true,
  endsInOrder: true,
  endsByInterrupt: true,
  run(call) {
    const { runImportVerb } = require('./import') as typeof import('./import')
    return runImportVerb(call)
  },
}
