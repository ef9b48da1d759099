import { invalid } from '@cassiopeia/protocol'
import { formatBytes } from '../../output/units'
import { NOT_FOUND } from '../keys/get'
import type { Verb } from '../verb'

export const put: Verb = {
  name: 'put',
  summary: 'store a file of any size, and print its key',
  operands: [{ name: 'FILE' }],
  options: [
    { name: 'name', value: 'NAME', summary: 'name to store (default: the name of FILE)' },
    {
      name: 'type',
      value: 'TYPE',
      summary: 'media type, such as image/png (default: from the name)',
    },
  ],
  examples: ['put photo.jpg', 'put dump.bin --name backup-7 --type application/octet-stream'],
  notes:
    'The key is the SHA-256 of the content. If the upload is interrupted, repeat the command within a day to continue ' +
    'it. For standard input use -; it cannot be continued.',
  surplus: 'To write a key, use: set KEY VALUE',
  takesConsistency: false,
  isWrite: true,
  endsInOrder: true,
  run(call) {
    const { runPut } = require('./files') as typeof import('./files')
    return runPut(call)
  },
}

export const fetchVerb: Verb = {
  name: 'fetch',
  summary: 'get a file that was stored with put',
  operands: [{ name: 'KEY' }],
  options: [
    {
      name: 'output',
      value: 'PATH',
      summary: 'write to this file, or into this folder (default: standard output)',
    },
  ],
  examples: ['fetch 5891b5b5…03d1 --output photo.jpg'],
  notes:
    'PATH is created when the file is complete and its hash is correct. After an interruption, repeat the command to ' +
    'continue. In a folder the file gets the name with which it was stored, unless a file with that name exists.',
  takesConsistency: false,
  endsInOrder: true,
  run(call) {
    const { runFetch } = require('./files') as typeof import('./files')
    return runFetch(call)
  },
}

export const files: Verb = {
  name: 'files',
  summary: 'list the stored files, or delete one',
  operands: [{ name: 'KEY', optional: true }],
  options: [
    { name: 'delete', summary: 'undo one put of the file; undoing the last one deletes it' },
    { name: 'save', value: 'FOLDER', summary: 'copy all files to a folder, as a backup' },
    {
      name: 'load',
      value: 'FOLDER',
      summary: 'store the files of such a folder that the cluster lacks',
    },
  ],
  examples: ['files', 'files 5891b5b5…03d1 --delete', 'files --save /backup/files'],
  notes:
    'Prints one file per line: key, size, number of puts, media type and name. --save skips files that the folder ' +
    'already has. After an interruption of --save or --load, repeat the command to continue.',
  takesConsistency: false,
  endsInOrder: true,
  async run(call) {
    const { connect, input, print, request } = call
    const [save, load] = [input.text('save'), input.text('load')]
    if (save !== undefined || load !== undefined) {
      const isAlone = input.operands.length === 0 && !input.flag('delete')
      if (!isAlone || (save !== undefined && load !== undefined)) {
        throw invalid('--save and --load cannot be combined with each other, a KEY or --delete')
      }
      if (save !== undefined) {
        const { runSaveFiles } = require('./files') as typeof import('./files')
        return runSaveFiles(call, save)
      }
      const { runLoadFiles } = require('./files') as typeof import('./files')
      return runLoadFiles(call, load!)
    }
    const key = input.operands[0] === undefined ? undefined : String(input.operands[0])
    const isDeletion = input.flag('delete')
    if (isDeletion && key === undefined) throw invalid('--delete needs the KEY of a file')
    const client = await connect()
    if (key !== undefined && isDeletion) {
      const left = await client.files.delete(key)
      if (left === undefined) await print(NOT_FOUND, { key, found: false })
      else await print(left === 0 ? 'deleted' : `${left} left`, { key, found: true, left })
      return left === undefined ? 'missing' : 'found'
    }
    const one = key === undefined ? undefined : await client.files.info(key)
    if (key !== undefined && one === undefined) {
      await print(NOT_FOUND, { key, found: false })
      return 'missing'
    }
    for await (const file of one === undefined ? client.files.list() : [one]) {
      if (request.signal.aborted) break
      const { size, references, type, name } = file
      const shown = [file.key, formatBytes(size), references, type || '-', JSON.stringify(name)]
      await print(shown.join('\t'), file)
    }
    return 'found'
  },
}
