import type { ComponentChildren } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { type Entry, type KeyFilter, type Layout, searchPage } from '../api/browse'
import { formatCount, plural } from '../format'
import { ProblemNote } from './problem-note'
import { StepProgress } from './step-progress'
import { useSteps } from './use-steps'

const PAGE_ENTRIES = 50

/** Where a page begins, and how many entries the earlier pages had. */
interface Start {
  readonly from: string
  readonly index: number
}

export interface KeyPages {
  readonly entries: readonly Entry[]
  /** Whether the search has ended, and no page has any entry. */
  readonly isEmpty: boolean
  readonly isRunning: boolean
  /** The search's error or progress. Show it below the entries, so that they do not jump. */
  readonly notes: ComponentChildren
  /** The buttons that turn the pages. */
  readonly buttons: ComponentChildren
}

/**
 * Finds the keys of a filter, a page at a time. The search for a page may read any number of keys,
 * so it shows its progress and can be stopped.
 *
 * @param noun What is listed, in the singular.
 * @param inputs The page is read again when one of these changes.
 */
export function useKeyPages(
  filter: KeyFilter,
  layout: Layout,
  noun: string,
  inputs: readonly unknown[],
): KeyPages {
  const list = JSON.stringify([filter, layout])
  const [paging, setPaging] = useState<{ list: string; starts: readonly Start[] }>()
  const firstPage = useMemo(() => [{ from: '', index: 0 }], [list])
  const starts =
    paging?.list === list && paging.starts[0] === firstPage[0] ? paging.starts : firstPage
  // The old page stays visible while the next loads, so each result says which page it is for.
  async function* steps(signal: AbortSignal) {
    const query = { layout, from: starts.at(-1)!.from, limit: PAGE_ENTRIES }
    for await (const found of searchPage(filter, query, signal)) yield { ...found, list, starts }
  }
  const { state, problem, isRunning, stop } = useSteps(steps, [starts, ...inputs])
  const isOtherList = state?.list !== list
  const isShown = state !== undefined && problem === undefined && (isRunning || !isOtherList)
  if (!isShown) {
    const notes = problem !== undefined && <ProblemNote problem={problem} />
    return { entries: [], isEmpty: false, isRunning, notes, buttons: null }
  }
  const { entries, cursor, isComplete, read } = state
  const { index } = state.starts.at(-1)!
  const isOnlyPage = state.starts.length === 1 && cursor === undefined
  const isEmpty = isOnlyPage && entries.length === 0 && !isOtherList
  const folders = entries.filter((each) => 'folder' in each).length
  const keys = entries.length - folders
  const counts = [folders > 0 && plural(folders, 'folder'), keys > 0 && plural(keys, noun)]
  const title = folders > 0 ? 'Rows' : `${noun[0]!.toUpperCase()}${noun.slice(1)}s`
  const notes = !isComplete && (
    <StepProgress text={`${plural(read, 'key')} searched.`} isRunning={isRunning} onStop={stop} />
  )
  const buttons = !(isOnlyPage && entries.length === 0) && (
    <nav class="pages" aria-label={`Pages of ${noun}s`}>
      <button
        type="button"
        disabled={isOtherList || state.starts.length === 1}
        onClick={() => setPaging({ list, starts: state.starts.slice(0, -1) })}
      >
        Previous
      </button>
      <span role="status">
        {isOnlyPage
          ? counts.filter(Boolean).join(', ')
          : entries.length === 0
            ? 'None on this page'
            : `${title} ${formatCount(index + 1)} to ${formatCount(index + entries.length)}`}
      </span>
      <button
        type="button"
        disabled={isOtherList || cursor === undefined || (isRunning && !isComplete)}
        onClick={() => {
          const next = { from: cursor!, index: index + entries.length }
          setPaging({ list, starts: [...state.starts, next] })
        }}
      >
        Next
      </button>
    </nav>
  )
  return { entries, isEmpty, isRunning, notes, buttons }
}
