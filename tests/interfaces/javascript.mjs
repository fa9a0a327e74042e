// Prints the interface of the package in the given folder, as the shapes that shapes.py compares.

import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';

// `import` would first scan the whole compiler for its exports.
const ts = createRequire(import.meta.url)('typescript');
const { SymbolFlags, TypeFlags } = ts;

const folder = process.argv[2];
const manifest = JSON.parse(readFileSync(resolve(folder, 'package.json'), 'utf8'));
const declarations = entry(['types', 'node', 'import', 'default']);
const program = ts.createProgram([declarations], {
  strict: true,
  module: ts.ModuleKind.NodeNext,
  lib: ['lib.es2022.d.ts', 'lib.dom.d.ts'],
  types: [],
});
const checker = program.getTypeChecker();
/** The classes whose instances a program can get, by name. */
const classes = new Map();

console.log(JSON.stringify({ ...declaredShapes(), ...(await runTimeShapes()) }));

function entry(conditions, target = manifest.exports['.']) {
  if (typeof target === 'string') return resolve(folder, target);
  return entry(conditions, target[Object.keys(target).find((key) => conditions.includes(key))]);
}

function declaredShapes() {
  // A type that cannot be resolved would be `any`, which is compatible with everything.
  for (const file of program.getSourceFiles().filter((each) => !program.isSourceFileDefaultLibrary(each))) {
    const errors = [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)];
    if (errors.length > 0) throw new Error(ts.formatDiagnostics(errors, ts.createCompilerHost({})));
  }
  const shapes = {};
  const module = checker.getSymbolAtLocation(program.getSourceFile(declarations));
  for (const exported of checker.getExportsOfModule(module)) {
    const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    const isValue = symbol.flags & SymbolFlags.Value;
    const type = isValue ? checker.getTypeOfSymbol(symbol) : checker.getDeclaredTypeOfSymbol(symbol);
    // An alias is compared where it is used, which shows its direction. But `on` merges the payloads of all events.
    const isCompared = isValue || exported.name === 'OrchestratorEvents';
    shapes[`types: export ${exported.name}`] = isCompared ? shape(type, []) : single('type');
  }
  // This loop also visits the classes that it finds.
  for (const [name, type] of classes) shapes[`types: ${name}`] = single('object', members(type, []));
  return shapes;
}

function shape(declared, parents, required = true) {
  const isGeneric = declared.flags & TypeFlags.Instantiable;
  const type = isGeneric ? (checker.getBaseConstraintOfType(declared) ?? checker.getAnyType()) : declared;
  const all = type.isUnion() ? type.types : [type];
  const present = all.filter((each) => required || !(each.flags & TypeFlags.Undefined));
  return { required, alternatives: present.map((each) => alternative(each, parents)) };
}

function alternative(type, parents) {
  if (type.flags & (TypeFlags.Any | TypeFlags.Unknown | TypeFlags.Void)) return { type: 'any' };
  if (type.isLiteral()) return { type: typeof type.value, values: [type.value] };
  if (!(type.flags & TypeFlags.StructuredType)) return { type: checker.typeToString(type) };
  if (parents.includes(type)) return { type: 'object' };
  const path = [...parents, type];
  const name = type.symbol?.name ?? 'tuple';
  if (checker.isTupleType(type) || (type.symbol?.flags & SymbolFlags.Interface && isBuiltIn(type.symbol))) {
    const items = type.target ? checker.getTypeArguments(type).slice(0, type.target.typeParameters?.length ?? 0) : [];
    return { type: name, members: Object.fromEntries(items.map((item, at) => [`<${at}>`, shape(item, path)])) };
  }
  if (isInstance(type)) {
    if (!classes.has(name)) classes.set(name, type);
    return { type: name };
  }
  return { type: 'object', members: members(type, path) };
}

function members(type, parents) {
  const found = {};
  for (const property of type.getProperties()) {
    if (/^(#|prototype$)/.test(property.name) || isBuiltIn(property)) continue;
    const required = !(property.flags & SymbolFlags.Optional);
    // The name of a symbol, such as Symbol.asyncIterator, ends in a number that is not stable.
    found[`.${property.name.replace(/@\d+$/, '')}`] = shape(checker.getTypeOfSymbol(property), parents, required);
  }
  if (type.getStringIndexType()) found['[]'] = shape(type.getStringIndexType(), parents, false);
  const overloads = [...type.getCallSignatures(), ...type.getConstructSignatures()];
  if (overloads.length > 0) {
    found['()'] = { required: true, alternatives: overloads.map((signature) => call(signature, parents)) };
  }
  return found;
}

function call(signature, parents) {
  const found = { ' result': shape(signature.getReturnType(), parents) };
  const types = signature.parameters.map((parameter) => checker.getTypeOfSymbol(parameter));
  // Only the library can call a constructor that needs its `Connection`.
  if (types[0]?.symbol?.name !== 'Connection') {
    for (const [at, { valueDeclaration }] of signature.parameters.entries()) {
      const required = !valueDeclaration.dotDotDotToken && !checker.isOptionalParameter(valueDeclaration);
      found[` argument ${at + 1}`] = { ...shape(types[at], parents, required), is_argument: true };
    }
  }
  return { type: 'function', members: found };
}

function isInstance(type) {
  return type.symbol?.flags & SymbolFlags.Class && type.getConstructSignatures().length === 0;
}

function isBuiltIn(symbol) {
  return symbol.declarations?.some((each) => program.isSourceFileDefaultLibrary(each.getSourceFile()));
}

async function runTimeShapes() {
  const library = await import(pathToFileURL(entry(['node', 'import', 'default'])));
  // A client connects only at its first call.
  const values = { ...library, 'new Client()': new library.Client() };
  return Object.fromEntries(Object.entries(values).map(([name, value]) => [`run time: ${name}`, inspect(value, 3)]));
}

function inspect(value, depth) {
  if (Object(value) !== value) return { required: true, alternatives: [{ type: typeof value, values: [value] }] };
  const found = {};
  const builtIn = [null, Object.prototype, Function.prototype, Error, Error.prototype];
  for (let owner = value; depth > 0 && !builtIn.includes(owner); owner = Object.getPrototypeOf(owner)) {
    for (const [name, property] of Object.entries(Object.getOwnPropertyDescriptors(owner))) {
      if (name === 'constructor' || (typeof owner === 'function' && name in Function.prototype)) continue;
      if (name === 'prototype' && property.writable) continue; // of a plain function
      found[`.${name}`] ??= property.get ? single('any') : inspect(property.value, depth - 1);
    }
  }
  return single(typeof value, found);
}

function single(type, members = {}) {
  return { required: true, alternatives: [{ type, members }] };
}
