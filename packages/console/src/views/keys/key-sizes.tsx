import { type KeyFilter, SEPARATORS } from '../../api/browse'
import { escapeKey, type KeyName, showKey } from '../../api/key-name'
import { measure } from '../../api/usage'
import { formatBytes, formatCount, plural } from '../../format'
import { ProblemNote } from '../../parts/problem-note'
import { StepProgress } from '../../parts/step-progress'
import { numeric, Table } from '../../parts/table'
import { useSteps } from '../../parts/use-steps'
import { SYSTEM_PREFIXES } from '../../system-prefixes'
import { EMPTY_USAGE, USAGE_ROWS_MAX } from '../../usage-sums'

const ROWS_SHOWN = 50

interface KeySizesProps {
  readonly filter: KeyFilter
  /** A counter of reloads. The keys are measured again whenever it changes. */
  readonly reload: number
  readonly onSelect: (key: KeyName) => void
  readonly onFolder: (prefix: KeyName) => void
}

/** The largest folders and keys under a prefix. System keys are included: they take space too. */
export function KeySizes({ filter, reload, onSelect, onFolder }: KeySizesProps) {
  const { state, problem, isRunning, stop } = useSteps(
    (signal) => measure({ ...filter, except: [] }, SEPARATORS, signal),
    [JSON.stringify(filter), reload],
  )
  const { keys, bytes, rows, progress, isComplete, isRough } = state ?? EMPTY_USAGE
  const shown = rows.slice(0, ROWS_SHOWN)
  const otherKeys = shown.reduce((left, row) => left - row.keys, keys)
  const otherBytes = shown.reduce((left, row) => left - row.bytes, bytes)
  const total = `${formatBytes(bytes)} in ${plural(keys, 'key')}`
  const cells = (count: number, size: number) => (
    <>
      <td class="number">{formatCount(count)}</td>
      <td class="number">{formatBytes(size)}</td>
      <td>
        <span class="share">
          <progress value={size / bytes} max={1} aria-hidden="true" />
          {Math.round((100 * size) / bytes)} %
        </span>
      </td>
    </>
  )
  return (
    <section aria-label="Sizes of keys" aria-busy={isRunning}>
      {problem !== undefined && <ProblemNote problem={problem} />}
      {isComplete ? (
        <p role="status">{total}, counted once and without compression.</p>
      ) : (
        <StepProgress
          text={`${total}, in ${Math.floor(100 * progress)} % of the partitions.`}
          share={progress}
          isRunning={isRunning}
          onStop={stop}
        />
      )}
      {isRough && (
        <p class="quiet">
          There are more than {formatCount(USAGE_ROWS_MAX)} folders, so the figures of single ones
          may be too low.
        </p>
      )}
      {shown.length > 0 && (
        <Table
          label="Table of sizes"
          class="sizes"
          columns={['Folder or key', numeric('Keys'), numeric('Size'), 'Share']}
        >
          <tbody>
            {shown.map(({ name, isFolder, ...row }) => {
              const system = filter.except.find((each) => each === name)
              return (
                <tr key={escapeKey(name)}>
                  <th scope="row">
                    <span class="preview">
                      <button
                        type="button"
                        class={`plain key ${isFolder ? 'folder' : ''}`}
                        onClick={() => (isFolder ? onFolder : onSelect)(name)}
                      >
                        {showKey(name)}
                      </button>{' '}
                      {system && <span class="kind">{SYSTEM_PREFIXES.get(system)}</span>}
                    </span>
                  </th>
                  {cells(row.keys, row.bytes)}
                </tr>
              )
            })}
            {otherKeys > 0 && (
              <tr>
                <th scope="row">All others</th>
                {cells(otherKeys, otherBytes)}
              </tr>
            )}
          </tbody>
        </Table>
      )}
    </section>
  )
}
