import { dirname } from 'node:path'

/** The directory that holds `path`. On Windows, its parts may also be joined with '\'. */
export function parentOf(path: string): string {
  return dirname(path)
}
