/**
 * The lock's socket on Windows: a named pipe, whose name every user can see. A file in the data
 * directory has two secrets. The client sends the first, and the holder answers with the second. So
 * the client detects an impostor that has taken the name of a dead holder's pipe.
 */
import { randomBytes, timingSafeEqual } from 'node:crypto'
import type { Socket } from 'node:net'
import { inodeOf } from './system.ts'

const secretBytes = 16
const secretTimeoutMs = 30_000

/** Returns the pipe's name. It contains the inode, so that a copied directory gets another pipe. */
export function pipeAddress(directory: string, lockName: string): string {
  return `\\\\.\\pipe\\kontiki-${inodeOf(directory)}-${lockName}`
}

export function newSecrets(): Buffer {
  return randomBytes(2 * secretBytes)
}

/** The holder's side. Calls `admitted` if the client has the secrets, and closes otherwise. */
export function admitClient(socket: Socket, secrets: Buffer, admitted: () => void): void {
  expectSecret(socket.unref(), secrets.subarray(0, secretBytes), () => {
    socket.ref().write(secrets.subarray(secretBytes))
    admitted()
  })
}

/** The client's side. Calls `verified` if the holder has the secrets, and closes otherwise. */
export function verifyHolder(socket: Socket, secrets: Buffer, verified: () => void): void {
  // The holder may still be writing the secrets file. Close, or it would wait for missing bytes.
  if (secrets.length !== 2 * secretBytes) return void socket.destroy()
  socket.write(secrets.subarray(0, secretBytes))
  expectSecret(socket, secrets.subarray(secretBytes), verified)
}

function expectSecret(socket: Socket, secret: Buffer, matched: () => void): void {
  const timer = setTimeout(() => socket.destroy(), secretTimeoutMs).unref()
  const read = (): void => {
    const received: Buffer | null = socket.read(secretBytes)
    if (received === null) return
    clearTimeout(timer)
    socket.off('readable', read)
    if (received.length === secret.length && timingSafeEqual(received, secret)) matched()
    else socket.destroy()
  }
  socket.on('readable', read).on('close', () => clearTimeout(timer))
}
