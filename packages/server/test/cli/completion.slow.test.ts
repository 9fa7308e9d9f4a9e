/** Completion: the candidates, and the scripts in the shells that are installed. */
import { symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Command } from 'commander'
import { expect, onTestFinished, type TestContext, test } from 'vitest'
import { Program, Workplace } from '../../../../test/harness/running.ts'
import { candidates } from '../../src/cli/completion.ts'
import { kontikiPath } from '../../src/cli/errors.ts'
import { kvCommand } from '../../src/commands/kv/command.ts'
import { serveCommand } from '../../src/commands/serve.ts'
import { isInstalled } from '../etcd/real-etcd.ts'

test.each([
  ['se', ['serve']],
  ['help k', ['kv']],
  ['kv lease re', ['revoke']],
  ['kv get --serv', ['--servers']],
  ['kv del --pre', ['--prefix']],
  ['serve --bootstrap --disk-s', ['--disk-stall-timeout']],
  ['serve --log ', ['text', 'json', 'auto']],
  ['serve --log = j', ['json']],
  ['serve --data-dir ', []],
  ['kv lock a -- tar --', []],
])('%j is completed to %j', (line, words) => {
  const program = new Command().addCommand(serveCommand()).addCommand(kvCommand())
  expect(candidates(program, line.split(' ')).map(([word]) => word)).toEqual(words)
})

/** Runs a script in a folder that has the program and the file servers.txt. */
async function outputIn(shell: string, script: string, { skip }: TestContext): Promise<string> {
  skip(!isInstalled(shell), `${shell} is not installed`)
  const workplace = new Workplace()
  onTestFinished(() => workplace.remove())
  const cwd = workplace.folder
  symlinkSync(kontikiPath, join(cwd, 'kontiki'))
  writeFileSync(join(cwd, 'servers.txt'), '')
  const env = { PATH: `${cwd}:${process.env.PATH}`, HOME: cwd, TMPDIR: cwd }
  return (await new Program([shell, '-c', script], { cwd, env }).end()).stdout
}

test('bash', async (context) => {
  const script = `eval "$(kontiki completion bash)"; complete -p kontiki
    COMP_WORDS=(kontiki serve --log '' --id) COMP_CWORD=3; _kontiki; echo "\${COMPREPLY[@]}"`
  expect(await outputIn('bash', script, context)).toMatch(/-F _kontiki kontiki\ntext json auto\n$/)
})

test('fish', async (context) => {
  const script = `kontiki completion fish | source
    complete -C 'kontiki ser'; complete -C 'kontiki serve --servers se'`
  expect(await outputIn('fish', script, context)).toMatch(/^serve\trun one .*\nservers\.txt/)
})

test('zsh, with the tab key in a terminal', async (context) => {
  const script = `zmodload zsh/zpty; zpty z zsh -f
    zpty -w z 'bindkey -e; autoload compinit; compinit -u -D; eval "$(kontiki completion zsh)"'
    zpty -w z $'kontiki serve --servers se\\t--boot\\t\\C-aprintf "<%s>" '
    zpty -r z output '*<kontiki>*<--boot*>*'; print -r $output`
  expect(await outputIn('zsh', script, context)).toContain('<servers.txt><--bootstrap>')
})
