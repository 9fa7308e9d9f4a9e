/** Cleans up after a start that fails, because its caller receives nothing that it could close. */

/** Runs the remaining steps of a start. If they throw, closes what earlier steps have opened. */
export async function closeOnError<Result>(
  opened: { close(): Promise<void> },
  finish: () => Result | Promise<Result>,
): Promise<Result> {
  try {
    return await finish()
  } catch (error) {
    await opened.close().catch(() => {})
    throw error
  }
}
