/**
 * Compresses and encrypts a text for one other server. The channel's messages stay in the log and
 * in backups, but the private keys exist only in the memory of the two processes.
 */
import { createCipheriv, createDecipheriv, createECDH, hkdfSync, randomBytes } from 'node:crypto'
import { deflateRawSync, inflateRawSync } from 'node:zlib'

const cipherName = 'aes-256-gcm'
const nonceBytes = 12
const tagBytes = 16

/** The largest text before compression. */
const textBytesMax = 64 * 1024 * 1024

/** Each start of a server brings a new public key, so the keys of old ones must be dropped. */
const sharedKeysMax = 1000

/** An encrypted text. All fields are Base64. */
export interface Sealed {
  /** The sender's public key. */
  readonly publicKey: string
  readonly nonce: string
  readonly ciphertext: string
  readonly tag: string
}

export class Sealing {
  readonly #keyPair = createECDH('prime256v1')
  readonly publicKey: string = this.#keyPair.generateKeys('base64')
  /** The symmetric keys, by the other server's public key. */
  readonly #sharedKeys = new Map<string, Uint8Array>()

  /** Encrypts a text for the server with this public key. */
  seal(text: string, recipientKey: string): Sealed {
    const bytes = Buffer.from(text)
    if (bytes.length > textBytesMax) {
      throw new Error(`a message has ${bytes.length} bytes, and the limit is ${textBytesMax}`)
    }
    const nonce = randomBytes(nonceBytes)
    const cipher = createCipheriv(cipherName, this.#sharedKeyWith(recipientKey), nonce)
    const ciphertext = Buffer.concat([cipher.update(deflateRawSync(bytes)), cipher.final()])
    return {
      publicKey: this.publicKey,
      nonce: nonce.toString('base64'),
      ciphertext: ciphertext.toString('base64'),
      tag: cipher.getAuthTag().toString('base64'),
    }
  }

  /** Returns the text. Throws if it was changed, or encrypted for a different server. */
  open({ publicKey, nonce, ciphertext, tag }: Sealed): string {
    const key = this.#sharedKeyWith(publicKey)
    const options = { authTagLength: tagBytes }
    const decipher = createDecipheriv(cipherName, key, Buffer.from(nonce, 'base64'), options)
    decipher.setAuthTag(Buffer.from(tag, 'base64'))
    const compressed = Buffer.concat([decipher.update(ciphertext, 'base64'), decipher.final()])
    return inflateRawSync(compressed, { maxOutputLength: textBytesMax }).toString()
  }

  #sharedKeyWith(publicKey: string): Uint8Array {
    const known = this.#sharedKeys.get(publicKey)
    if (known !== undefined) return known
    const secret = this.#keyPair.computeSecret(publicKey, 'base64')
    const key = new Uint8Array(hkdfSync('sha256', secret, '', 'kontiki/socket.io', 32))
    if (this.#sharedKeys.size === sharedKeysMax) this.#sharedKeys.clear()
    this.#sharedKeys.set(publicKey, key)
    return key
  }
}
