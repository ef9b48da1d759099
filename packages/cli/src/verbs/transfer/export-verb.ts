import type { Verb } from '../verb'

export const exportVerb: Verb = {
  name: 'export',
  summary: 'write the keys of a keyspace, or the rows of a CQL table, to a file',
  operands: [{ name: 'FILE', optional: true }],
  options: [
    { name: 'prefix', value: 'PREFIX', summary: 'only keys with this prefix' },
    { name: 'table', value: 'NAME', summary: 'the rows of this CQL table or view, not keys' },
    { name: 'stamps', summary: 'include the stamps, which order the versions of a key' },
    {
      name: 'format',
      value: 'FORMAT',
      summary:
        'export: one line of JSON for each key (default); csv: a table for spreadsheets; json: with --table, JSON Lines',
      choices: ['export', 'csv', 'json'],
    },
    {
      name: 'separator',
      value: 'CHARACTER',
      summary: 'separates the columns of a table: a character, semicolon or tab (default comma)',
    },
    { name: 'resume', summary: 'continue an interrupted export to this file' },
  ],
  examples: [
    'export backup.jsonl.gz',
    'export users.jsonl --prefix user: --consistency ALL',
    'export backup.jsonl.gz --resume',
    'export users.csv --format csv --prefix user:',
    'export orders.csv --table shop.orders',
  ],
  notes:
    'Writes one line of JSON for each key, with its type and expiry, for the verb import. If the name of FILE ends with ' +
    '.gz or .zst, the file is compressed. Without FILE the lines go to standard output. The file ' +
    'is named FILE.part until it is complete. An export shows one moment. If it cannot, as when it is resumed, ' +
    'has a consistency level other than QUORUM, or its user lacks the grant backup, it says so. A table has a column for each field of the values, and can be imported, too. ' +
    'With --table, a FILE named .csv or .tsv gets CSV, and any other JSON Lines. That export is no snapshot, and has no TTLs or write times.',
  takesKeyspace: true,
  takesConsistency: true,
  endsInOrder: true,
  run(call) {
    // The code for transfers is loaded only when needed.
    const { runExportVerb } = require('./export') as typeof import('./export')
    return runExportVerb(call)
  },
}
