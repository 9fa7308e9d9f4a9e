/**
 * The memory of a large store's blocks. The C library keeps small buffers in a heap that seldom
 * shrinks, but it maps each buffer of 32 MiB by itself, and returns that memory to the system. So
 * the blocks of a large store are parts of such buffers, the slabs. No part is used twice, because
 * readers may still have views of it. The garbage collector frees a slab when all views are gone,
 * so code that keeps a key or a value must copy it.
 */

export const slabUnits: number = (32 * 1024 * 1024) / 8

export interface Slab {
  readonly memory: ArrayBuffer
  /** The 8-byte units that have been allocated to blocks. */
  taken: number
  /** The 8-byte units of blocks that have not been released. */
  held: number
}

/** The part of a slab that holds one block. */
export interface SlabPart {
  readonly slab: Slab
  /** The offset in the slab, in 8-byte units. */
  readonly start: number
}

/** V8 starts a garbage collection when it sees this much new memory outside of its heap. */
const gcTriggerBytes = 128 * 1024 * 1024

/** The ticks after a slab's release that trigger a GC. Several, as readers may still hold it. */
const gcTriggerTicks = [1, 4, 16, 64, 256]

export class Slabs {
  readonly #slabUnits: number
  /** The slab from which new blocks are taken. */
  #currentSlab: Slab | null = null
  #heldUnits = 0
  /** The number of calls of `collect` since a slab was last released. */
  #ticksSinceRelease = Number.POSITIVE_INFINITY

  constructor(units: number) {
    this.#slabUnits = units
  }

  get heldUnits(): number {
    return this.#heldUnits
  }

  /** Returns zeroed memory for a block. In a small store, each block has a buffer of its own. */
  take(units: number): SlabPart {
    const isAlone = this.#heldUnits < this.#slabUnits || 8 * units > this.#slabUnits
    const hasRoom = this.#currentSlab !== null && this.#currentSlab.taken + units <= this.#slabUnits
    if (!isAlone && !hasRoom) this.#currentSlab = slabOf(this.#slabUnits)
    const slab = isAlone ? slabOf(units) : (this.#currentSlab as Slab)
    const start = slab.taken
    slab.taken += units
    slab.held += units
    this.#heldUnits += units
    return { slab, start }
  }

  /** Shrinks the slab's most recent allocation in place. Returns false for any other allocation. */
  shorten({ slab, start }: SlabPart, units: number, usedUnits: number): boolean {
    if (slab !== this.#currentSlab || start + units !== slab.taken) return false
    slab.taken -= units - usedUnits
    this.release({ slab, start }, units - usedUnits)
    return true
  }

  release({ slab }: SlabPart, units: number): void {
    slab.held -= units
    this.#heldUnits -= units
    if (slab.held === 0 && slab.memory.byteLength === 8 * slabUnits) this.#ticksSinceRelease = 0
  }

  /** Whether over an eighth of a block's slab is released, so that the block should move out. */
  isSparse({ slab }: SlabPart): boolean {
    return slab !== this.#currentSlab && 8 * slab.held < 7 * slab.taken
  }

  /**
   * Makes V8 collect the released slabs, which it would keep while the server is idle. Call it
   * regularly. It triggers the GC with a large buffer that is never touched, and takes no memory.
   */
  collect(): void {
    this.#ticksSinceRelease += 1
    // Use `Reflect.construct`, because bundlers remove a `new ArrayBuffer` whose result is unused.
    if (gcTriggerTicks.includes(this.#ticksSinceRelease))
      Reflect.construct(ArrayBuffer, [gcTriggerBytes])
  }
}

function slabOf(units: number): Slab {
  return { memory: new ArrayBuffer(8 * units), taken: 0, held: 0 }
}
