/**
 * Shares the event loop between the connections that have waiting answers. A client that reads as
 * fast as the server writes would otherwise keep the loop until its answer is complete.
 */

export interface Sender {
  /** Sends one frame. Returns whether it can send another. Does not throw. */
  sendFrame(): boolean
}

/** The time that all connections of the process have in one turn of the event loop. */
const turnMs = 3

const senders = new Set<Sender>()
let leftMs = turnMs
let isSending = false
let isScheduled = false

/** Lets a sender send until it cannot: now as far as this turn allows, the rest in later ones. */
export function sendInTurns(sender: Sender): void {
  senders.add(sender)
  if (!isSending) send()
}

function send(): void {
  isSending = true
  const end = performance.now() + leftMs
  for (const sender of senders) {
    if (leftMs <= 0) break
    senders.delete(sender)
    if (sender.sendFrame()) senders.add(sender)
    leftMs = end - performance.now()
  }
  isSending = false
  if (!isScheduled) setImmediate(nextTurn)
  isScheduled = true
}

function nextTurn(): void {
  isScheduled = false
  leftMs = turnMs
  if (senders.size > 0) send()
}
