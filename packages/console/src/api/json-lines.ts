export interface JsonLines<Line> {
  readonly lines: readonly Line[]
  /** Whether reading stopped before the end of the answer. */
  readonly isCut: boolean
}

/**
 * Reads an answer with one JSON document per line.
 *
 * @param isEnough Called after each portion; once it returns true, the rest is not read.
 */
export async function readJsonLines<Line>(
  response: Response,
  isEnough: (lines: number, characters: number) => boolean,
): Promise<JsonLines<Line>> {
  const lines: Line[] = []
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader()
  let rest = ''
  let length = 0
  for (;;) {
    const { done, value = '' } = await reader.read()
    if (done) return { lines, isCut: false }
    length += value.length
    const parts = (rest + value).split('\n')
    rest = parts.pop()!
    lines.push(...parts.map((line) => JSON.parse(line) as Line))
    if (isEnough(lines.length, length)) {
      await reader.cancel()
      return { lines, isCut: true }
    }
  }
}
