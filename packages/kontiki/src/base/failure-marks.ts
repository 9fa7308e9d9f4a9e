/**
 * The beginnings of messages that refine the status of a response. A new status would be unknown to
 * the clients of the last release, which show these words as part of the message.
 */

/** With `commandFailed`: the command has had no effect. */
export const undoneMark = 'it was undone: '

/** With `badRequest`: the state machine refuses all calls, because its copies differ. */
export const divergedMark = 'no majority of the members has the same state'
