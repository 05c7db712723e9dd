// Prints what the TypeScript compiler finds broken between the declarations of an earlier package and those of this one:
// node test/breaks.mjs EARLIER_PACKAGE

import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import ts from "typescript";

const [earlier, today] = [resolve(process.argv[2]), resolve(".")];
const entries = Object.entries(exportsOf(earlier)).filter(([, entry]) => entry.types);
const files = entries.map(([name, { types }]) => [resolve(earlier, types), resolve(exportsOf(today)[name].types)]);

const options = { strict: true, target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.Node16, types: ["node"] };
const host = ts.createCompilerHost(options);
// A class with a private member is assignable to no other class.
host.readFile = (file) => ts.sys.readFile(file)?.replace(/^ *(private (?!constructor)|#private).*$/gm, "");
const program = ts.createProgram(files.flat(), options, host);
const checker = program.getTypeChecker();

const breaks = [];
const visited = { input: new Set(), output: new Set() };

function exportsOf(directory) {
  return JSON.parse(readFileSync(resolve(directory, "package.json"), "utf8")).exports;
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
