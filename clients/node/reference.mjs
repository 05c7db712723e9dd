// Prints the reference of both entry points as one page of Markdown: docs/reference/node.md.
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Application, Converter, ReflectionKind } from "typedoc";

// By the name that TypeDoc gives the module: what applications import.
const MODULES = { index: "triumvir", testing: "triumvir/testing" };

const HEAD = `# Node.js reference

This page lists everything that the package for Node.js exports. The manual's page "Node.js" explains how to use it,
and its glossary explains words such as *participant*, *block* and *part*. All times are in milliseconds. This page is
generated from the doc comments in \`clients/node/src\`.
`;

const OPTIONS = {
  entryPoints: ["src/index.ts", "src/testing/index.ts"],
  plugin: ["typedoc-plugin-markdown"],
  // Warnings go to stderr. Anything below that level would go into the page.
  logLevel: "Warn",
  validation: { notDocumented: true, notExported: false },
  router: "module",
  readme: "none",
  sort: ["source-order"],
  disableSources: true,
  excludeExternals: true,
  excludeInternal: true,
  expandObjects: true,
  expandParameters: true,
  hideBreadcrumbs: true,
  hidePageHeader: true,
  hidePageTitle: true,
  useCodeBlocks: true,
  propertiesFormat: "table",
  tableColumnSettings: { hideDefaults: true, hideInherited: true, hideModifiers: true, hideOverrides: true },
};

// The signatures and the base classes say all of this.
const REDUNDANT = /^(Parameters|Type Parameters|Returns|Overrides|Extended by)$/;
// These headings only group exports or members. What is below them stays.
const GROUP = /^## |^#### (Constructors|Methods|Accessors|Properties|Indexable)$|^###### Get Signature$/;

/** An error shows only what it adds to its base class. Its `name` is that of the class. */
function dropInherited({ project }) {
  for (const member of project.getReflectionsByKind(ReflectionKind.ClassMember)) {
    if (member.inheritedFrom || (member.overwrites && member.name === "name")) project.removeReflection(member);
  }
}

/** Names each member after its class, and leaves out the sections that add nothing. */
function condensed(markdown) {
  const kept = [];
  let [owner, skippedLevel] = ["", Infinity];
  for (const line of markdown.split("\n")) {
    const [, marks, title] = /^(#+) (.*)/.exec(line) ?? [];
    // Markdown has six levels, so the headings below one of the sixth level have that level, too.
    if (marks?.length <= skippedLevel) skippedLevel = REDUNDANT.test(title) ? Math.min(marks.length, 5) : Infinity;
    if (skippedLevel < Infinity || GROUP.test(line) || line === "***") continue;
    if (marks === "###") owner = title;
    if (marks === "#####") kept.push(title === "Constructor" ? `#### new ${owner}()` : `#### ${owner}.${title}`);
    else kept.push(line.trimEnd());
  }
  return kept
    .join("\n")
    .replace(/^#### Extends\n\n- (.*)/gm, "It extends $1.")
    .replaceAll("__namedParameters", "options")
    .replaceAll("| \\| ", "| ");
}

/** Many members share a name, and renderers number such anchors differently. So the page has no links. */
function withoutLinks(markdown) {
  return markdown.replace(/<a id="[^"]*"><\/a> ?/g, "").replace(/\[(`[^`]*`)\]\([^)]*\)/g, "$1");
}

const out = await mkdtemp(join(tmpdir(), "triumvir-reference-"));
try {
  const app = await Application.bootstrapWithPlugins({ ...OPTIONS, out });
  app.converter.on(Converter.EVENT_RESOLVE_END, dropInherited);
  const project = await app.convert();
  if (project) app.validate(project);
  if (!project || app.logger.hasErrors() || app.logger.hasWarnings()) throw new Error("TypeDoc has found faults");
  await app.generateOutputs(project);
  let page = HEAD;
  for (const [file, name] of Object.entries(MODULES)) {
    page += `\n## Module ${name}\n\n${condensed(withoutLinks(await readFile(join(out, `${file}.md`), "utf8")))}`;
  }
  process.stdout.write(`${page.replace(/\n{3,}/g, "\n\n").trimEnd()}\n`);
} finally {
  await rm(out, { recursive: true });
}
