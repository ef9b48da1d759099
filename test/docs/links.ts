import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join, posix } from 'node:path'

/** Finds the links of Markdown pages, and the anchors that GitHub gives to their headings. */

const ROOT = join(__dirname, '..', '..')

/** Folders that builds, installations and local clusters make. */
const GENERATED = /^(?:\.git|data|coverage|packages\/cli\/bundle)$|(?:^|\/)(?:node_modules|dist)$/

export interface Link {
  /** The file that has the link, and the line, from 1. */
  readonly file: string
  readonly line: number
  readonly text: string
  /** The target's path from the repository's root. */
  readonly path: string
  readonly anchor: string | undefined
}

/** @returns the paths of the repository's files, from its root. */
export function repositoryFiles(folder = '.'): string[] {
  return readdirSync(join(ROOT, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = posix.join(folder, entry.name)
    if (GENERATED.test(path)) return []
    if (entry.isDirectory()) return repositoryFiles(path)
    return entry.isFile() ? [path] : []
  })
}

export function textOf(path: string): string {
  return readFileSync(join(ROOT, path), 'utf8').replaceAll('\r\n', '\n')
}

const blank = (text: string) => text.replaceAll(/[^\n]/g, ' ')
const lineAt = (text: string, offset: number) => text.slice(0, offset).split('\n').length

/** Blanks out fenced code and comments. All other text keeps its place. */
function withoutBlocks(page: string): string {
  return page.replaceAll(/^ *```[\s\S]*?^ *```$|^ *<!--[\s\S]*?-->/gm, blank)
}

/** @returns the links and pictures of a page that point into the repository. */
export function linksIn(file: string, page: string): Link[] {
  const prose = withoutBlocks(page).replaceAll(/`[^`\n]*`/g, (code) => 'x'.repeat(code.length))
  const links = [...prose.matchAll(/\[([^[\]]*)\]\(([^)\s]*)\)/g)]
  return links
    .filter(([, , target]) => !/^[a-z]+:/.test(target!))
    .map(({ index, 1: text, 2: target }) => {
      const [path = '', anchor] = target!.split('#')
      return {
        file,
        line: lineAt(prose, index),
        text: page.slice(index + 1, index + 1 + text!.length),
        path: path === '' ? file : posix.join(posix.dirname(file), path),
        anchor,
      }
    })
}

/** @returns the pages of the manual that a program, a script or a settings file names. */
export function pagesNamedIn(file: string, text: string): Link[] {
  const names = text.matchAll(/(?<![\w-]|:\/\/\S*)(docs\/[\w/-]+\.md)(?:#([\w-]+))?/g)
  return [...names].map(({ index, 1: path, 2: anchor }) => ({
    file,
    line: lineAt(text, index),
    text: '',
    path: path!,
    anchor,
  }))
}

/** @returns the ids of a page's `<a>` tags and headings. A repeated heading gets `-1` and so on. */
export function anchorsIn(page: string): Set<string> {
  const anchors = new Set([...page.matchAll(/<a id="([^"]+)">/g)].map(([, id]) => id!))
  for (const [, heading] of withoutBlocks(page).matchAll(/^#{1,6} +(.*?) *$/gm)) {
    const plain = heading!.replaceAll(/\[([^\]]*)\]\([^)]*\)/g, '$1').toLowerCase()
    const name = plain.replaceAll(/[^\p{L}\p{N} _-]/gu, '').replaceAll(' ', '-')
    let anchor = name
    for (let i = 1; anchors.has(anchor); i += 1) anchor = `${name}-${i}`
    anchors.add(anchor)
  }
  return anchors
}

/** @returns a line for each link whose file or heading does not exist. */
export function brokenLinks(links: readonly Link[]): string[] {
  const anchors = new Map<string, Set<string>>()
  return links.flatMap(({ file, line, path, anchor }) => {
    if (!existsSync(join(ROOT, path))) return [`${file}:${line}: there is no ${path}`]
    if (anchor === undefined || !path.endsWith('.md')) return []
    if (!anchors.has(path)) anchors.set(path, anchorsIn(textOf(path)))
    return anchors.get(path)!.has(anchor) ? [] : [`${file}:${line}: ${path} has no #${anchor}`]
  })
}
