// What all copies of the package in one process share. Bundlers such as that of Next.js make several.
//
// They work on each other's transactions, branches and lenders, so they must be of the same release.

/** The value that the first copy has made under this name. */
export function shared<T>(name: string, make: () => T): T {
  const globals = globalThis as Record<symbol, T | undefined>;
  return (globals[Symbol.for(`triumvir.1.${name}`)] ??= make());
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
