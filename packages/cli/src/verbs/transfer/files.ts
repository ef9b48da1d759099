import { open } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { FileInfo, FilePutOptions } from '@cassiopeia/client'
import { makePrivateDirectory } from '@cassiopeia/env'
import { CassioError, invalid } from '@cassiopeia/protocol'
import {
  checkLocalPath,
  copyEach,
  copyFile,
  type Destination,
  type FoundFile,
  fileError,
  filesOfOtherClusters,
  inspectInput,
  inspectOutput,
  isSaved,
  type ListedFile,
  loadFile,
  PartFile,
  putResumable,
  readChunks,
  readEarlierFileList,
  readFileList,
  saveFile,
  saveFileList,
  type Write,
} from '@cassiopeia/transfer'
import { lookup } from 'mrmime'
import { renderFiles } from '../../output/transfer'
import { formatBytes, formatDuration } from '../../output/units'
import { NOT_FOUND } from '../keys/get'
import type { VerbCall, VerbOutcome } from '../verb'
import { FileProgress, interrupted, transferSignal } from './progress'

/** `cassio put FILE`. */
export async function runPut(call: VerbCall): Promise<VerbOutcome> {
  const { input, connect, print, note, standardInput, isWatched } = call
  // The path may be bytes that are not valid UTF-8.
  const path = input.operands[0]!
  const shown = String(path)
  const isPipe = shown === '-'
  const found = isPipe ? undefined : await inspectInput(path)
  const size = found?.size
  const ownName = isPipe ? '' : nameOf(shown)
  const name = input.text('name') ?? ownName
  const type = input.text('type') ?? lookup(name) ?? lookup(ownName) ?? ''
  const client = await connect()
  const progress = new FileProgress(call, size)
  const signal = transferSignal(call)
  // An upload that an earlier command has completed reports no progress.
  let isRepeat = Boolean(size)
  const onProgress = (bytes: number) => {
    isRepeat = false
    progress.update(bytes)
  }
  const options = { name, type, signal, onProgress }
  const hasOwnTerms = input.text('type') !== undefined || name !== nameOf(found?.path ?? '')
  const flags = hasOwnTerms ? [name, type] : []
  const put = (more: FilePutOptions) => {
    return client.files.put(isPipe ? standardInput() : readChunks(path), { ...options, ...more })
  }
  let file: FileInfo
  try {
    file = found === undefined ? await put({}) : await putResumable(put, found, flags)
  } catch (error) {
    if (signal.aborted && size !== undefined) {
      throw interrupted(call, undefined, 'interrupted; repeat the command to continue')
    }
    throw fileError(shown, error, 'Name a file that can be read.')
  }
  const { elapsedMs } = progress
  if (isRepeat) {
    note('the same command has stored this file within a day, so this put is not counted again')
  } else if (isWatched) {
    note(`stored ${formatBytes(file.size)} in ${formatDuration(elapsedMs)}`)
  }
  await print(file.key, { ...file, elapsedMs: Math.round(elapsedMs) })
  return 'found'
}

/** Returns the file's base name. Control characters become _, as the cluster refuses them. */
function nameOf(path: string): string {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: these are what it is about.
  return basename(path).replaceAll(/[\x00-\x1f\x7f]/g, '_')
}

/** `cassio fetch KEY`. */
export async function runFetch(call: VerbCall): Promise<VerbOutcome> {
  const { input, connect, print, note } = call
  const key = String(input.operands[0])
  const output = input.text('output') ?? '-'
  const isPipe = output === '-'
  if (isPipe && input.flag('json')) throw invalid('--json needs --output PATH')
  const client = await connect()
  const file = await client.files.info(key)
  if (file === undefined) {
    // Standard output must contain only the file, so the message goes to standard error.
    if (isPipe) note(NOT_FOUND)
    else await print(NOT_FOUND, { key, found: false })
    return 'missing'
  }
  const progress = new FileProgress(call, file.size)
  const signal = transferSignal(call)
  const copyFrom = async (start: number, write: Write) => {
    // A damaged .part file may be too long. `finish` deletes it then.
    const content = await client.files.get(file.key, { start: Math.min(start, file.size) })
    await copyFile(content, start, signal, write, (bytes) => progress.update(bytes))
  }
  if (isPipe) {
    await copyFrom(0, call.printRaw)
    if (signal.aborted) throw interrupted(call, undefined)
    return 'found'
  }
  const destination = await destinationOf(output, file)
  if (destination.isStream) {
    await fetchToStream(destination.path, (write) => copyFrom(0, write))
    if (signal.aborted) throw interrupted(call, undefined)
  } else {
    const target = await PartFile.open(destination, file.key)
    try {
      await copyFrom(target.bytes, (part) => target.write(part))
      if (target.bytes < file.size) {
        throw interrupted(call, undefined, 'interrupted; repeat the command to continue')
      }
      await target.finish()
    } finally {
      await target.close()
    }
  }
  const { elapsedMs } = progress
  const time = formatDuration(elapsedMs)
  const where = destination.isInFolder ? ` to ${destination.shown}` : ''
  await print(`fetched ${formatBytes(file.size)} in ${time}${where}`, {
    found: true,
    ...file,
    file: destination.shown,
    elapsedMs: Math.round(elapsedMs),
  })
  const shouldShowName = file.name !== '' && !destination.isInFolder
  if (shouldShowName && call.isWatched)
    note(`The file was stored under the name ${JSON.stringify(file.name)}.`)
  return 'found'
}

/** Resolves `--output`. If it is a directory, the file goes there under its stored name. */
async function destinationOf(
  output: string,
  file: FileInfo,
): Promise<Destination & { readonly shown: string; readonly isInFolder: boolean }> {
  const destination = await inspectOutput(output)
  if (!destination.earlier?.isDirectory())
    return { ...destination, shown: output, isInFolder: false }
  const path = join(output, safeNameOf(file))
  const inside = await inspectOutput(path)
  if (inside.earlier === undefined) return { ...inside, shown: path, isInFolder: true }
  // The user did not choose this name, so an existing file is not replaced.
  throw invalid(`${path} exists`, 'To replace it, give its whole path with --output.')
}

/** Returns the stored name, or the key if the name is empty, begins with a dot or is a path. */
function safeNameOf({ name, key }: FileInfo): string {
  const isPlain = name !== '' && basename(name) === name && !/^\.|\\/.test(name)
  return isPlain ? name : key
}

async function fetchToStream(path: string, copyTo: (write: Write) => Promise<void>): Promise<void> {
  try {
    const stream = await open(path, 'w')
    try {
      await copyTo((part) => stream.writeFile(part))
    } finally {
      await stream.close()
    }
  } catch (error) {
    throw fileError(path, error, 'Choose an output that can take the whole file.')
  }
}

/**
 * `cassio files --save FOLDER`: copies all files, each named by its key. Files that the folder
 * already has are skipped. A damaged file fails the command, but only after the others are saved.
 */
export async function runSaveFiles(call: VerbCall, folder: string): Promise<VerbOutcome> {
  checkLocalPath(folder)
  const client = await call.connect()
  const { clusterId } = client.clusterMap()
  const earlier = await readEarlierFileList(folder)
  const signal = transferSignal(call)
  try {
    makePrivateDirectory(folder)
  } catch (error) {
    throw fileError(folder, error, 'Choose a directory where you may write.')
  }
  const files = new Map<string, FileInfo>()
  const missing: FileInfo[] = []
  for await (const file of client.files.list()) {
    if (signal.aborted) break
    files.set(file.key, file)
    if (!(await isSaved(join(folder, file.key), file.size))) missing.push(file)
  }
  const missingBytes = missing.reduce((sum, { size }) => sum + size, 0)
  const progress = new FileProgress(call, missingBytes)
  let copied = 0
  let added = 0
  const damaged = new Map<string, CassioError>()
  const onBytes = (bytes: number) => {
    copied += bytes
    progress.update(copied)
  }
  const save = async (file: FileInfo) => {
    const found = await saveFile(client, file, folder, signal, onBytes).catch((error) => {
      if (!(error instanceof CassioError) || error.code !== 'CASSIO_CORRUPT') throw error
      damaged.set(file.key, error)
      return false
    })
    if (found) added += 1
    else files.delete(file.key)
  }
  try {
    await copyEach(missing, signal, save)
  } catch (error) {
    if (!signal.aborted) throw error
    throw interrupted(call, undefined, 'interrupted; repeat the command to continue')
  }
  const others = filesOfOtherClusters(earlier, files, clusterId)
  const own = Array.from(files.values(), (file) => ({ ...file, clusterId }))
  await saveFileList(folder, [...own, ...others])
  if (damaged.size > 0) throw notSaved(call, damaged)
  const { elapsedMs } = progress
  const all = files.size
  const text = `${renderFiles(all)} in ${folder}: ${added} new (${formatBytes(copied)}) in ${formatDuration(elapsedMs)}`
  const json = { files: all, copied: added, bytes: copied, elapsedMs: Math.round(elapsedMs) }
  await call.print(text, { ...json, ofOtherClusters: others.length, folder })
  if (others.length > 0) {
    const load = `cassio files --load ${folder}`
    call.note(`The list keeps ${others.length} more from another cluster. To store them: ${load}`)
  }
  return 'found'
}

/** Names each damaged file, and returns the error to throw. */
function notSaved({ note }: VerbCall, damaged: ReadonlyMap<string, CassioError>): CassioError {
  const [first, ...rest] = Array.from(damaged, ([key, { message, advice }]) => ({
    message: `${key} was not saved: ${message}`,
    advice,
  }))
  for (const { message } of rest) note(message)
  const { message, advice } = first!
  return new CassioError('CASSIO_CORRUPT', `${message}; all intact files were saved`, { advice })
}

interface MissingFile {
  readonly listed: ListedFile
  readonly found: FoundFile
}

/** `cassio files --load FOLDER`: stores those files of a folder that the cluster does not have. */
export async function runLoadFiles(call: VerbCall, folder: string): Promise<VerbOutcome> {
  const listed = await readFileList(folder)
  const client = await call.connect()
  const signal = transferSignal(call)
  const missing: MissingFile[] = []
  await copyEach(listed, signal, async (file) => {
    if ((await client.files.info(file.key)) !== undefined) return
    const path = join(folder, file.key)
    const found = await inspectInput(path)
    if (found === undefined) throw invalid(`${path} is not a file`, 'Restore it from another copy.')
    missing.push({ listed: file, found })
  })
  const missingBytes = missing.reduce((sum, { found }) => sum + found.size, 0)
  const progress = new FileProgress(call, missingBytes)
  let stored = 0
  const load = ({ listed: file, found }: MissingFile) =>
    loadFile(client, file, found, signal, (bytes) => {
      stored += bytes
      progress.update(stored)
    })
  try {
    await copyEach(missing, signal, load)
  } catch (error) {
    if (!signal.aborted) throw error
    throw interrupted(call, undefined, 'interrupted; repeat the command to continue')
  }
  const { elapsedMs } = progress
  const [all, added] = [listed.length, missing.length]
  const text = `${renderFiles(all)} in the cluster: ${added} new (${formatBytes(missingBytes)}) in ${formatDuration(elapsedMs)}`
  const json = { files: all, stored: added, bytes: missingBytes, elapsedMs: Math.round(elapsedMs) }
  await call.print(text, { ...json, folder })
  return 'found'
}
