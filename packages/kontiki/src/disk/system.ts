/** Facts about the operating system. docs/internals/platforms.md lists how systems differ. */
import { isError } from '../base/realms.ts'

export function isWindows(): boolean {
  return process.platform === 'win32'
}

/** Whether an error of the system has one of these codes. */
export function hasCode(error: unknown, ...codes: string[]): boolean {
  return isError(error) && 'code' in error && codes.includes(String(error.code))
}
