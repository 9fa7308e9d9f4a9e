/** The exports of the package and their doc comments, as the TypeScript compiler reads them. */
import { join, posix } from 'node:path';
import ts from 'typescript';
import { readText, root } from './files.js';
/** Entries for the developers of Raft implementations, which docs/internals describes. */
const forImplementers = ['./raft', './sim', './linearizability'];
const { exports } = JSON.parse(readText('package.json'));
/** The source file of each entry for users, by its import path. */
export const entries = new Map(Object.entries(exports).flatMap(([path, { 'kontiki-source': source }]) => {
    if (source === undefined || path.startsWith('./internal/'))
        return [];
    if (forImplementers.includes(path))
        return [];
    return [[posix.join('kontiki', path), join(root, source)]];
}));
const program = ts.createProgram([...entries.values()], {
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ES2023,
    customConditions: ['kontiki-source'],
    allowImportingTsExtensions: true,
    noEmit: true,
    strict: true,
    types: ['node'],
});
export const checker = program.getTypeChecker();
/** Whether users should know the symbol: it is ours, and not private. */
export function isPublic(symbol) {
    const [declaration] = symbol.declarations ?? [];
    if (declaration === undefined || /^(#|__#)/.test(symbol.name))
        return false;
    if (declaration.getSourceFile().fileName.includes('node_modules'))
        return false;
    const hidden = ts.ModifierFlags.Private | ts.ModifierFlags.Protected;
    if (ts.getCombinedModifierFlags(declaration) & hidden)
        return false;
    return !ts.getJSDocTags(declaration).some(({ tagName }) => {
        return ['hidden', 'internal'].includes(tagName.text);
    });
}
function withoutAlias(named) {
    return named.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(named) : named;
}
function exportsOf(entry, path) {
    const module = checker.getSymbolAtLocation(program.getSourceFile(path));
    return checker.getExportsOfModule(module).map((named) => {
        return { name: named.name, entry, symbol: withoutAlias(named) };
    });
}
/** Each public export once, with the first entry that has it, in the order of the names. */
export const exported = [...entries]
    .flatMap(([entry, path]) => exportsOf(entry, path))
    .filter(({ symbol }, i, all) => all.findIndex((other) => other.symbol === symbol) === i)
    .filter(({ symbol }) => isPublic(symbol))
    .sort((a, b) => a.name.localeCompare(b.name, 'en'));
/** Returns the public properties of a type. For a union, these are those of all its parts. */
export function propertiesOf(type) {
    const all = (type.isUnion() ? type.types : [type]).flatMap((part) => part.getProperties());
    return all
        .filter(({ name }, i) => all.findIndex((other) => other.name === name) === i)
        .filter(isPublic);
}
export function typeOf({ symbol }) {
    return checker.getDeclaredTypeOfSymbol(symbol);
}
export function isMethod(symbol) {
    return Boolean(symbol.flags & (ts.SymbolFlags.Method | ts.SymbolFlags.Function));
}
/** Returns the signatures of a function or method that callers see. */
export function signaturesOf(symbol) {
    const all = (symbol.declarations ?? []).filter(ts.isFunctionLike);
    // The last declaration of a function with overloads is its implementation.
    return all.length > 1 ? all.filter((one) => !('body' in one && one.body)) : all;
}
/** Returns the identifiers in the types of a signature's parameters. */
export function parameterTypesOf({ parameters }) {
    return parameters.flatMap(({ type }) => type?.getText().match(/\w+/g) ?? []);
}
/** Returns the named types of this repository that occur in a piece of code. */
export function typesIn(node) {
    const found = [];
    const named = ts.isTypeReferenceNode(node) && checker.getSymbolAtLocation(node.typeName);
    if (named) {
        const type = withoutAlias(named);
        if (!(type.flags & ts.SymbolFlags.TypeParameter) && isPublic(type))
            found.push(type);
    }
    node.forEachChild((child) => {
        found.push(...typesIn(child));
    });
    return found;
}
/** Whether the export is a class of errors. */
export function isError(one) {
    return Boolean(one.symbol.flags & ts.SymbolFlags.Class && typeOf(one).getProperty('stack'));
}
/** Converts the text of a doc comment to Markdown paragraphs, each on one line. */
export function paragraphsOf(comment) {
    const text = comment
        .replace(/^\/\*\*|\*\/$/g, '')
        .replace(/^ *\* ?/gm, '')
        .replace(/^\s*@\w+.*/ms, '')
        .replace(/^- /gm, '')
        .replace(/\{@link\s+([\w.]+)\s*\}/g, '`$1`')
        .replace(/\s*\(§[^)]*\)/g, '')
        .replace(/\bdocs\/([\w/-]+\/([\w-]+\.md)(#[\w-]+)?)/g, '[$2](../$1)');
    return text
        .split(/\n\s*\n/)
        .map((paragraph) => paragraph.replace(/\s+/g, ' ').trim())
        .filter(Boolean);
}
/** Returns the paragraphs of the doc comment in front of a node. */
export function commentOf(node) {
    if (node === undefined)
        return [];
    const holder = ts.isVariableDeclaration(node) ? node.parent.parent : node;
    const before = holder.getFullText().slice(0, holder.getLeadingTriviaWidth());
    return paragraphsOf(before.match(/\/\*\*.*?\*\//gs)?.at(-1) ?? '');
}
/** Returns the paragraphs of the first doc comment that a declaration of the symbol has. */
export function descriptionOf(symbol) {
    return (symbol.declarations ?? []).map(commentOf).find(({ length }) => length > 0) ?? [];
}
/** Returns the first sentence of a symbol's doc comment. */
export function summaryOf(symbol) {
    return (descriptionOf(symbol)[0] ?? '').replace(/(?<=\.) [A-Z`].*/, '');
}
