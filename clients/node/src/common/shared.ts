// What all copies of the package in one process share. Bundlers such as that of Next.js make several.

// This number rises when the shape of any shared value changes.
const SHAPE = 2;
const globals = globalThis as Record<symbol, unknown>;

// Every copy makes its scopes while it loads. So of two copies with different shapes, the second one fails to load.
for (let older = 1; older < SHAPE; older++) {
  const scopes = Symbol.for(`triumvir.${older}.scopes`);
  if (globals[scopes]) refuseMix();
  Object.defineProperty(globals, scopes, { configurable: true, set: refuseMix });
}

function refuseMix(): never {
  throw new Error(
    "this process loads two releases of the package triumvir that cannot share transactions, so half of one could " +
      "commit. Make all dependencies and bundles use the same release: `npm ls triumvir` lists the installed copies",
  );
}

/** The value that the first copy has made under this name. */
export function shared<T>(name: string, make: () => T): T {
  return (globals[Symbol.for(`triumvir.${SHAPE}.${name}`)] ??= make()) as T;
}

/** Makes `instanceof` true also for the objects of another copy. */
export function shareClasses(classes: Record<string, { prototype: object }>): void {
  for (const [name, own] of Object.entries(classes)) {
    const brand = Symbol.for(`triumvir.class.${name}`);
    Object.defineProperty(own.prototype, brand, { value: true });
    Object.defineProperty(own, Symbol.hasInstance, {
      // The application's subclasses inherit this function.
      value(this: unknown, value: unknown) {
        return this === own ? brand in Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
      },
    });
  }
}
