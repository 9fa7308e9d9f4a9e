/** A client over TCP that sends exactly the arguments of Figure 6.1. */
import { connect } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { value } from '../../../../test/harness/machines.ts'
import { type Fields, ours } from '../../../../test/harness/reflection.ts'
import { waitFor } from '../../../../test/harness/waiting.ts'
import { Cluster } from './servers.ts'

/** Sends one frame on a new connection, and returns the fields of the response. */
async function exchange(address: string, request: Fields): Promise<Fields> {
  const message = ours.encode(request)
  const length = Buffer.alloc(4)
  length.writeUInt32BE(message.length)
  const socket = connect(Number(address.split(':')[1]), '127.0.0.1')
  socket.write(Buffer.concat([length, message]))
  let frame = Buffer.alloc(0)
  for await (const chunk of socket) {
    frame = Buffer.concat([frame, chunk])
    if (frame.length > 4 && frame.length === 4 + frame.readUInt32BE()) {
      return Object.values(ours.decode(frame.subarray(4)))[0] as Fields
    }
  }
  throw new Error('the server has closed the connection')
}

test('a command is executed once, also if it is repeated at the next leader', async () => {
  const cluster = await Cluster.start(3)
  onTestFinished(() => cluster.end())
  const leaderId = async () => (await cluster.leader()).status().id
  const call = (request: Fields) =>
    waitFor('the status OK', async () => {
      const response = await exchange(cluster.addresses[await leaderId()] as string, request)
      return response.Status === 1 ? response : null
    })
  const resultOf = async (request: Fields) => `${(await call(request)).Response}`
  const { ClientId } = await call({ RegisterClientRequest: {} })
  const add = (SequenceNum: number) =>
    resultOf({ ClientRequest: { ClientId, SequenceNum, Command: Buffer.from('{"add":5}') } })
  expect(await Promise.all([add(1), add(1)])).toEqual(['5', '5'])
  await cluster.close(await leaderId())
  expect([await add(1), await add(2)]).toEqual(['5', '10'])
  const Query = Buffer.from(JSON.stringify(value))
  expect(await resultOf({ ClientQueryRequest: { Query } })).toBe('10')
})
