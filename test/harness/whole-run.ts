/** Prepares the machine once for a whole run of tests, before the first worker starts. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { dirname, join } from 'node:path'
import { rootCertificates } from 'node:tls'

/**
 * The recorded cluster of etcd 3.6 has its peer ports in its data. `freePorts` leaves out a block
 * whose first port is taken, and a worker would keep that block until the end of the run.
 */
function reserveRecordedPorts(): () => void {
  const server = createServer().unref()
  // If the port is taken, another run of the tests has reserved the block.
  server.on('error', () => {}).listen(21_200, '127.0.0.1')
  return () => void server.close()
}

/**
 * With NODE_EXTRA_CA_CERTS, each of the thousands of processes that tests start would first parse
 * all root certificates. Only npm needs them.
 */
function leaveCertificatesToNpm(): void {
  const { NODE_EXTRA_CA_CERTS: extra } = process.env
  if (extra === undefined || !existsSync(extra)) return
  const file = join(import.meta.dirname, '../../node_modules/.cache/certificates.pem')
  mkdirSync(dirname(file), { recursive: true })
  writeFileSync(file, [...rootCertificates, readFileSync(extra, 'utf8')].join('\n'))
  process.env.npm_config_cafile ??= file
  delete process.env.NODE_EXTRA_CA_CERTS
}

export function setup(): () => void {
  leaveCertificatesToNpm()
  return reserveRecordedPorts()
}
