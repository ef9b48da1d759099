import { processClock } from '@cassiopeia/env'
import { CassioError, invalid, KEY_KINDS } from '@cassiopeia/protocol'
import {
  type Difference,
  type ImportResult,
  isCassandraUrl,
  isSourceUrl,
  PartialImportError,
  type ProgressMeter,
  prefixed,
  runImport,
  runVerify,
  type TransferClient,
  type VerifyTotals,
} from '@cassiopeia/transfer'
import { requireKeys } from '../../access/require-keys'
import { renderDifference, renderKeys } from '../../output/transfer'
import { formatBytes, formatDuration } from '../../output/units'
import { toJson } from '../../output/value'
import { textOrBytes } from '../../shell/parse'
import { placeOf } from '../in-keyspace'
import type { VerbCall, VerbInput, VerbOutcome } from '../verb'
import { CASSANDRA_OPTIONS } from './cassandra-options'
import { FileSource, type ImportSource } from './file-source'
import { runRedisImport } from './import-redis'
import { explainPartial, interrupted, meterOf } from './progress'

export async function runImportVerb(call: VerbCall): Promise<VerbOutcome> {
  const { input } = call
  const [file, from] = [input.operands[0], input.text('from')]
  if (file === undefined && from === undefined) throw invalid('import needs FILE, or --from URL')
  if (file !== undefined && from !== undefined) throw invalid('give FILE or --from, not both')
  const path = from ?? String(file)
  if (isCassandraUrl(path)) {
    const loaded = require('../../cql/run-import') as typeof import('../../cql/run-import')
    return loaded.runCassandraImport(call, path)
  }
  if (input.flag('table') && from === undefined && !isSourceUrl(path)) {
    checkFlags(input, path)
    const loaded = require('../../cql/table-files') as typeof import('../../cql/table-files')
    return loaded.runTableImport(call, path)
  }
  const ofTables = ['decimal', 'dates'].find((name) => input.flag(name))
  if (ofTables !== undefined) throw invalid(`--${ofTables} needs a FILE and --table`)
  const surplus = CASSANDRA_OPTIONS.find(({ name }) => input.flag(name))
  if (surplus !== undefined)
    throw invalid(`--${surplus.name} is only for cassandra://HOST/KEYSPACE`)
  if (isSourceUrl(path)) return runRedisImport(call, path)
  if (from !== undefined) throw invalid('--from needs redis://HOST or cassandra://HOST/KEYSPACE')
  checkFlags(input, path)
  const job = new ImportJob(call, await FileSource.open(path, call))
  return input.flag('verify') ? job.verify() : job.write()
}

function checkFlags(input: VerbInput, path: string): void {
  const surplus = ['once', 'password-file'].find((name) => input.flag(name))
  if (surplus !== undefined) {
    throw invalid(`--${surplus} is only for redis://HOST:PORT, not for files`)
  }
  const modes = ['verify', 'dry-run', 'resume'].filter((name) => input.flag(name))
  if (modes.length > 1) throw invalid(`--${modes[0]} and --${modes[1]} cannot be used together`)
  if (input.flag('extra') && !input.flag('verify')) throw invalid('--extra needs --verify')
  if (input.flag('resume') && path === '-') throw invalid('--resume needs a FILE')
}

/**
 * Refuses an import if --prefix is the key prefix of an SQL table and --key is one of the table's
 * primary key columns. The import removes the --key column from each value. The values would then
 * not be valid rows, and the table would skip them all.
 * @throws CassioError CASSIO_INVALID
 */
async function refuseRowsAsKeys({ input, client }: VerbCall, prefix: string): Promise<void> {
  const key = input.text('key')?.toLowerCase()
  const ofSql = KEY_KINDS.sql.prefix
  if (!prefix.startsWith(ofSql) || key === undefined || input.flag('value')) return
  // On nodes without SQL, reading the schema fails. They have no tables to protect.
  const schema = await client.sql.schema().catch(() => undefined)
  const table = schema?.tables.find(({ name }) => prefix === `${ofSql}${encodeURIComponent(name)}/`)
  if (!table?.primaryKey.some((column) => column.toLowerCase() === key)) return
  throw invalid(
    `the keys would not be rows of the table ${table.name}`,
    `For CSV, type: cassio sql --import FILE --into ${table.name}`,
  )
}

/** Writes a source's entries to the cluster, or compares the two, and reports the totals. */
class ImportJob {
  private readonly meter: ProgressMeter
  private readonly prefix: string
  private readonly ttlMs: number | undefined
  private readonly withStamps: boolean

  constructor(
    private readonly call: VerbCall,
    private readonly source: ImportSource,
  ) {
    const { input } = call
    this.prefix = input.text('prefix') ?? ''
    this.ttlMs = input.durationMs('ttl')
    this.withStamps = input.flag('stamps')
    this.meter = meterOf(call)
  }

  async write(): Promise<VerbOutcome> {
    const { call, source, prefix, ttlMs, withStamps } = this
    const { input, connect, request, print } = call
    const isDry = input.flag('dry-run')
    const client: TransferClient | undefined = isDry ? undefined : await connect()
    if (!isDry && call.keyspace === undefined) await refuseRowsAsKeys(call, prefix)
    const place = client && placeOf(call)
    const state = place === undefined ? undefined : await source.state(place)
    const skip = input.flag('resume') ? await state?.load() : undefined
    if (!input.flag('resume')) {
      // Remove any old checkpoint now, in case this run ends before it saves its own. A later
      // --resume would otherwise skip keys that may have been deleted since.
      await state?.remove()
    } else if (skip === undefined) {
      call.note('No interrupted import of this file was found, so it starts from the beginning.')
    }
    // The client's first map may be an old one. It counts only if it has chosen the checkpoint.
    let firstPlace = skip === undefined ? undefined : place
    const { signal, ...writeRequest } = request
    const { badLines } = source
    const importing = runImport(client, source.records(), {
      badLines,
      request: writeRequest,
      skip,
      hasUniqueKeys: () => source.isCopy(),
      withStamps,
      ttlMs,
      ignoresDefaultTtl: () => call.keyspace !== undefined && source.isCopy(),
      prefix,
      skipsFences: input.flag('skip-fences'),
      exportedAtMs: () => source.exportedAtMs(),
      state,
      signal,
      clock: processClock,
      wallMs: Date.now,
      onProgress: (progress) => this.update(progress),
      onFirstKey: () => {
        if (!isDry) firstPlace ??= placeOf(call)
      },
    })
    const totals = await (badLines?.report(importing) ?? importing).catch((error: unknown) => {
      if (!(error instanceof PartialImportError)) throw error
      throw explainPartial(error.cause, renderKeys(error.imported), state)
    })
    if (!totals.complete) {
      const done = `${renderKeys(totals.keys + totals.skipped)} were imported`
      if (state?.canResume) throw interrupted(call, done)
      throw interrupted(call, undefined, isDry ? undefined : `interrupted: ${done}`)
    }
    if (firstPlace !== undefined && firstPlace !== placeOf(call)) {
      const name = call.keyspace ?? 'default'
      const message = `the keyspace ${name} has been replaced, so keys may be missing`
      const advice = 'Import the file again, without --resume.'
      throw new CassioError('CASSIO_NO_KEYSPACE', message, { applied: 'unknown', advice })
    }
    const remarks = [...this.repeatedRemark(totals), ...source.remarks()]
    await print(
      this.textOf(totals, isDry ? 'read' : 'imported'),
      this.jsonOf(totals, isDry, remarks),
    )
    for (const remark of remarks) call.note(remark)
    return 'found'
  }

  async verify(): Promise<VerbOutcome> {
    const { call, source, prefix, withStamps, ttlMs } = this
    const { input, connect, request, print } = call
    const { signal, ...readRequest } = request
    const differences: Difference[] = []
    const printDifferences = async () => {
      for (const difference of differences.splice(0)) {
        const { key, ...rest } = difference
        const known = typeof key === 'string' ? key : textOrBytes(key)
        await print(renderDifference(difference), { key: toJson(known), ...rest })
      }
    }
    const client: TransferClient = await connect()
    const records = source.records()
    const scope = () => prefixed(source.scope(), prefix)
    let mustCheck = input.flag('extra')
    // With --extra, the user needs the right to read all keys in the source's scope (its key
    // prefix). The scope is known only once the source has read its header.
    const checkScope = async () => {
      if (mustCheck) await requireKeys(call, 'read', scope(), '--extra')
      mustCheck = false
    }
    const batches = async function* () {
      for await (const batch of records) {
        await checkScope()
        yield batch
        await printDifferences()
      }
      await checkScope()
    }
    const totals = await runVerify(client, batches(), {
      request: readRequest,
      withStamps,
      knowsExpiry: () => source.isCopy() && ttlMs === undefined,
      hasUniqueKeys: () => source.isCopy(),
      prefix,
      extra: input.flag('extra') ? { prefix: scope } : undefined,
      signal,
      clock: processClock,
      wallMs: Date.now,
      onDifference: (difference) => differences.push(difference),
      onProgress: (progress) => this.update(progress),
    })
    await printDifferences()
    if (!totals.complete) throw interrupted(call, undefined)
    await print(this.verdictOf(totals), {
      compared: totals.keys,
      different: totals.different,
      expired: totals.expired,
      elapsedMs: Math.round(this.meter.elapsedMs),
    })
    return totals.different === 0 ? 'found' : 'missing'
  }

  private update(totals: () => { readonly keys: number; readonly bytes: number }): void {
    this.meter.update(() => {
      const { keys, bytes } = totals()
      return { keys, bytes, share: this.source.share() }
    })
  }

  private textOf({ keys, bytes, expired, superseded, skipped }: ImportResult, what: string) {
    const { elapsedMs } = this.meter
    const rate = Math.round((keys / elapsedMs) * 1_000).toLocaleString('en')
    const parts = [
      `${what} ${renderKeys(keys)} (${formatBytes(bytes)}) in ${formatDuration(elapsedMs)}, ${rate} keys/s`,
    ]
    if (skipped > 0) parts.push(`already imported: ${renderKeys(skipped)}`)
    if (expired > 0) parts.push(`expired and skipped: ${renderKeys(expired)}`)
    if (superseded > 0)
      parts.push(`skipped because the cluster has newer versions: ${renderKeys(superseded)}`)
    return parts.join('; ')
  }

  private jsonOf(totals: ImportResult, isDry: boolean, remarks: readonly string[]) {
    const { keys, complete: _, firstRepeated: __, ...others } = totals
    const elapsedMs = Math.round(this.meter.elapsedMs)
    return { [isDry ? 'read' : 'imported']: keys, ...others, elapsedMs, remarks }
  }

  /** Reports rows that repeat an earlier key. This is often the only sign of a wrong --key. */
  private repeatedRemark({ keys, skipped, repeated, firstRepeated }: ImportResult): string[] {
    if (repeated === 0) return []
    const rows = keys + skipped + repeated
    return [
      `${count(repeated, 'row')} of ${count(rows)} had the same key as an earlier row and replaced it, the first in ` +
        `${firstRepeated}. If every row should have its own key, choose another column with --key.`,
    ]
  }

  private verdictOf({ keys, expired, different }: VerifyTotals): string {
    const left = expired === 0 ? '' : `; expired and skipped: ${renderKeys(expired)}`
    const found = different === 0 ? 'all equal' : `${count(different)} differ`
    return `compared ${renderKeys(keys)}: ${found}${left}`
  }
}

/** Returns `1,234 rows`, `1 row`, or the number alone. */
function count(number: number, what?: string): string {
  const text = number.toLocaleString('en')
  return what === undefined ? text : `${text} ${what}${number === 1 ? '' : 's'}`
}
