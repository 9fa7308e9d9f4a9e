/** The arguments that the parser of `kontiki` refuses. */
import { programFor } from '@kontiki/server/internal/kontiki.js'
import { CommanderError } from 'commander'
import { expect, onTestFinished, test, vi } from 'vitest'
import { allCommands } from '../../course/src/commands.ts'

/** Returns what the parser prints about a command line that it must refuse. */
async function refusalOf(line: string): Promise<unknown> {
  const words = line.split(' ')
  const program = await programFor(words, allCommands, 'kontiki')
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true)
  onTestFinished(() => write.mockRestore())
  await expect(program.parseAsync(words, { from: 'user' })).rejects.toThrow(CommanderError)
  return write.mock.lastCall?.[0]
}

test.each([
  ['verfy', "unknown command 'verfy' (Did you mean verify?)"],
  ['--loud', "unknown option '--loud'"],
])('kontiki %s', async (line, complaint) => {
  expect(await refusalOf(line)).toBe(`kontiki: ${complaint}\nkontiki: see kontiki --help\n`)
})

test.each([
  ['serve', "required option '--id <name>' not specified"],
  ['serve', 'a server needs either --id and --servers, or --discover and a secret'],
  ['serve --idd a', "unknown option '--idd' (Did you mean --id?)"],
  ['serve --id a', "required option '--servers <list>' not specified"],
  ['serve --id a --servers a=x:1', "required option '--data-dir <dir>' not specified"],
  ['serve --election-timeout 1ms', 'It must be a time such as 5s or 250ms, from 50ms to 1m.'],
  ['serve --heartbeat often', 'It must be a time such as 5s or 250ms, from 5ms to 30s.'],
  ['serve --lease-clock-drift 1', 'It must be a number from 0 to below 1'],
  ['serve --disk-stall-timeout 1ms', 'It must be a time such as 5s or 250ms, from 50ms to 10m.'],
  ['serve --servers a=x:99999', 'x:99999: a port is a number from 1 to 65535.'],
  ['serve --servers a=x:1,a=x:2', 'a is listed twice.'],
  ['serve --servers a=x:1,b=x:1', 'b and a have the same address.'],
  ['serve --listen here', 'here: an address has the form host:port.'],
  ['serve --log xml', 'Allowed choices are text, json, auto.'],
  ['member add d', 'It must be a name and an address, such as d=host:5004.'],
  ['member add 127.0.0.1:5004', 'It must be a name and an address, such as d=host:5004.'],
  ['member replace a --servers a=x:1', "missing required argument 'server'"],
  ['member remove a --stall soon', 'It must be a time such as 5s or 250ms'],
  ['member update a here --servers a=x:1', 'here: an address has the form host:port.'],
  ['member destroy', "unknown command 'destroy'"],
  ['verify --servers', "option '--servers <number>' argument missing"],
  ['verify --servers 2', 'It must be a whole number from 3 to 10.'],
  ['verify --servers 11', 'It must be a whole number from 3 to 10.'],
  ['verify --clients -1', 'It must be a whole number from 1 to 50.'],
  ['verify --commands 1.5', 'It must be a whole number from 1 to 1000000.'],
  ['verify everything', "too many arguments for 'verify'"],
  ['demo --servers', "unknown option '--servers'"],
  ['sim --replica --faults loss', 'cannot be used with'],
  ['sim --replica --protocol alpo', '--replica cannot be used'],
  ['sim --replica --all-checks', 'cannot be used with'],
  ['sim --all-checks --protocol alpo', '--all-checks cannot be used'],
  ['sim --faults gremlins', 'no fault gremlins'],
  ['sim --minutes 0', 'number of minutes'],
  ['sim --servers 10', 'whole number from 1 to 9'],
  ['sim --jobs 0', 'whole number from 1 to 64'],
  ['sim --jobs 2 --seed 1', 'cannot be used with'],
  ['sim --jobs 2 --protocol alpo', '--jobs cannot be used'],
  ['sim --protocol alpo --foreign 1', '--foreign cannot be used'],
  ['sim --protocol alpo --faults lyingDisks', 'no fault lyingDisks'],
  ['sim --seeds 1 --expect-known', '--expect-known'],
  ['explore --servers 0', 'whole number'],
  ['explore --scope nothing', 'There is no scope "nothing"'],
  ['explore --scope lease --terms 3', 'cannot be used with'],
  ['explore --scope lease --replay package.json', 'needs one scope'],
  ['explore --replay package.json', 'contains no numbered steps'],
  ['explore --replay missing.txt', 'cannot be read'],
  ['torture --faults kill,flood', 'It must be a list of kill, '],
  ['torture --servers 10', 'from 1 to 9'],
  ['torture --seconds 0', 'from 1 to 3600'],
])('kontiki %s', async (line, complaint) => {
  const [command] = line.split(' ')
  const printed = await refusalOf(line)
  expect(printed).toMatch(new RegExp(`^kontiki: .*\nkontiki: see kontiki ${command} --help\n$`))
  expect(printed).toContain(complaint)
})
