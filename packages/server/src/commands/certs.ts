/** `kontiki certs`: creates and renews the certificates of servers and clients. */
import { Command, Option } from 'commander'
import { parseAddress } from 'kontiki/internal/base/server-address.js'
import { writeCertificates, writeTlsFolder } from '../certificates/authority.ts'
import {
  readServers,
  requireNames,
  serverName,
  tlsFromSecret,
  wholeNumber,
} from '../cli/arguments.ts'

interface CertsOptions {
  readonly servers?: string
  readonly clients?: readonly string[]
  readonly days: number
  readonly clusterId?: string
  readonly fromSecret?: string | true
}

export function certsCommand(): Command {
  const names = (text: string): string[] => text.split(',').map(serverName)
  return new Command('certs')
    .description(
      'Creates certificates for TLS: a folder for each server and client, for their option ' +
        '--tls. The first run also creates the authority. Later runs add or renew ' +
        'certificates. See docs/operations/tls.md.',
    )
    .argument('<dir>', 'directory for the authority and the folders')
    .option('--servers <list>', 'servers: a=host:port,b=host:port,... or a file with one per line')
    .option('--clients <names>', 'names of clients, with commas between them', names)
    .option('--cluster-id <name>', 'make them valid only for the cluster with this id', serverName)
    .option('--days <number>', 'how long the certificates are valid', wholeNumber(1, 3650), 365)
    .addOption(
      new Option(
        '--from-secret [file]',
        'instead write one folder for clients of etcd, from the secret in a file or KONTIKI_SECRET',
      ).conflicts(['servers', 'clients', 'clusterId', 'days']),
    )
    .action((directory: string, options: CertsOptions, command: Command) => {
      const { fromSecret } = options
      if (fromSecret !== undefined) {
        const tls = tlsFromSecret(fromSecret === true ? undefined : fromSecret)
        writeTlsFolder(tls ?? command.error('error: give a file, or set KONTIKI_SECRET'), directory)
        return void process.stdout.write(`${directory}: has the same access as the secret\n`)
      }
      const servers = options.servers === undefined ? [] : readServers(options.servers)
      requireNames(servers)
      const holders = [
        ...servers.map(({ id, address }) => ({ name: id, host: parseAddress(address).host })),
        ...(options.clients ?? []).map((name) => ({ name })),
      ]
      if (holders.length === 0) command.error('error: --servers or --clients must be given')
      const lines = writeCertificates(directory, holders, options.days, options.clusterId)
      process.stdout.write(`${lines.join('\n')}\n`)
    })
}
