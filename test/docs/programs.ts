import { execFile } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { format } from 'node:util'
import type { CassioClient } from '@cassiopeia/client'
import { transformSync } from '@swc/core'
import { ROOT } from '../integration/processes'
import { inPlace, type Place } from './place'
import type { Snippet } from './snippets'

/** Checks and runs the TypeScript of the manual's pages. */

const FOLDER = join(ROOT, 'dist', 'snippets')

/** The names that all snippets may use without declaring them. */
const GLOBALS = `
import type { CassioClient } from '@cassiopeia/client'
declare global {
  /** A connected client. */
  const client: CassioClient
  /** The lines that console.log has written. */
  const printed: readonly string[]
}
`

/** Maps the name of each package, and each export of the root package, to its folder. */
function packagesByName(): Map<string, string> {
  const { exports } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as {
    exports: Record<string, { require?: { default: string } }>
  }
  const names = new Map<string, string>()
  for (const [path, { require: file }] of Object.entries(exports)) {
    const [, name] = /^\.\/dist\/packages\/(\w+)\//.exec(file?.default ?? '') ?? []
    if (name !== undefined) names.set(`cassiopeia${path.slice(1)}`, name)
  }
  for (const name of readdirSync(join(ROOT, 'packages'))) names.set(`@cassiopeia/${name}`, name)
  return names
}

const PACKAGES = packagesByName()

const moduleOf = (name: string) => (PACKAGES.has(name) ? `@cassiopeia/${PACKAGES.get(name)}` : name)

/**
 * Compiles the snippets against the declarations of the build.
 * @returns the compiler's errors, with the pages' line numbers; '' if there are none.
 */
export function checkTypes(snippets: readonly Snippet[]): Promise<string> {
  rmSync(FOLDER, { recursive: true, force: true })
  mkdirSync(FOLDER, { recursive: true })
  writeFileSync(join(FOLDER, 'globals.d.mts'), GLOBALS)
  for (const { page, line, code } of snippets) {
    const name = `${page.replaceAll('/', '_')}_${line}.mts`
    writeFileSync(join(FOLDER, name), `${code}\nexport {}\n`)
  }
  const paths = [...PACKAGES].map(([name, folder]) => [
    name,
    [`../../packages/${folder}/dist/index.d.ts`],
  ])
  const settings = {
    extends: '../../tsconfig.base.json',
    compilerOptions: {
      composite: false,
      declaration: false,
      sourceMap: false,
      noEmit: true,
      noUnusedLocals: false,
      types: ['node', 'jest'],
      paths: Object.fromEntries(paths),
    },
    include: ['*.mts'],
  }
  writeFileSync(join(FOLDER, 'tsconfig.json'), JSON.stringify(settings))
  const tsc = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc')
  return new Promise((resolve) => {
    execFile(
      process.execPath,
      [tsc, '-p', FOLDER, '--checkers', '1'],
      { cwd: FOLDER },
      (error, stdout, stderr) => resolve(error === null ? '' : stdout + stderr),
    )
  })
}

/** A call whose comment begins with its result: `await client.get('ryan') // 'jiang'`. */
const RESULT = /^( *)(await .*\)) \/\/ ('[^']*'|\[.*?\]|[\d_.]+|true|false|undefined)(?=$|[;,])/gm

/** A comment that shows the output: `console.log(key) // user:1, then user:2`. */
const OUTPUT = /console\.log\(.*\) \/\/ (.*)$/gm

const AsyncFunction = (async () => undefined).constructor as new (
  ...parts: string[]
) => (...values: unknown[]) => Promise<void>

/** Runs a program to its end, and compares what its comments say of results and output. */
export async function runProgram(snippet: Snippet, client: CassioClient, place: Place) {
  const code = inPlace(snippet.code, place)
  const { code: script } = transformSync(code.replaceAll(RESULT, '$1expect($2).toEqual($3) //'), {
    filename: `${snippet.page}:${snippet.line}.ts`,
    isModule: true,
    jsc: { parser: { syntax: 'typescript' }, target: 'es2022' },
    module: { type: 'commonjs' },
  })
  const printed: string[] = []
  const values = {
    require: (name: string) => require(moduleOf(name)),
    exports: {},
    console: { ...console, log: (...parts: unknown[]) => printed.push(format(...parts)) },
    client,
    printed,
    expect,
  }
  // The program may have these names itself.
  const run = new AsyncFunction(...Object.keys(values), `{${script}\n}`)
  await run(...Object.values(values))
  const outputs = [...code.matchAll(OUTPUT)].flatMap(([, comment]) => comment!.split(', then '))
  expect(printed).toEqual(expect.arrayContaining(outputs))
}
