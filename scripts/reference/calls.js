/** Finds the calls that take a type of settings, and names them as a program writes them. */
import ts from 'typescript';
import { descriptionOf, exported, isMethod, parameterTypesOf, propertiesOf, signaturesOf, typeOf, } from './sources.js';
/** The manual's variable for an object, if it is not the name of the object's type. */
const variables = {
    Keyspace: 'store',
    MemberStore: 'store',
    SimulatedStore: 'store',
    Database: 'db',
    DatabaseClient: 'db',
    DatabaseMember: 'db',
    Statements: 'db',
    InteractiveTransaction: 'tx',
    OpenTransaction: 'tx',
    ByteClient: 'client',
    DiskCalls: 'raw',
    KontikiReplica: 'replica',
    KontikiServer: 'server',
    SimulatedCluster: 'cluster',
};
/** The calls of these objects come first, in this order. */
const usualObjects = ['store', 'election', 'channel', 'queue', 'db', 'server', 'admin'];
function takes(call, type) {
    return signaturesOf(call).some((signature) => parameterTypesOf(signature).includes(type));
}
function callsOfExport(one, type) {
    if (isMethod(one.symbol))
        return takes(one.symbol, type) ? [one] : [];
    const variable = variables[one.name] ?? one.name.replace(/^./, (first) => first.toLowerCase());
    return propertiesOf(typeOf(one))
        .filter((member) => isMethod(member) && takes(member, type))
        .map((symbol) => ({ name: `${variable}.${symbol.name}`, symbol }));
}
function constructorsOf(type) {
    return exported.flatMap(({ name, symbol }) => {
        const construction = symbol.members?.get(ts.InternalSymbolName.Constructor);
        return construction && takes(construction, type) ? `new ${name}` : [];
    });
}
/** Orders calls by their object, and then by name. Functions come last. */
export function compareCalls(a, b) {
    const rankOf = (call) => {
        const rank = usualObjects.findIndex((object) => call.startsWith(`${object}.`));
        return rank === -1 ? usualObjects.length : rank;
    };
    return rankOf(a) - rankOf(b) || a.localeCompare(b, 'en');
}
function findCalls(type) {
    const calls = new Set(exported.flatMap((one) => callsOfExport(one, type).map(({ name }) => name)));
    // Where a function or a method takes the type, programs do not call the constructor.
    return calls.size > 0 ? [...calls].sort(compareCalls) : constructorsOf(type);
}
const found = new Map();
/** Returns the calls that take this type, such as `store.put`. */
export function callsOf(type) {
    const calls = found.get(type) ?? findCalls(type);
    found.set(type, calls);
    return calls;
}
/** Returns the sentences on timeouts from the doc comment of each call that takes this type. */
export function timeoutNotesOf(type) {
    const calls = exported.flatMap((one) => callsOfExport(one, type));
    const notes = new Map();
    for (const { name, symbol } of calls.sort((a, b) => compareCalls(a.name, b.name))) {
        const sentences = descriptionOf(symbol).flatMap((text) => text.split(/(?<=\.) (?=[A-Z`])/));
        const note = sentences.filter((text) => /\b(timeout|times out|without limit)\b/i.test(text));
        if (note.length > 0)
            notes.set(name, note.join(' '));
    }
    return notes;
}
