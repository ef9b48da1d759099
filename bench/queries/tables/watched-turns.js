/** Records what the disk and the store do during the turns of a load, and makes a table of that. */
const { number, table, whole } = require('../../common/markdown')
const { JOBS, diskReadBytes, storeWork } = require('../../common/store-work')

/** Below this, the log has only the node's own records, and write amplification means nothing. */
const LOGGED_BYTES_MIN = 2 ** 20

/** @typedef {import('../../common/store-work').StoreWork} StoreWork */

/**
 * @typedef {object} TurnWork
 * @property {number} diskBytes
 * @property {number} seconds
 * @property {StoreWork} [before] Only for our nodes.
 * @property {StoreWork} [after]
 */

/**
 * Returns the load with a list `work`, to which each of its turns adds an entry.
 * @template {{ pids: number[], turn: (seconds: number) => Promise<unknown> }} Load
 * @param {{ name: string, addresses: string[] }} server
 * @param {Load} load
 * @returns {Load & { work: TurnWork[] }}
 */
function watched({ name, addresses }, load) {
  /** @type {TurnWork[]} */
  const work = []
  const look = () => (name === 'cassio' ? storeWork(addresses) : undefined)
  const turn = async (/** @type {number} */ seconds) => {
    const [before, bytes, fromMs] = [await look(), diskReadBytes(load.pids), performance.now()]
    const done = await load.turn(seconds)
    const diskBytes = diskReadBytes(load.pids) - bytes
    work.push({
      diskBytes,
      seconds: (performance.now() - fromMs) / 1_000,
      before,
      after: await look(),
    })
    return done
  }
  return { ...load, turn, work }
}

/**
 * @param {string} title
 * @param {TurnWork[] | undefined} ours
 * @param {TurnWork[] | undefined} theirs
 * @returns {string[]}
 */
function rowOf(title, ours, theirs) {
  const mibOf = (/** @type {TurnWork[] | undefined} */ turns) =>
    turns ? whole(turns.reduce((sum, { diskBytes }) => sum + diskBytes, 0) / 2 ** 20) : '–'
  const read = `${mibOf(ours)}; ${mibOf(theirs)} MiB`
  if (ours === undefined) return [title, read, '–', '–', ...JOBS.map(() => '–')]
  const rise = (/** @type {(work: StoreWork) => number} */ of) =>
    ours.reduce(
      (sum, { before, after }) => sum + (before && after ? of(after) - of(before) : Number.NaN),
      0,
    )
  const runs = [ours[0].before, ...ours.map(({ after }) => after)].map((each) => each?.runs)
  const logged = rise(({ loggedBytes }) => loggedBytes)
  const amplification = 1 + rise(({ tableBytes }) => tableBytes) / logged
  const seconds = ours.reduce((sum, turn) => sum + turn.seconds, 0)
  const shares = JOBS.map((_, at) => rise(({ jobSeconds }) => jobSeconds[at]) / seconds)
  return [
    title,
    read,
    runs.join(', '),
    logged < LOGGED_BYTES_MIN ? '–' : number(amplification),
    ...shares.map((share) => `${(100 * share).toFixed(1)} %`),
  ]
}

/**
 * @param {{ workload: string, cassio?: { work: TurnWork[] }, cassandra?: { work: TurnWork[] } }[]} results
 * @returns {string}
 */
function workTable(results) {
  return table(
    ['during the turns', 'read from the disk', 'our sorted runs', 'write amplification', ...JOBS],
    results.map(({ workload, cassio, cassandra }) =>
      rowOf(workload, cassio?.work, cassandra?.work),
    ),
  )
}

module.exports = { watched, workTable }
