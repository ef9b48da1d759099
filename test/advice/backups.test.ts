/** The advice on backups, on restores, and on files in a bucket. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { reportBackup } from '@cassiopeia/backup'
import { SimS3 } from '@cassiopeia/bucket'
import { heedSection } from './heed'
import { Operator } from './operator'

const ONE = { nodes: 1 }
const ADDRESS = 's3://acme/db'
const FILES = 's3://acme/files'
const directory = mkdtempSync(join(tmpdir(), 'cassio-advice-'))
const keyFile = join(directory, 'backup.key')
const BACKUP = `cassio backup ${ADDRESS} --key-file ${keyFile}`
const RESTORE = `cassio restore ${ADDRESS} --key-file ${keyFile} --yes`

beforeAll(() => writeFileSync(keyFile, 'k'.repeat(40), { mode: 0o600 }))
afterAll(() => rmSync(directory, { recursive: true }))

function startBucket({ simulation }: Operator): SimS3 {
  const s3 = new SimS3(simulation)
  Object.assign(simulation.variables, s3.variables)
  return s3
}

function typeRestore(operator: Operator, command: string): Promise<void> {
  return operator.type(`${command.replace('backup.key', keyFile)} --yes`)
}

async function missBackups(operator: Operator): Promise<void> {
  startBucket(operator)
  await operator.type(BACKUP)
  await operator.withClient((client) => reportBackup(client, { to: ADDRESS, everyMs: 30_000 }))
  await operator.status('backup-late')
}

/** Begins a restore into a new cluster, and lets it fail once it has changed that. */
async function interruptRestore(operator: Operator): Promise<void> {
  const s3 = startBucket(operator)
  await operator.type(BACKUP)
  operator.empty(0)
  await operator.start(0)
  s3.onRequest = () => {
    if (operator.machines[0]!.node!.reports.status().restore) s3.faults = { isDown: true }
  }
  const restore = operator.terminal.type(RESTORE, [2])
  await operator.status('restoring')
  operator.heed('Start applications after it has ended.')
  await restore
  s3.onRequest = undefined
  s3.faults = {}
  await operator.status('restoring', 'has stopped')
}

Operator.test('backups are late: they run again', ONE, async (operator) => {
  await missBackups(operator)
  operator.heed('See whether cassio backup runs, and read its output.')
  await operator.type(BACKUP)
})

Operator.test('backups are late: they were ended on purpose', ONE, async (operator) => {
  await missBackups(operator)
  await operator.type(operator.heed('If backups were ended on purpose, type: …')[0]!)
})

Operator.test('a backup is incomplete: the nodes are started', {}, async (operator) => {
  startBucket(operator)
  await operator.type('cassio keyspace cache --create --rf 1')
  operator.kill(2)
  await operator.status('node-down')
  await operator.terminal.type(BACKUP, [0, 1])
  await operator.status('backup-incomplete')
  operator.heed('Start the nodes that are down, and put or delete the damaged files, ….')
  await operator.start(2)
  await operator.type(BACKUP)
})

Operator.test('a restore has stopped: it is repeated', ONE, async (operator) => {
  await interruptRestore(operator)
  operator.heed('Repeat the interrupted command.')
  await operator.type(RESTORE)
})

Operator.test('a restore has stopped: it is cancelled', ONE, async (operator) => {
  await interruptRestore(operator)
  await operator.type(operator.heed('To keep the data as it is: …')[0]!)
  operator.keys = []
})

Operator.test(
  'the page: all nodes are lost',
  { ...ONE, secret: 'the secret of the lost cluster' },
  async (operator) => {
    const code = heedSection('All nodes are lost')
    startBucket(operator)
    await operator.type(BACKUP)
    operator.empty(0)
    operator.terminal.secret = 'the secret of the new cluster'
    await operator.start(0)
    await typeRestore(operator, code('cassio restore'))
  },
)

Operator.test('the page: keys were deleted by mistake', ONE, async (operator) => {
  const code = heedSection('Keys were deleted or overwritten by mistake')
  startBucket(operator)
  await operator.type('cassio set user/1 user/1')
  await operator.type(BACKUP)
  await operator.simulation.sleep(610_000)
  await operator.type('cassio del user/1')
  await operator.type(BACKUP)
  await typeRestore(operator, code('cassio restore'))
  operator.keys = [...operator.keys, 'user/1']
})

async function useBucket(operator: Operator): Promise<void> {
  startBucket(operator)
  await operator.startWith(0, `--files ${FILES}`)
  await operator.untilReady()
  await operator.startWithout(0, '--files')
  await operator.status('files')
}

Operator.test('a node lacks --files: it gets the flag', ONE, async (operator) => {
  await useBucket(operator)
  await operator.startWith(0, `--files ${operator.heed('Restart it with --files ….')[0]}`)
})

Operator.test('a node lacks --files: the bucket is left', ONE, async (operator) => {
  await useBucket(operator)
  await operator.startWith(0, operator.heed('To leave the bucket, give all nodes ….')[0]!)
})

Operator.test(
  '--files is not in effect: flags and servers are made equal',
  {},
  async (operator) => {
    const { simulation } = operator
    const s3 = startBucket(operator)
    s3.faults = { wrongReads: 1 }
    await operator.startWith(0, `--files ${FILES}`)
    await operator.status('files', 'cannot use its')
    operator.heed('Check the S3 server.')
    s3.faults = {}
    await operator.status('files', 'other flags')
    operator.heed('Start all members with this version, and the same --files and --files-keep.')
    await operator.startWith(1, `--files ${FILES}`)
    Object.assign(
      simulation.variables,
      new SimS3(simulation, 'acme', 'http://other.test').variables,
    )
    await operator.startWith(2, `--files ${FILES}`)
    await operator.status('files', 'another one for')
    await operator.status('files', 'waits for the voters')
    operator.heed('See what the leader reports, or start the voters.')
    operator.heed('Give all nodes the same S3 server, by …, and credentials for it.')
    Object.assign(simulation.variables, s3.variables)
    await operator.start(2)
  },
)

Operator.test(
  'the only replica has a damaged block: a backup is restored',
  { ...ONE, flags: '--memtable-bytes 64KiB' },
  async (operator) => {
    startBucket(operator)
    await operator.writeTables()
    await operator.type(BACKUP)
    await operator.damageBlock(0)
    await operator.untilStalled()
    const [flag] = operator.heed('Then restore a backup with …, if you have one.')
    await operator.type(/touch [^,]+/.exec(operator.shown)![0])
    await operator.start(0)
    await operator.untilReady()
    await operator.type('cassio repair --full')
    await operator.type(`${RESTORE} ${flag}`)
  },
)

Operator.test(
  'the only node has lost its id for good: a backup is restored',
  ONE,
  async (operator) => {
    startBucket(operator)
    await operator.type(BACKUP)
    operator.damage(0, 'identity', 'cluster-map', 'mark', 'mark.recent')
    await operator.start(0)
    await operator.log(0)
    operator.heed('Keep this directory.')
    operator.heed('Otherwise restore a backup, or replace the node if others have all its data.')
    await operator.startNew('--found')
    await operator.type(RESTORE)
  },
)
