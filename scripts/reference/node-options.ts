import type { OptionRow } from '@cassiopeia/protocol'
import { NODE_OPTION_TABLE } from '@cassiopeia/server'
import {
  COMMAND_FLAGS,
  environmentName,
  nodeFlags,
  showValue,
} from '../../packages/cli/src/commands/node-flags'
import { code, page, prose, table } from './markdown'

/** An option belongs to the first group whose pattern matches its name. */
const GROUPS: readonly (readonly [title: string, names: RegExp])[] = [
  [
    'The node and its cluster',
    /^(listen|members|(re)?join|found|recover|dataD|advert|replicat|partit|weight|readOnly|feat)/,
  ],
  [
    'Datacenters and racks',
    /^(datacenter|rack|labels|replicas|home|remote|defaultLevel|addedLatency)/,
  ],
  ['Cores', /^(cores|spread)$/],
  ['Memory', /^(totalMemory|nodesOnMachine|memoryBytes)/],
  ['Secrets, TLS and audit', /^(secret|tls|audit)/],
  ['Logs', /^(log|slowRequest|traces)/],
  ['Storage', /^(sync|segment|valueFile|mem|rewrite|inline|readInPlace|compress|disk)/],
  ['Files and collections', /^(files|smallCollection)/],
  ['Hints, repair and moves', /^(hint|antiEntropy|repair|readRepair|move|hedge)/],
  ['Clocks and peers', /clock|^(reserveAhead|gossip|phi|ping|silence|backoff)/i],
  ['Clients', /valueBytes|^(connection|operation|output|answer|handshake|frame|resp|http|sql)/i],
  ['Others', /./],
]

const INTRODUCTION = `A setting of \`cassio node\` can be given in three ways. A flag overrides a
variable, and both override the file.

- As a flag: \`--sync-interval-ms 200\`.
- As an environment variable: \`CASSIO_SYNC_INTERVAL_MS=200\`.
- In the settings file that \`--config\` names, under the flag's name without the dashes:
  \`sync-interval-ms: 200\`.

Sizes take a unit, as in \`256MiB\`. \`cassio node --check-config\` shows each value and where it
comes from.

In a program, pass the name in the column "option" to [\`startNode\`](sdk/server.md#startnode), with
sizes in bytes. A row without an option is a setting of the command alone, and a row without a flag
is for programs alone. The secret has no flag, because other users can read a process's arguments:
use \`--secret-file\` or \`CASSIO_SECRET\`.`

interface Setting {
  readonly name: string
  readonly row: OptionRow
  readonly flag: string | undefined
  /** Whether `startNode` takes it. */
  readonly isOption: boolean
}

/** Returns the reference of a node's options, made from the table that checks them. */
export function renderNodeOptions(): string {
  const flags = new Map(nodeFlags(NODE_OPTION_TABLE).map(({ option, name }) => [option, name]))
  const settings: Setting[] = [
    ...Object.entries<OptionRow>(NODE_OPTION_TABLE).map(([name, row]) => {
      return { name, row, flag: flags.get(name), isOption: true }
    }),
    ...COMMAND_FLAGS.map(({ option, row, name }) => {
      return { name: option, row, flag: name, isOption: false }
    }),
  ]
  const groupOf = ({ name }: Setting) => GROUPS.find(([, names]) => names.test(name))![0]
  return page("A node's options", 'the table that checks the options', [
    INTRODUCTION,
    ...GROUPS.flatMap(([title]) => [
      `## ${title}`,
      table(
        ['flag, setting, variable', 'option', 'default', 'limits', 'meaning'],
        settings.filter((each) => groupOf(each) === title).map(rowOf),
      ),
    ]),
  ])
}

function rowOf({ name, row, flag, isOption }: Setting): string[] {
  const names = flag === undefined ? [] : [`--${flag}`, flag, environmentName(flag)]
  const show = (value: unknown) => showValue(name, value)
  const fallback = 'default' in row ? code(show(row.default)) : isOptional(row) ? '' : 'required'
  return [
    names.map(code).join('<br>'),
    isOption ? code(name) : '',
    fallback,
    limitsOf(row, show),
    prose(row.doc),
  ]
}

function isOptional(row: OptionRow): boolean {
  return 'optional' in row && row.optional === true
}

function limitsOf(row: OptionRow, show: (value: unknown) => string): string {
  switch (row.type) {
    case 'integer':
      return `${show(row.min)} to ${show(row.max)}`
    case 'choice':
      return row.choices.map(code).join(', ')
    case 'flag':
      return row.number === undefined ? '' : `\`true\`, \`false\`, ${row.number}`
    case 'texts':
      return 'a list'
    case 'text':
      return ''
    default:
      return row.type
  }
}
