import { setFlagsFromString } from 'node:v8'

/** The V8 flags that select which functions each optimising compiler may compile. */
const FILTERS = ['--turbo-filter', '--maglev-filter'] as const

/**
 * Disables V8's optimising compilers in all threads of the process, or enables them if `isHeld` is
 * false. V8 rejects cached bytecode that was made under the opposite setting.
 */
export function holdCompilers(isHeld: boolean): void {
  for (const filter of FILTERS) setFlagsFromString(`${filter}=${isHeld ? '-*' : '*'}`)
}
