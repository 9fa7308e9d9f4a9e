/**
 * `kontiki completion`: completes commands and options in bash, zsh and fish. The scripts ask the
 * program for the candidates, so they stay valid after an upgrade. Without candidates, the shell
 * completes the name of a file.
 */
import { Argument, Command, type Option } from 'commander'

/** Builds the command-line program, and loads the subcommand that `args` name. */
type ProgramLoader = (args: readonly string[]) => Promise<Command>

const scripts = {
  bash: (name: string) => `_${name}() {
  local IFS=$'\\n'
  COMPREPLY=($(${name} completion bash -- "\${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null))
}
complete -o default -F _${name} ${name}
`,
  zsh: (name: string) => `_${name}() {
  local -a found
  found=(\${(f)"$(${name} completion zsh -- "\${(@)words[2,CURRENT]}" 2>/dev/null)"})
  if (( $#found )); then _describe ${name} found; else _files; fi
}
compdef _${name} ${name}
`,
  fish: (name: string) => `function _${name}
  set -l last (commandline -ct)
  set -l found (${name} completion fish -- (commandline -opc)[2..] "$last" 2>/dev/null)
  if set -q found[1]; printf '%s\\n' $found; else; __fish_complete_path "$last"; end
end
complete -c ${name} -f -a '(_${name})'
`,
}

type Shell = keyof typeof scripts

type Candidate = readonly [word: string, description: string]

export function completionCommand(name: string, load: ProgramLoader): Command {
  return new Command('completion')
    .description(
      'Prints a script that completes commands and options. In ~/.bashrc, write: ' +
        `eval "$(${name} completion bash)". See docs/reference/command-line.md.`,
    )
    .addArgument(new Argument('<shell>', 'your shell').choices(Object.keys(scripts)))
    .argument('[words...]', 'for the script: print the candidates for the last of these words')
    .action(async (shell: Shell, words: readonly string[]) => {
      if (words.length === 0) return void process.stdout.write(scripts[shell](name))
      const found = candidates(await load(words.slice(0, -1)), words)
      process.stdout.write(found.map((one) => `${completionLine(shell, one)}\n`).join(''))
    })
}

function completionLine(shell: Shell, [word, description]: Candidate): string {
  if (shell === 'bash' || description === '') return word
  return `${word}${shell === 'zsh' ? ':' : '\t'}${description.replace(/\s+/g, ' ')}`
}

/** Returns the possible completions of the last word. */
export function candidates(program: Command, words: readonly string[]): Candidate[] {
  const last = words.at(-1) ?? ''
  let command = program
  /** The option whose value comes next. */
  let open: Option | undefined
  // bash passes `--log=j` as three words.
  for (const word of words.slice(0, -1).filter((one) => one !== '=')) {
    if (word === '--') return []
    const isCalled = (one: Command) => [one.name(), ...one.aliases()].includes(word)
    if (open === undefined) command = command.commands.find(isCalled) ?? command
    open = optionsOf(command).find(({ long, required }) => required && long === word)
  }
  const all =
    open === undefined ? candidatesFor(command, last) : withoutDescriptions(open.argChoices)
  return all.filter(([word]) => word.startsWith(last))
}

function candidatesFor(command: Command, last: string): Candidate[] {
  if (last.startsWith('-')) {
    return optionsOf(command).map(({ long = '', description }) => [long, description])
  }
  const commands = command.createHelp().visibleCommands(command)
  return [
    ...commands.map((one): Candidate => [one.name(), one.summary() || one.description()]),
    ...command.registeredArguments.flatMap(({ argChoices }) => withoutDescriptions(argChoices)),
  ]
}

/** Returns the visible options of a command, including those inherited from its parent. */
function optionsOf(command: Command): Option[] {
  const inherited = command.parent?.parent ? command.parent.options : []
  const own = command.createHelp().visibleOptions(command)
  return [...own, ...inherited.filter(({ hidden }) => !hidden)]
}

function withoutDescriptions(choices: readonly string[] = []): Candidate[] {
  return choices.map((word) => [word, ''])
}
