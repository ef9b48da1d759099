import { dirname } from 'node:path'

/** Returns the parent directory of `path`. On Windows, '\' also counts as a separator. */
export function parentOf(path: string): string {
  return dirname(path)
}
