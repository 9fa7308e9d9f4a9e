/** Shows signatures and types as Markdown, with links to the sections that describe their types. */
import ts from 'typescript';
import { code, oneLine } from './markdown.js';
import { placeOf } from './sections.js';
import { checker, isMethod, signaturesOf, typesIn } from './sources.js';
const printer = ts.createPrinter({ removeComments: true });
/** Every type that a link has led to. types.md describes those that no other page has. */
export const linkedTypes = new Set();
/** Returns code on one line, without its comments and without `readonly`. */
function sourceOf(node) {
    const printed = printer.printNode(ts.EmitHint.Unspecified, node, node.getSourceFile());
    return oneLine(printed).replaceAll('readonly ', '').replaceAll('; }', ' }');
}
/** Returns the targets for the types in these nodes, by name, as seen from a page. */
function targetsOf(nodes, page) {
    const targets = new Map();
    for (const type of nodes.flatMap(typesIn)) {
        const place = placeOf(type);
        if (place === null)
            continue;
        linkedTypes.add(type);
        // settings.md is committed, and the pages with the types are not.
        if (page === 'settings.md' && /^(api|types)\.md/.test(place))
            continue;
        targets.set(type.name, place.replace(`${page}#`, '#'));
    }
    return targets;
}
/** Returns a list of links to the types in these nodes. */
export function linksTo(nodes, page) {
    return [...targetsOf(nodes, page)].map(([name, target]) => `[${name}](${target})`).join(', ');
}
/** Code with one type is itself the link. Code with several types is followed by their links. */
function linkedCode(text, nodes, page) {
    const targets = [...targetsOf(nodes, page).values()];
    if (targets.length === 0)
        return code(text);
    if (targets.length === 1)
        return `[${code(text)}](${targets[0]})`;
    return `${code(text)} (see ${linksTo(nodes, page)})`;
}
function parameterText(parameter) {
    const { name, type, dotDotDotToken, questionToken, initializer } = parameter;
    // A parameter `given` holds unchecked settings.
    const shown = ts.isIdentifier(name) && name.text !== 'given' ? name.text : 'settings';
    const head = `${dotDotDotToken ? '...' : ''}${shown}${questionToken || initializer ? '?' : ''}`;
    return `${head}: ${type ? sourceOf(type) : checker.typeToString(checker.getTypeAtLocation(name))}`;
}
/** Returns type parameters without their constraints and defaults, such as `<Input, Result>`. */
export function typeParametersText(declaration) {
    const names = ts.getEffectiveTypeParameterDeclarations(declaration).map(({ name }) => name.text);
    return names.length === 0 ? '' : `<${names.join(', ')}>`;
}
function signatureText(name, signature, page) {
    // A parameter `excess` only rejects further arguments.
    const parameters = signature.parameters.filter((one) => one.name.getText() !== 'excess');
    const list = parameters.map(parameterText).join(', ');
    const types = parameters.flatMap(({ type }) => type ?? []);
    const call = `${name}${typeParametersText(signature)}(${list})`;
    const result = signature.type;
    if (result === undefined)
        return linkedCode(call, types, page);
    const arrow = name === '' ? ' =>' : ':';
    return linkedCode(`${call}${arrow} ${sourceOf(result)}`, [...types, result], page);
}
/** Returns the type of a field or variable as it is written, unless the compiler infers it. */
export function typeNodeOf(field) {
    return field.declarations?.[0]?.type;
}
/** Returns `?` for an optional member. */
export function optionalMark(member) {
    return member.flags & ts.SymbolFlags.Optional ? '?' : '';
}
/** Returns the type of a field, or the signatures of a method after its name. */
export function typeText(member, page, name = '') {
    if (isMethod(member)) {
        const overloads = signaturesOf(member).map((one) => signatureText(name, one, page));
        return overloads.join('<br>');
    }
    const node = typeNodeOf(member);
    const text = node ? sourceOf(node) : checker.typeToString(checker.getTypeOfSymbol(member));
    const isRedundant = optionalMark(member) !== '' && !(node && ts.isFunctionTypeNode(node));
    const shown = isRedundant ? text.replace(/ \| undefined$/, '') : text;
    return linkedCode(shown, node ? [node] : [], page);
}
/** Returns a function, a method or a field with its name and its types. */
export function memberText(member, page, name) {
    const head = name + optionalMark(member);
    if (isMethod(member))
        return typeText(member, page, head);
    return `${code(head)}: ${typeText(member, page)}`;
}
