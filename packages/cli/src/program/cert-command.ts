import type { Command } from 'commander'
import {
  addToList,
  configOption,
  secretFileOption,
  withEnvironment,
} from '../commands/common-options'
import type { Io } from '../process/io'
import type { Finish } from './begin-program'

const loadCommands = () => require('../commands/cert') as typeof import('../commands/cert')

export function addCert(program: Command, io: Io, finish: Finish): void {
  const cert = program
    .command('cert')
    .summary("print a cluster's CA, or make certificates of your own")
    .description(
      'Nodes make their own certificates from the secret, and `cert ca` prints the CA that ' +
        'clients need for them. The other commands make a CA of your own and its certificates. ' +
        'They ask no node, and never replace a file.',
    )
  cert
    .command('ca')
    .summary('print the CA that is derived from the secret: cassio cert ca > ca.crt')
    .addOption(secretFileOption())
    .addOption(
      withEnvironment(
        '--secret-file-also <PATH,...>',
        'secret-file-also',
        'further secrets that the nodes accept; each adds a CA',
      ).argParser(addToList),
    )
    .addOption(configOption('settings file of a node, for its secrets'))
    .option('--json', 'print one line of JSON')
    .action(async (flags) => finish(await loadCommands().printAuthorities(flags, io)))
  const create = (name: string, summary: string, days: string) =>
    cert
      .command(name)
      .summary(summary)
      .option('--dir <DIR>', 'directory of ca.crt and of the new files', 'certs')
      .option('--ca-key <PATH>', "the CA's private key (default DIR/ca.key)")
      .option('--days <N>', 'how long the certificate is valid', days)
      .option('--json', 'print one line of JSON')
  create('create-ca', 'make a CA: ca.crt and ca.key', '3650').action(async (flags) => {
    finish(await loadCommands().createCa(flags, io))
  })
  create('create-node', 'make the certificate and key of a node', '365')
    .argument('<ADDRESS...>', 'host names and IP addresses by which the node is reached')
    .option('--name <NAME>', 'name of the files (default node-ADDRESS)')
    .action(async (addresses: string[], flags) => {
      finish(await loadCommands().createNode(addresses, flags, io))
    })
  create('create-client', 'make the certificate and key of a user', '365')
    .argument('<USER>', 'the user that it logs in')
    .option('--name <NAME>', 'name of the files (default client-USER)')
    .action(async (user: string, flags) =>
      finish(await loadCommands().createClient(user, flags, io)),
    )
}
