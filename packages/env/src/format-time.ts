/** A time in milliseconds since 1970 as '2025-01-31T12:00:00Z', for logs and errors. */
export function formatTime(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+/, '')
}
