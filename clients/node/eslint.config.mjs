import js from "@eslint/js";
import typescript from "typescript-eslint";

const globals = Object.fromEntries(Object.getOwnPropertyNames(globalThis).map((name) => [name, "readonly"]));

// A directory of `src` imports only from those before it, and that includes types. The files in `src` itself are the
// public classes, which put the layers together.
const LAYERS = ["common", "cluster", "branches", "drivers", "markers", "transaction", "sagas"];

function above(lower, name) {
  const pattern = { regex: `^\\.\\./(?!(${lower.join("|")})/)`, message: `${name} may import only from [${lower}].` };
  return { files: [`**/src/${name}/*.ts`], rules: { "no-restricted-imports": ["error", { patterns: [pattern] }] } };
}

export default [
  { ignores: ["**/dist"] },
  js.configs.recommended,
  ...typescript.configs.recommended,
  { languageOptions: { globals } },
  ...LAYERS.map((name, place) => above(LAYERS.slice(0, place), name)),
];
