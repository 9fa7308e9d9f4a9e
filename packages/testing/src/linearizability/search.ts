/**
 * The search for a linearization of one partition (Wing and Gong's algorithm, with Lowe's cache of
 * configurations). It adds operations to the linearization one by one. If it meets the return of an
 * operation that is not yet included (the barrier), no operation that was called later can come
 * first. If no other operation fits either, the search goes back. It can be paused at any step and
 * resumed, so that one hard partition does not delay the others. Its structures are typed arrays.
 *
 * In each configuration reads come first. A read that fits and changes nothing can be added at
 * once, and no alternative has to be tried. Then come the other answered operations, and last the
 * unanswered ones, which may be left out. An unanswered operation that would change nothing is
 * never added.
 */
import { assert } from 'kontiki/internal/base/assert.js'
import { Random } from 'kontiki/internal/base/random.js'
import {
  FurthestOrders,
  type LinearizedOperation,
  replay,
  type SearchFindings,
} from './diagnosis.ts'
import type { RecordedOperation } from './history.ts'
import type { Model } from './model.ts'
import { EventList, SortedOperations } from './search-order.ts'

/** Number of word comparisons that take about as long as one step of the model. */
const wordsPerStep = 16

/**
 * `paused`: not finished, can continue. `full`: not finished, and the memory budget is exhausted.
 */
export type SearchStatus = 'paused' | 'ok' | 'illegal' | 'full'

/** The search tries candidates in phases. This first phase tries only the reads. */
const readsPhase = 0
/** The phase that tries the answered writes. It is used if no read is legal in this state. */
const writesPhase = 1
/** The phase that tries all answered operations. It is used after `#tryAllAnswered`. */
const allAnsweredPhase = 2
const unansweredPhase = 3
const exhaustedPhase = 4

export class Search<State, Input, Output> implements SearchFindings<State, Input, Output> {
  /** Number of steps. One step is a call of the model, or an equal amount of other work. */
  steps = 0
  readonly #model: Model<State, Input, Output>
  /** The model before narrowing, for results. A narrowed model may merge several states. */
  readonly #unnarrowedModel: Model<State, Input, Output>
  readonly #sortedOperations: SortedOperations<Input, Output>
  readonly #events: EventList
  readonly #linearized: LinearizedSet
  readonly #cache: ConfigurationCache
  readonly #furthestOrders = new FurthestOrders()
  readonly #states: StateTable<State>
  /** The linearization so far. The arrays below hold what backtracking restores at each depth. */
  readonly #stack: Int32Array
  readonly #stateBefore: Int32Array
  readonly #firstReturnBefore: Int32Array
  readonly #latestCallBefore: Float64Array
  readonly #phaseBefore: Uint8Array
  #depth = 0
  #state: number
  #remainingCount: number
  #phase = readsPhase
  /** The node of the next event to examine, in the event list that the current phase uses. */
  #cursor: number
  /** The node of the first return in the event list. Valid after the reads have been tried. */
  #firstReturn: number
  /** The position of the latest call in the linearization, or -1. */
  #latestCall = -1

  /** `narrowed` is `model` after `Model.narrow`, with all or some of the operations. */
  constructor(
    model: Model<State, Input, Output>,
    operations: readonly RecordedOperation<Input, Output>[],
    budget: MemoryBudget,
    narrowed: Model<State, Input, Output> = narrowModel(model, operations),
  ) {
    this.#unnarrowedModel = model
    this.#model = narrowed
    this.#sortedOperations = new SortedOperations(narrowed, operations)
    this.#events = new EventList(this.#sortedOperations)
    const { answeredCount } = this.#sortedOperations
    const count = this.#sortedOperations.operations.length
    this.#linearized = new LinearizedSet(answeredCount, count - answeredCount)
    this.#cache = new ConfigurationCache(budget)
    this.#states = new StateTable((state) => narrowed.key(state), this.#cache)
    this.#stack = new Int32Array(count)
    this.#stateBefore = new Int32Array(count)
    this.#firstReturnBefore = new Int32Array(count)
    this.#latestCallBefore = new Float64Array(count)
    this.#phaseBefore = new Uint8Array(count)
    this.#state = this.#states.numberOf(narrowed.init())
    this.#remainingCount = answeredCount
    this.#cursor = this.#events.first
    this.#firstReturn = this.#events.answeredHead
  }

  /** Continues for at most `steps` steps. */
  run(steps: number): SearchStatus {
    const limit = this.steps + steps
    while (this.#remainingCount > 0) {
      if (this.steps >= limit) return 'paused'
      if (this.#cache.isFull) return 'full'
      const operation = this.#nextCandidate()
      if (operation >= 0) this.#tryOperation(operation)
      else if (!this.#backtrack()) return 'illegal'
    }
    return 'ok'
  }

  /** Frees the memory of the cache. The search cannot continue; its results remain. */
  release(): void {
    this.#cache.release()
  }

  get furthestPosition(): number {
    return this.#furthestOrders.position
  }

  /**
   * Returns the states at the latest return that the search reached, at most `possibleStatesMax`.
   */
  furthestStates(): readonly State[] {
    return this.#furthestOrders
      .all()
      .map((order) => this.#replay(order).at(-1)?.state ?? this.#unnarrowedModel.init())
  }

  linearization(): readonly LinearizedOperation<State, Input, Output>[] {
    const isFound = this.#remainingCount === 0
    return this.#replay(
      isFound ? this.#stack.subarray(0, this.#depth) : this.#furthestOrders.longest(),
    )
  }

  #replay(order: Int32Array): readonly LinearizedOperation<State, Input, Output>[] {
    return replay(this.#unnarrowedModel, this.#sortedOperations.operations, order)
  }

  /** Returns the next operation to try in this configuration, or -1 if there is none. */
  #nextCandidate(): number {
    if (this.#phase === exhaustedPhase) return -1
    if (this.#phase === readsPhase) {
      const read = this.#nextAnswered(true)
      if (read >= 0) return read
      this.#firstReturn = this.#cursor
      this.#phase = writesPhase
      this.#cursor = this.#events.first
    }
    if (this.#phase !== unansweredPhase) {
      const operation = this.#nextAnswered(false)
      if (operation >= 0) return operation
      this.#phase = unansweredPhase
      this.#cursor = this.#events.firstUnanswered
    }
    const operation = this.#nextUnanswered()
    if (operation < 0) {
      const position = this.#events.position(this.#firstReturn)
      this.#furthestOrders.record(position, this.#state, this.#stack, this.#depth)
    }
    return operation
  }

  #nextAnswered(isRead: boolean): number {
    const events = this.#events
    while (!events.isReturn(this.#cursor)) {
      const operation = this.#cursor >>> 1
      assert(this.#cursor !== events.answeredHead, 'what is not placed has its return in the list')
      this.#cursor = events.after(this.#cursor)
      const isWanted =
        this.#phase === allAnsweredPhase || this.#sortedOperations.isRead(operation) === isRead
      if (isWanted) return operation
    }
    return -1
  }

  #nextUnanswered(): number {
    const events = this.#events
    while (this.#cursor !== events.unansweredHead) {
      const node = this.#cursor
      if (events.position(node) > events.position(this.#firstReturn)) break
      this.#cursor = events.after(node)
      const operation = events.unansweredOperation(node)
      const isTooLate = this.#operation(operation).returnPosition < this.#latestCall
      if (!isTooLate && this.#isFirstAmongEquivalent(operation)) return operation
    }
    return -1
  }

  /**
   * Whether this unanswered operation has the earliest deadline among the interchangeable ones that
   * could take effect now. Only that one is tried: no other can allow more orders. One whose later
   * call would pass the deadline of a third operation is not interchangeable.
   */
  #isFirstAmongEquivalent(operation: number): boolean {
    const { previousEquivalent, deadlines } = this.#sortedOperations
    const barrier = this.#events.position(this.#firstReturn)
    const expired = this.#expiredAfter(operation)
    let earlier = previousEquivalent[operation] as number
    while (earlier >= 0) {
      const { callPosition, returnPosition } = this.#operation(earlier)
      const isPossible = callPosition < barrier && returnPosition >= this.#latestCall
      const isAsGood = isPossible && this.#expiredAfter(earlier) <= expired
      if (isAsGood && !this.#linearized.has(earlier)) return false
      // Without deadlines, interchangeable operations are used in call order: one check suffices.
      if (deadlines.length === 0) return true
      earlier = previousEquivalent[earlier] as number
    }
    return true
  }

  /** Returns how many deadlines will have passed if this operation comes next. */
  #expiredAfter(operation: number): number {
    const { callPosition } = this.#operation(operation)
    return this.#sortedOperations.expiredBefore(Math.max(this.#latestCall, callPosition))
  }

  #tryOperation(operation: number): void {
    this.steps++
    const { input, output, callPosition } = this.#operation(operation)
    const next = this.#model.step(this.#states.state(this.#state), input, output)
    if (next === undefined) return
    const nextState = this.#states.numberOf(next)
    const latestCall = Math.max(this.#latestCall, callPosition)
    const expired = this.#expiredAfter(operation)
    const isUnchanged = nextState === this.#state
    if (this.#phase === unansweredPhase && isUnchanged) return
    if (this.#phase === readsPhase) {
      const isHarmless =
        isUnchanged && expired === this.#sortedOperations.expiredBefore(this.#latestCall)
      if (!isHarmless) {
        this.#tryAllAnswered()
        return
      }
    }
    this.#linearized.add(operation)
    const isNew = this.#cache.add(this.#linearized, nextState, expired)
    this.steps += Math.floor(this.#cache.wordsCompared / wordsPerStep)
    if (isNew) this.#linearize(operation, nextState, latestCall)
    else {
      this.#linearized.remove(operation)
      if (this.#phase === readsPhase) this.#phase = exhaustedPhase
    }
  }

  /**
   * Switches to trying all answered operations. This is needed if a read is legal here, but would
   * change the state or pass the deadline of an unanswered operation.
   */
  #tryAllAnswered(): void {
    while (!this.#events.isReturn(this.#cursor)) this.#cursor = this.#events.after(this.#cursor)
    this.#firstReturn = this.#cursor
    this.#phase = allAnsweredPhase
    this.#cursor = this.#events.first
  }

  #linearize(operation: number, nextState: number, latestCall: number): void {
    const depth = this.#depth++
    this.#stack[depth] = operation
    this.#stateBefore[depth] = this.#state
    this.#firstReturnBefore[depth] = this.#firstReturn
    this.#latestCallBefore[depth] = this.#latestCall
    this.#phaseBefore[depth] = this.#phase
    this.#state = nextState
    this.#latestCall = latestCall
    if (operation < this.#sortedOperations.answeredCount) this.#remainingCount--
    this.#events.removeEvents(operation)
    this.#phase = readsPhase
    this.#cursor = this.#events.first
  }

  /** Undoes the last operation, and any reads before it that were added without alternatives. */
  #backtrack(): boolean {
    do {
      if (this.#depth === 0) return false
      this.#undoLast()
    } while (this.#phase === readsPhase)
    return true
  }

  #undoLast(): void {
    const depth = --this.#depth
    const operation = this.#stack[depth] as number
    this.#state = this.#stateBefore[depth] as number
    this.#firstReturn = this.#firstReturnBefore[depth] as number
    this.#latestCall = this.#latestCallBefore[depth] as number
    this.#phase = this.#phaseBefore[depth] as number
    this.#linearized.remove(operation)
    if (operation < this.#sortedOperations.answeredCount) this.#remainingCount++
    this.#events.restoreEvents(operation)
    this.#cursor = this.#events.after(this.#events.callNode(operation))
  }

  #operation(index: number): RecordedOperation<Input, Output> {
    return this.#sortedOperations.operations[index] as RecordedOperation<Input, Output>
  }
}

function narrowModel<State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: readonly RecordedOperation<Input, Output>[],
): Model<State, Input, Output> {
  return model.narrow?.(operations) ?? model
}

/*
 * The configurations that the search has already examined: the operations in the order, and the
 * resulting state. What follows depends on nothing else, so there is no need to examine one twice
 * (Lowe's memoization). The same applies to a configuration that differs only in having fewer
 * unanswered operations left that can still take effect. Those operations are optional, so
 * everything that can follow it can also follow the other one.
 *
 * The cache is a hash table with open addressing. Its slots lead to chains in one growing array of
 * words, so that millions of entries are only a few objects for the garbage collector. Entries with
 * equal hashes are always compared word by word: a collision costs time, but never changes a
 * verdict.
 */

/**
 * The offsets of the header fields of a cache entry. `nextWord` holds the offset of the chain's
 * next entry plus one, or 0 at the end of the chain.
 */
const nextWord = 0
const stateWord = 1
const lowWord = 2
const highWord = 3
const expiredWord = 4
const headerWords = 5
const initialSlots = 64
const initialArenaWords = 256
const bytesPerWord = 4

/** The number of bytes that may still be used. Shared by all searches of one check. */
export interface MemoryBudget {
  bytesLeft: number
}

export class ConfigurationCache {
  /** How many words the last `add` compared in the bit sets of unanswered operations. */
  wordsCompared = 0
  readonly #budget: MemoryBudget
  #chargedBytes = 0
  /** The hash table. A slot holds the offset of a chain's first entry plus one, or 0 if free. */
  #slots = new Int32Array(initialSlots)
  #hashes = new Int32Array(initialSlots)
  /** All entries, each as a header, `unansweredWords`, and `words` from `low` to `high - 1`. */
  #arena = new Int32Array(initialArenaWords)
  #arenaLength = 0
  #chainCount = 0

  constructor(budget: MemoryBudget) {
    this.#budget = budget
    this.charge(bytesPerWord * (2 * initialSlots + initialArenaWords))
  }

  /** True if the memory budget is exceeded. */
  get isFull(): boolean {
    return this.#budget.bytesLeft < 0
  }

  /** Takes bytes from the budget, also for data that the search stores outside the cache. */
  charge(bytes: number): void {
    this.#chargedBytes += bytes
    this.#budget.bytesLeft -= bytes
  }

  /**
   * Deletes all entries and returns the bytes to the budget. The cache cannot be used afterwards.
   */
  release(): void {
    this.#budget.bytesLeft += this.#chargedBytes
    this.#chargedBytes = 0
    this.#slots = new Int32Array(0)
    this.#hashes = new Int32Array(0)
    this.#arena = new Int32Array(0)
  }

  /**
   * Adds a configuration. Returns false if the cache has the same or a dominating one, so that the
   * search can skip it. `state` is the number of a state. `expired` counts the unanswered
   * operations whose deadline has passed: it no longer matters whether they were used.
   */
  add(set: LinearizedSet, state: number, expired: number): boolean {
    this.wordsCompared = 0
    const hash = set.hash ^ Math.imul(state + 1, 0x9e3779b1)
    const mask = this.#slots.length - 1
    let slot = (hash ^ (hash >>> 15)) & mask
    while (this.#slots[slot] !== 0) {
      const first = (this.#slots[slot] as number) - 1
      if (this.#hashes[slot] === hash && this.#matchesStateAndAnsweredSet(first, set, state)) {
        return this.#addToChain(first, set, state, expired)
      }
      slot = (slot + 1) & mask
    }
    this.#slots[slot] = this.#append(set, state, expired) + 1
    this.#hashes[slot] = hash
    this.#chainCount++
    if (this.#chainCount * 2 > this.#slots.length) this.#growTable()
    return true
  }

  /** Returns whether the entry has the same state and the same answered operations. */
  #matchesStateAndAnsweredSet(entry: number, set: LinearizedSet, state: number): boolean {
    const arena = this.#arena
    const { low, high, words } = set
    if (arena[entry + stateWord] !== state || arena[entry + lowWord] !== low) return false
    if (arena[entry + highWord] !== high) return false
    let at = entry + headerWords + set.unansweredWords.length
    for (let i = low; i < high; i++) if (arena[at++] !== words[i]) return false
    return true
  }

  #addToChain(first: number, set: LinearizedSet, state: number, expired: number): boolean {
    let last = first
    for (let entry = first; entry >= 0; entry = (this.#arena[entry + nextWord] as number) - 1) {
      if (this.#dominates(entry, set, expired)) return false
      last = entry
    }
    // `#append` may replace the arena, so `this.#arena` is read only after the call.
    const added = this.#append(set, state, expired)
    this.#arena[last + nextWord] = added + 1
    return true
  }

  /** Whether the cached entry can still use every unanswered operation that `set` can still use. */
  #dominates(entry: number, set: LinearizedSet, expired: number): boolean {
    const arena = this.#arena
    const { unansweredWords } = set
    this.wordsCompared++
    if ((arena[entry + expiredWord] as number) > expired) return false
    const first = expired >>> 5
    const at = entry + headerWords
    for (let i = first; i < unansweredWords.length; i++) {
      this.wordsCompared++
      const spent = (arena[at + i] as number) & ~(unansweredWords[i] as number)
      if ((i === first ? spent >>> (expired & 31) : spent) !== 0) return false
    }
    return true
  }

  #append(set: LinearizedSet, state: number, expired: number): number {
    const { low, high, words, unansweredWords } = set
    const entry = this.#arenaLength
    const end = entry + headerWords + unansweredWords.length + (high - low)
    while (end > this.#arena.length) this.#growArena()
    const arena = this.#arena
    arena[entry + nextWord] = 0
    arena[entry + stateWord] = state
    arena[entry + lowWord] = low
    arena[entry + highWord] = high
    arena[entry + expiredWord] = expired
    arena.set(unansweredWords, entry + headerWords)
    let at = entry + headerWords + unansweredWords.length
    for (let i = low; i < high; i++) arena[at++] = words[i] as number
    this.#arenaLength = end
    return entry
  }

  #growArena(): void {
    const length = this.#arena.length * 2
    assert(length < 2 ** 31, 'an entry is found by an int32')
    this.charge(bytesPerWord * (length - this.#arena.length))
    const grown = new Int32Array(length)
    grown.set(this.#arena)
    this.#arena = grown
  }

  #growTable(): void {
    const [slots, hashes] = [this.#slots, this.#hashes]
    this.charge(2 * bytesPerWord * slots.length)
    this.#slots = new Int32Array(slots.length * 2)
    this.#hashes = new Int32Array(slots.length * 2)
    const mask = this.#slots.length - 1
    for (let i = 0; i < slots.length; i++) {
      if (slots[i] === 0) continue
      const hash = hashes[i] as number
      let slot = (hash ^ (hash >>> 15)) & mask
      while (this.#slots[slot] !== 0) slot = (slot + 1) & mask
      this.#slots[slot] = slots[i] as number
      this.#hashes[slot] = hash
    }
  }
}

/*
 * The operations in the order so far, as one bit per operation. Answered and unanswered operations
 * have separate words. The words of the answered ones fill from the front: the words below `low`
 * are full, those from `high` on are empty, and only the few between have to be stored and
 * compared. Each change updates the hash of the answered operations in O(1) (Zobrist: a random word
 * per operation, xor).
 */

const allBits = -1

export class LinearizedSet {
  /** Bits of the answered operations, 32 per word. */
  readonly words: Int32Array
  /** Bits of the unanswered operations, 32 per word. */
  readonly unansweredWords: Int32Array
  /** The index of the first word of `words` that has an unset bit. */
  low = 0
  /** The index after the last word of `words` that has a set bit. Never below `low`. */
  high = 0
  /** The hash of the answered operations, an int32. Equal sets have equal hashes. */
  hash = 0
  readonly #answeredCount: number
  readonly #zobristKeys: Int32Array

  /** Operations 0 to answeredCount - 1 are answered; the next unansweredCount are not. */
  constructor(answeredCount: number, unansweredCount: number) {
    this.words = new Int32Array((answeredCount + 31) >>> 5)
    this.unansweredWords = new Int32Array((unansweredCount + 31) >>> 5)
    this.#answeredCount = answeredCount
    this.#zobristKeys = new Int32Array(answeredCount)
    const random = new Random('linearized set')
    for (let i = 0; i < answeredCount; i++) this.#zobristKeys[i] = random.uint32()
  }

  has(operation: number): boolean {
    const isAnswered = operation < this.#answeredCount
    const words = isAnswered ? this.words : this.unansweredWords
    const bit = isAnswered ? operation : operation - this.#answeredCount
    return ((words[bit >>> 5] as number) & (1 << (bit & 31))) !== 0
  }

  /** Adds an operation that is not in the set. */
  add(operation: number): void {
    if (operation >= this.#answeredCount) {
      flipBit(this.unansweredWords, operation - this.#answeredCount)
      return
    }
    this.hash ^= this.#zobristKeys[operation] as number
    flipBit(this.words, operation)
    const word = operation >>> 5
    if (word >= this.high) this.high = word + 1
    while (this.low < this.high && this.words[this.low] === allBits) this.low++
  }

  /** Removes an operation that is in the set. */
  remove(operation: number): void {
    if (operation >= this.#answeredCount) {
      flipBit(this.unansweredWords, operation - this.#answeredCount)
      return
    }
    this.hash ^= this.#zobristKeys[operation] as number
    flipBit(this.words, operation)
    const word = operation >>> 5
    if (word < this.low) this.low = word
    while (this.high > this.low && this.words[this.high - 1] === 0) this.high--
    assert(this.low <= this.high, 'the full words of a set end before its empty words begin')
  }
}

function flipBit(words: Int32Array, bit: number): void {
  words[bit >>> 5] = (words[bit >>> 5] as number) ^ (1 << (bit & 31))
}

/* Assigns small numbers to states. Equal states have the same number. */

/** Estimated bytes for a state and its key, charged to the budget of the cache. */
const bytesPerState = 128
const bytesPerCharacter = 2

class StateTable<State> {
  readonly #keyOf: (state: State) => unknown
  readonly #cache: ConfigurationCache
  readonly #states: State[] = []
  readonly #numberByKey = new Map<unknown, number>()

  constructor(keyOf: (state: State) => unknown, cache: ConfigurationCache) {
    this.#keyOf = keyOf
    this.#cache = cache
  }

  numberOf(state: State): number {
    const key = this.#keyOf(state)
    const known = this.#numberByKey.get(key)
    if (known !== undefined) return known
    const text = typeof key === 'string' ? key.length * bytesPerCharacter : 0
    this.#cache.charge(bytesPerState + text)
    this.#states.push(state)
    this.#numberByKey.set(key, this.#states.length - 1)
    return this.#states.length - 1
  }

  state(number: number): State {
    return this.#states[number] as State
  }
}
