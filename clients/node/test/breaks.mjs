// Prints what the TypeScript compiler finds broken between the declarations of an earlier package and those of this one:
// node test/breaks.mjs EARLIER_PACKAGE

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import ts from "typescript";

const [earlier, today] = [resolve(process.argv[2]), resolve(".")];
const entries = Object.entries(exportsOf(earlier)).filter(([, entry]) => entry.types);
const files = entries.map(([name, { types }]) => [resolve(earlier, types), resolve(exportsOf(today)[name].types)]);

const options = { strict: true, target: ts.ScriptTarget.ES2025, module: ts.ModuleKind.NodeNext, types: ["node"] };
const host = ts.createCompilerHost(options);
const breaks = [];
host.readFile = (file) => {
  // A class with a private member is assignable to no other class.
  const text = ts.sys.readFile(file)?.replace(/^ *(private (?!constructor)|#private).*$/gm, "");
  if (file.startsWith(resolve(earlier, "dist"))) return text && shareConditionalTypes(file, shareBuilder(text));
  return file.startsWith(resolve(today, "dist")) ? text?.replace(/^type /gm, "export type ") : text;
};
const program = ts.createProgram(files.flat(), options, host);
const checker = program.getTypeChecker();

const visited = { input: new Set(), output: new Set() };

function exportsOf(directory) {
  return JSON.parse(readFileSync(resolve(directory, "package.json"), "utf8")).exports;
}

/** The compiler cannot infer the arguments of one `TypedSaga` from another. Its export is compared member by member. */
function shareBuilder(text) {
  return text.replace(/(?<=^import type \{ TypedSaga \} from )".*"/m, JSON.stringify(resolve(today, "dist/index")));
}

/** The compiler cannot relate two copies of a conditional type. So their texts are compared, and today's serves both. */
function shareConditionalTypes(file, text) {
  const files = ts.sys.readDirectory(resolve(today, "dist"), [".d.ts"], ["module"]);
  for (const alias of ts.createSourceFile(file, text, options.target, true).statements) {
    if (!ts.isTypeAliasDeclaration(alias) || !ts.isConditionalTypeNode(alias.type) || !alias.typeParameters) continue;
    const [name, source] = [alias.name.text, alias.getText().replace(/^export /, "")];
    const home = files.find((it) => ts.sys.readFile(it).includes(source));
    if (!home) {
      breaks.push(`the conditional type ${name} has changed`);
      continue;
    }
    const parameters = alias.typeParameters.map((it) => it.name.text);
    const shared = `import(${JSON.stringify(home.replace(/\.d\.ts$/, ""))}).${name}<${parameters.join()}>`;
    text = text.replace(source, source.replace(alias.type.getText(), shared));
  }
  return text;
}

/** The exported symbols, by their names. */
function symbolsOf(file) {
  const symbols = checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)));
  return new Map(symbols.map((it) => [it.name, it.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(it) : it]));
}

function isOurs(symbol) {
  return symbol.declarations?.some((it) => it.getSourceFile().fileName.startsWith(resolve(earlier, "dist")));
}

/** Assignability misses an optional member that is gone, and a narrower parameter of a method. This finds them. */
function compare(path, was, is, direction) {
  for (const type of was.isUnion() ? was.types : [was]) {
    const isPlain = !(type.flags & (ts.TypeFlags.StructuredOrInstantiable | ts.TypeFlags.Void));
    if (direction === "input" && isPlain && !checker.isTypeAssignableTo(type, is)) {
      breaks.push(`${path} no longer takes ${checker.typeToString(type)}`);
    }
  }
  [was, is] = [was, is].map((type) => checker.getNonNullableType(type));
  if (!(was.flags & ts.TypeFlags.StructuredType) || visited[direction].has(was)) return;
  visited[direction].add(was);

  if (checker.isArrayType(was) && checker.isArrayType(is)) {
    compare(`${path}[]`, checker.getTypeArguments(was)[0], checker.getTypeArguments(is)[0], direction);
  }
  // Each method of a builder returns a new instance of its generic type, so there would be no end.
  if (was.objectFlags & ts.ObjectFlags.Reference && was.target !== was && was.symbol && isOurs(was.symbol)) {
    if (was.symbol.name === is.symbol?.name && is.target) {
      const [before, after] = [was, is].map((type) => checker.getTypeArguments(type));
      before.forEach((type, place) => after[place] && compare(`${path}<${place}>`, type, after[place], direction));
      return compare(path, was.target, is.target, direction);
    }
  }
  for (const member of was.getProperties().filter(isOurs)) {
    const kept = is.getProperty(member.name);
    if (!kept) breaks.push(`${path}.${member.name} is gone`);
    else compare(`${path}.${member.name}`, checker.getTypeOfSymbol(member), checker.getTypeOfSymbol(kept), direction);
  }
  for (const kind of [ts.SignatureKind.Call, ts.SignatureKind.Construct]) {
    const [before, after] = [was, is].map((type) => checker.getSignaturesOfType(type, kind));
    // Overloads are left to assignability.
    if (before.length === 1 && after.length === 1) compareCalls(path, before[0], after[0], direction);
  }
}

function compareCalls(path, was, is, direction) {
  was.parameters.forEach((parameter, place) => {
    const name = `${path}(${parameter.name})`;
    if (!is.parameters[place]) return breaks.push(`${name} is gone`);
    const types = [parameter, is.parameters[place]].map((it) => checker.getTypeOfSymbol(it));
    compare(name, ...types, direction === "input" ? "output" : "input");
  });
  compare(`${path}()`, was.getReturnType(), is.getReturnType(), direction);
}

for (const [before, after] of files.map((pair) => pair.map(symbolsOf))) {
  if (before.size === 0) breaks.push("an earlier entry has no exports");
  for (const [name, was] of before) {
    const is = after.get(name);
    if (!is) {
      breaks.push(`${name} is gone`);
      continue;
    }
    if (was.flags & ts.SymbolFlags.Value) {
      const [old, now] = [was, is].map((it) => checker.getTypeOfSymbol(it));
      if (!checker.isTypeAssignableTo(now, old)) breaks.push(`${name} is not assignable to its earlier type`);
      compare(name, old, now, "output");
    }
    if (was.flags & ts.SymbolFlags.Type) {
      compare(name, ...[was, is].map((it) => checker.getDeclaredTypeOfSymbol(it)), "output");
    }
  }
}
for (const line of new Set(breaks)) console.log(line);
process.exitCode = breaks.length ? 1 : 0;
