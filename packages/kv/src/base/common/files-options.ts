import {
  type FilesSetting,
  formatBucketAddress,
  LOCAL_FILES,
  parseBucketAddress,
  parseDuration,
} from '@cassiopeia/protocol'

/** A deleted file's objects stay in the bucket this long, as backups may still refer to them. */
const KEEP_DEFAULT = '30d'

interface FilesOptions {
  readonly files?: unknown
  readonly filesKeep?: unknown
}

/** Returns where files are stored. The options must have passed `filesViolations`. */
export function filesSettingOf({ files, filesKeep }: FilesOptions): FilesSetting | undefined {
  if (typeof files !== 'string') return undefined
  return { address: addressOf(files), keepMs: parseDuration(String(filesKeep ?? KEEP_DEFAULT)) }
}

export function filesViolations({ files, filesKeep }: FilesOptions): string[] {
  if (files === undefined && filesKeep !== undefined) return ['filesKeep needs files']
  return [
    ...violationOf('files', files, addressOf),
    ...violationOf('filesKeep', filesKeep, parseDuration),
  ]
}

function violationOf(name: string, text: unknown, parse: (text: string) => unknown): string[] {
  try {
    if (typeof text === 'string' && text !== '') parse(text)
    return []
  } catch (error) {
    return [`${name}: ${(error as Error).message}`]
  }
}

/** Normalises the address, because nodes compare their addresses as text. */
function addressOf(text: string): string {
  if (text === LOCAL_FILES) return text
  // A local directory cannot serve as the bucket: each machine would have its own.
  if (!/^s3:/i.test(text)) throw new RangeError(`expected s3://BUCKET/PREFIX or ${LOCAL_FILES}`)
  return formatBucketAddress(parseBucketAddress(text))
}
