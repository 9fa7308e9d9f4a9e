/** Flags without a value, which environment variables can set too. */
import type { Command, Option } from 'commander'
import { parseSwitch } from 'kontiki/internal/base/quantities.js'
import { variableOf } from './arguments.ts'

/**
 * Sets a boolean flag from its environment variable. commander would enable a flag for any value,
 * even `false`, which is dangerous for a flag that creates a new cluster.
 */
export function readSwitchFromEnv(command: Command, option: Option): void {
  const variable = variableOf(option.name())
  const text = process.env[variable]
  const isOn = text === undefined ? false : parseSwitch(text)
  if (isOn === null) {
    command.error(
      `error: ${variable} is ${JSON.stringify(text)}; use 1 or true to turn it on, 0 or ` +
        'false to turn it off',
    )
  }
  const name = option.attributeName()
  if (isOn && command.getOptionValue(name) === undefined) {
    command.setOptionValueWithSource(name, true, 'env')
  }
}
