/** The colours and the line width of an output stream. */
export interface Style {
  /** The terminal's width in characters; Infinity if the stream is not a terminal. */
  readonly width: number
  bold(text: string): string
  dim(text: string): string
  red(text: string): string
  green(text: string): string
  yellow(text: string): string
}

const same = (text: string): string => text
const sgr = (on: number, off: number) => (text: string) => `\u001b[${on}m${text}\u001b[${off}m`

export const plainStyle: Style = Object.freeze({
  width: Number.POSITIVE_INFINITY,
  bold: same,
  dim: same,
  red: same,
  green: same,
  yellow: same,
})

/** The terminal's colour codes (SGR) that all current terminals support. @see ECMA-48, 8.3.117 */
export const ansiStyle: Style = Object.freeze({
  width: Number.POSITIVE_INFINITY,
  bold: sgr(1, 22),
  dim: sgr(2, 22),
  red: sgr(31, 39),
  green: sgr(32, 39),
  yellow: sgr(33, 39),
})

/** Used if the terminal does not report its width. */
const COLUMNS_DEFAULT = 80

/**
 * Uses colours only on a terminal, and none if NO_COLOR is set or TERM is dumb.
 *
 * @see https://no-color.org
 */
export function styleFor(
  stream: { isTTY?: boolean; columns?: number },
  environment: Readonly<Record<string, string | undefined>>,
): Style {
  const unwanted = (environment.NO_COLOR ?? '') !== '' || environment.TERM === 'dumb'
  if (stream.isTTY !== true) return plainStyle
  return {
    ...(unwanted ? plainStyle : ansiStyle),
    // Read each time, as the window may be resized while a shell runs.
    get width() {
      return stream.columns || COLUMNS_DEFAULT
    },
  }
}
