/**
 * Counts how often each check was active. A check that faults always switch off passes every seed,
 * and only its count shows that. The counts belong to the thread, and never influence a run.
 */

/** For each check, the number of times that it could have failed a run. */
export type Activity = Readonly<Record<string, number>>

export type Checking<Name> = (name: Name, applies?: boolean) => boolean

const counters = new Map<string, { count: number }>()

/**
 * Declares the checks of one subject. A check calls the returned function with its precondition,
 * just before it compares. The function returns that precondition, and counts it if it holds.
 */
export function defineChecks<const Name extends string>(
  subject: string,
  names: readonly Name[],
): Checking<Name> {
  const own = new Map(names.map((name) => [name, { count: 0 }]))
  for (const [name, counter] of own) counters.set(`${subject}: ${name}`, counter)
  return (name, applies = true) => {
    const counter = own.get(name)
    if (applies && counter !== undefined) counter.count += 1
    return applies
  }
}

/** Returns the counts since the last call, also those that are 0. */
export function takeActivity(): Activity {
  const activity = Object.fromEntries([...counters].map(([name, { count }]) => [name, count]))
  for (const counter of counters.values()) counter.count = 0
  return activity
}
