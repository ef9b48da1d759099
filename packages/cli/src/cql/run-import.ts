/** `cassio import --from cassandra://HOST/KEYSPACE`. */
import { CqlError, CqlErrorCode, type CqlSession, loadClient } from '@cassiopeia/cql'
import { nodePorts, type Ports, readKeyFile, readPemFile } from '@cassiopeia/env'
import { CassioError, invalid } from '@cassiopeia/protocol'
import {
  type CassandraAddress,
  type CassandraPlan,
  type CassandraRunOptions,
  formatCassandra,
  GAP_KINDS,
  loadCassandra,
  type ProgressMeter,
  readCassandraUrl,
} from '@cassiopeia/transfer'
import { readTlsFile } from '../commands/credentials'
import { splitList } from '../commands/node-flags'
import { readSecretFile } from '../commands/secret'
import { renderRows } from '../output/transfer'
import { renderMessage } from '../output/value'
import { CASSANDRA_OPTIONS } from '../verbs/transfer/cassandra-options'
import { interrupted, rowMeterOf } from '../verbs/transfer/progress'
import type { VerbCall, VerbInput, VerbOutcome } from '../verbs/verb'
import { checkingTls, explained, levelNamed, openSession } from './open-session'
import { countOf, findingText, gapText, totalsJson, totalsText } from './render-import'

const SHARED_OPTIONS = ['from', 'verify', 'dry-run', 'resume', 'password-file']
const GAPS_OF_ROWS = ['counters', 'element-times', 'key-only', 'again']
/** Under these gaps, a repair may replace right values by wrong ones. */
const GAPS_OF_GOALS = {
  verify: [] as string[],
  repair: ['masks'],
  overwrite: ['counters', 'masks'],
}
const CONCURRENCY_MAX = 64

type Sides = Pick<CassandraRunOptions, 'ports' | 'source' | 'target' | 'concurrency'>

export async function runCassandraImport(call: VerbCall, url: string): Promise<VerbOutcome> {
  const { input, request } = call
  checkOptions(call)
  const address = readCassandraUrl(url)
  const accepted = listOf(input, 'accept') ?? []
  const unknown = accepted.find((kind) => !(GAP_KINDS as readonly string[]).includes(kind))
  if (unknown !== undefined) throw invalid(`--accept takes ${GAP_KINDS.join(', ')}, not ${unknown}`)
  const planOptions = {
    keyspace: address.keyspace,
    into: input.text('into'),
    tables: listOf(input, 'table'),
    updateOnly: listOf(input, 'update-only'),
    replication: input.parsed('replication', parseReplication),
    accepted,
  }
  const sourceLevel = input.parsed('source-consistency', levelNamed) ?? levelNamed('LOCAL_QUORUM')
  const concurrency = input.wholeNumber('concurrency', 1, CONCURRENCY_MAX)
  const ports = nodePorts()
  const sessions: CqlSession[] = []
  try {
    sessions.push(await openSource(call, address, ports))
    sessions.push(await openSession(call, ports))
    const [source, target] = sessions as [CqlSession, CqlSession]
    const plan = await loadCassandra().planImport(source, target, planOptions)
    const sides = {
      ports,
      source: { session: source, level: sourceLevel },
      target: { session: target, level: levelNamed(request.consistency ?? 'LOCAL_QUORUM') },
      concurrency,
    }
    if (input.flag('verify')) return await verify(call, plan, sides)
    const { version, nodes } = plan.source
    const tables = countOf(plan.tables.length, 'table')
    const about = `version ${renderMessage(version)}, ${countOf(nodes.length, 'node')}, ${tables}`
    call.note(`${formatCassandra(address)}: ${about}`)
    if (input.flag('dry-run')) await printPlan(call, plan)
    if (!(await reportGaps(call, plan, accepted))) return 'missing'
    return input.flag('dry-run') ? 'found' : await copy(call, plan, sides)
  } catch (error) {
    throw explained(error)
  } finally {
    for (const session of sessions) session.close()
  }
}

function checkOptions({ input, environment }: VerbCall): void {
  const known = [...SHARED_OPTIONS, ...CASSANDRA_OPTIONS.map(({ name }) => name)]
  const surplus = input.verb.options.find(({ name }) => input.flag(name) && !known.includes(name))
  if (surplus?.name === 'extra') throw invalid('--verify compares both ways without --extra')
  if (surplus !== undefined) throw invalid(`--${surplus.name} is not for an import from Cassandra`)
  if (input.flag('keyspace') && input.text('keyspace') !== environment.CASSIO_KEYSPACE) {
    throw invalid('for an import from Cassandra, name the keyspace of the cluster with --into')
  }
  const modes = ['verify', 'dry-run', 'resume', 'schema-only'].filter((name) => input.flag(name))
  if (modes.length > 1) throw invalid(`--${modes[0]} and --${modes[1]} cannot be used together`)
  if (input.flag('repair') && !input.flag('verify')) throw invalid('--repair needs --verify')
  if (input.flag('overwrite') && !input.flag('repair')) {
    throw invalid('--overwrite needs --verify --repair')
  }
  if (input.flag('source-cert') !== input.flag('source-key')) {
    throw invalid('--source-cert and --source-key go together')
  }
}

function listOf(input: VerbInput, name: string): string[] | undefined {
  const text = input.text(name)
  if (text !== undefined && splitList(text).length === 0) throw invalid(`--${name} names nothing`)
  return text === undefined ? undefined : splitList(text)
}

function parseReplication(text: string): number | Map<string, number> {
  if (/^[1-9]\d?$/.test(text)) return Number(text)
  const pairs = splitList(text).map((part) => /^(.+)=([1-9]\d?)$/.exec(part))
  if (pairs.length === 0 || pairs.includes(null)) {
    throw new RangeError('expected a factor such as 3, or factors such as east=3,west=2')
  }
  return new Map(pairs.map((pair) => [pair![1]!, Number(pair![2])]))
}

async function openSource(
  { input, environment, request }: VerbCall,
  address: CassandraAddress,
  ports: Ports,
): Promise<CqlSession> {
  const path = input.text('password-file')
  const given = path === undefined ? address.password : readSecretFile(path, 'the password file')
  const material = {
    ca: await readTlsFile('--source-ca', input.text('source-ca'), readPemFile),
    cert: await readTlsFile('--source-cert', input.text('source-cert'), readPemFile),
    key: await readTlsFile('--source-key', input.text('source-key'), readKeyFile),
  }
  const servername = input.text('source-servername')
  const isEncrypted =
    address.isEncrypted || (material.ca ?? material.cert ?? servername) !== undefined
  const { host, port } = address
  const session = new (loadClient().CqlSession)(ports, [{ host, port }], {
    username: address.user,
    password: given ?? (environment.CASSANDRA_PASSWORD || undefined),
    tls: isEncrypted ? checkingTls(ports, material, servername) : undefined,
    timeoutMs: request.timeoutMs,
  })
  try {
    await session.connect()
    return session
  } catch (error) {
    session.close()
    const advice =
      error instanceof CqlError && error.code === CqlErrorCode.badCredentials
        ? 'Put the user into the URL, and the password into CASSANDRA_PASSWORD or --password-file.'
        : 'Check the host and port. With TLS, begin with cassandras://, and give --source-ca FILE.'
    const known = explained(error, `${formatCassandra(address)}: `)
    if (!(known instanceof CassioError)) throw known
    throw new CassioError(known.code, known.message, { advice }, { cause: error })
  }
}

/** @returns whether the user has accepted all gaps. */
async function reportGaps(
  call: VerbCall,
  plan: CassandraPlan,
  accepted: readonly string[],
): Promise<boolean> {
  // Without rows, it does not matter how they would be copied.
  const ofRows = call.input.flag('schema-only') ? GAPS_OF_ROWS : []
  const gaps = plan.gaps.filter(({ kind }) => !ofRows.includes(kind))
  for (const gap of gaps) {
    await call.print(gapText(gap), { gap: { ...gap, accepted: accepted.includes(gap.kind) } })
  }
  const open = [...new Set(gaps.map(({ kind }) => kind))].filter((kind) => !accepted.includes(kind))
  if (open.length === 0) return true
  const acceptable = open.filter((kind) => (GAP_KINDS as readonly string[]).includes(kind))
  const all = [...accepted, ...acceptable].join(',')
  const advice = acceptable.length > 0 ? ` To go on as listed, add: --accept ${all}` : ''
  await call.print(`Nothing was written.${advice}`, { stoppedBy: open })
  return false
}

async function printPlan(call: VerbCall, { statements, tables }: CassandraPlan): Promise<void> {
  const names = tables.map(({ table }) => table.name)
  const lines = [...statements.map((text) => `${text};`), `-- would copy: ${names.join(', ')}`]
  await call.print(renderMessage(lines.join('\n')), { statements, tables: names })
}

async function copy(call: VerbCall, plan: CassandraPlan, sides: Sides): Promise<VerbOutcome> {
  const { input, note, print } = call
  const { CassandraCheckpointFile, CassandraRun, tableIdsOf } = loadCassandra()
  const { clusterId } = call.client.clusterMap()
  const file = new CassandraCheckpointFile(plan, clusterId, call.environment.HOME)
  const isResumed = input.flag('resume') && plan.newTables.length === 0
  const resumeFrom = isResumed
    ? await file.load(await tableIdsOf(sides.target.session, plan))
    : undefined
  if (resumeFrom !== undefined) note(`Continuing after ${renderRows(resumeFrom.totals.rows)}.`)
  else if (input.flag('resume')) {
    note('No interrupted import of these tables was found, so it starts from the beginning.')
  }
  if (resumeFrom === undefined) await file.remove()
  const { meter, options } = reporting(call, sides)
  const save = file.save.bind(file)
  const run = new CassandraRun(plan, { ...options, goal: 'import', resumeFrom, save })
  await run.createSchema()
  if (input.flag('schema-only') && !options.signal.aborted) {
    const created = plan.newTables
    await print(`created ${countOf(created.length, 'table')} in ${plan.into}`, { created })
    return 'found'
  }
  const isComplete = await run.run().catch((error: unknown) => {
    const rest = file.failure ? '' : ' To continue, repeat the command with --resume.'
    note(`Copied so far: ${renderRows(run.totals.rows)}.${rest}`)
    throw error
  })
  if (!isComplete) {
    if (file.failure === undefined) throw interrupted(call, `${renderRows(run.totals.rows)} copied`)
    throw interrupted(call, undefined, `interrupted without a checkpoint: ${file.failure.message}`)
  }
  await run.recordFinished().catch(({ message }: Error) => {
    note(
      `The import is not recorded, so a repetition will not be refused: ${renderMessage(message)}`,
    )
  })
  await file.remove()
  const { totals } = run
  await print(
    totalsText('import', totals, meter.elapsedMs),
    totalsJson('import', totals, meter.elapsedMs),
  )
  return totals.findings === 0 ? 'found' : 'missing'
}

async function verify(call: VerbCall, plan: CassandraPlan, sides: Sides): Promise<VerbOutcome> {
  const conflict = plan.gaps.find(({ kind }) => kind === 'conflict')
  if (conflict !== undefined) throw invalid(conflict.subject)
  if (plan.newTables.length > 0) {
    const advice = 'Import them first, or choose the others with --table.'
    throw invalid(`${plan.into} lacks these tables: ${plan.newTables.join(', ')}`, advice)
  }
  for (const { kind, subject } of plan.gaps) {
    if (kind === 'types') call.note(`not compared: ${renderMessage(subject)}`, { skipped: subject })
  }
  const goal = (['overwrite', 'repair'] as const).find((name) => call.input.flag(name)) ?? 'verify'
  const accepted = listOf(call.input, 'accept') ?? []
  const gaps = plan.gaps.filter(({ kind }) => GAPS_OF_GOALS[goal].includes(kind))
  if (!(await reportGaps(call, { ...plan, gaps }, accepted))) return 'missing'
  const { meter, options } = reporting(call, sides)
  const run = new (loadCassandra().CassandraRun)(plan, { ...options, goal })
  if (!(await run.run())) throw interrupted(call, undefined)
  const { totals } = run
  await call.print(
    totalsText(goal, totals, meter.elapsedMs),
    totalsJson(goal, totals, meter.elapsedMs),
  )
  return totals.findings === 0 ? 'found' : 'missing'
}

/** Returns the options by which a run shows its progress and its findings. */
function reporting(
  call: VerbCall,
  sides: Sides,
): { meter: ProgressMeter; options: Omit<CassandraRunOptions, 'goal'> } {
  const meter = rowMeterOf(call)
  const options: Omit<CassandraRunOptions, 'goal'> = {
    ...sides,
    signal: call.request.signal,
    onProgress: (progress) => meter.update(progress),
    onFinding: (finding) => call.print(findingText(finding), finding),
  }
  return { meter, options }
}
