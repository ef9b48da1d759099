import { execFile, spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CASSIO } from '../integration/processes'
import { COMMAND_DEADLINES } from '../integration/world'
import { inPlace, type Place } from './place'
import type { Snippet } from './snippets'

/** Stand before the real ones in PATH. */
const PROGRAMS: Readonly<Record<string, string>> = {
  cassio: `exec '${process.execPath}' '${CASSIO}' "$@"`,
  npx: 'exec "$@"',
  // Without a port they would ask a Redis that is not ours.
  'redis-cli': 'PATH="$REAL_PATH"; exec redis-cli -p "$OUR_PORT" "$@"',
  'redis-benchmark': 'PATH="$REAL_PATH"; exec redis-benchmark -p "$OUR_PORT" -n 1000 "$@"',
  // An answer such as 404 is an error here, and a watch, which has no end, is left soon.
  curl: `
curl() { PATH="$REAL_PATH" command curl --no-progress-meter --fail-with-body "$@"; }
case "$*" in
  */v1/watch*) curl --max-time 0.2 "$@" || test $? = 28 ;;
  *) curl "$@" ;;
esac`,
}

const NOT_EVERYWHERE = ['curl', 'redis-benchmark', 'redis-cli']

/** Programs of the pages that this machine lacks. */
export function missingPrograms(): string[] {
  return NOT_EVERYWHERE.filter((name) => spawnSync(name, ['--version']).error !== undefined)
}

/** A command that has not ended by then waits for something. */
const PATIENCE_S = '200'

/** Runs the commands of the manual's pages. */
export class Scripts {
  private readonly env: NodeJS.ProcessEnv

  constructor(private readonly place: Place) {
    const programs = join(place.folder, 'programs')
    mkdirSync(programs)
    for (const [name, text] of Object.entries(PROGRAMS)) {
      writeFileSync(join(programs, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
    }
    const { PATH = '' } = process.env
    this.env = {
      PATH: `${programs}:${PATH}`,
      REAL_PATH: PATH,
      HOME: place.folder,
      NO_COLOR: '1',
      ...COMMAND_DEADLINES,
      CASSIO_CONTACT: place.contactPoints.join(','),
      OUR_PORT: place.contactPoints[0]!.split(':')[1],
    }
  }

  /** Runs the commands to their end. @throws Error with all that they said, when one fails. */
  run({ code }: Snippet): Promise<void> {
    const shell = ['bash', '--norc', '-euo', 'pipefail', '-c', inPlace(code, this.place)]
    const options = { cwd: this.place.folder, env: this.env }
    return new Promise((resolve, reject) => {
      const child = execFile('timeout', [PATIENCE_S, ...shell], options, (error, ...output) => {
        if (error === null) resolve()
        else reject(new Error(output.join(''), { cause: error }))
      })
      child.stdin!.end()
    })
  }
}
