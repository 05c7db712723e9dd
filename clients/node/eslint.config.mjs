import js from "@eslint/js";
import typescript from "typescript-eslint";

const globals = Object.fromEntries(Object.getOwnPropertyNames(globalThis).map((name) => [name, "readonly"]));

// A directory of `src` imports only from those before it, and that includes types. The files in `src` itself are the
// public classes, which put the layers together.
const LAYERS = ["common", "cluster", "branches", "drivers", "markers", "transaction", "sagas"];
// These forms are superseded. Only the files that export them or plug them in may import them.
const SUPERSEDED = ["passed", "fake"];

function forbid(files, regex, message, ignores = []) {
  const inSource = (pattern) => `**/src/${pattern}.ts`;
  const rules = { "no-restricted-imports": ["error", { patterns: [{ regex, message }] }] };
  return { files: files.map(inSource), ignores: ignores.map(inSource), rules };
}

function above(lower, name) {
  return forbid([`${name}/*`], `^\\.\\./(?!(${lower.join("|")})(/|$))`, `${name} may import only from [${lower}].`);
}

export default [
  { ignores: ["**/dist"] },
  js.configs.recommended,
  ...typescript.configs.recommended,
  { languageOptions: { globals } },
  ...LAYERS.map((name, place) => above(LAYERS.slice(0, place), name)),
  ...SUPERSEDED.map((name) => above(LAYERS, name)),
  forbid(["*", "testing/*"], `/(${SUPERSEDED.join("|")})/`, "This form is superseded.", ["client", "**/index"]),
];
