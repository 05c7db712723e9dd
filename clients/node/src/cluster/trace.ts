type Headers = Record<string, string>;

/** What every copy of `@opentelemetry/api` 1.x shares through a global. So the package need not depend on one. */
interface OpenTelemetry {
  context?: { active(): unknown };
  propagation?: { inject(context: unknown, carrier: Headers, setter: { set: typeof set }): void };
}

const API = Symbol.for("opentelemetry.js.api.1");

/** The current span of the application, if it uses OpenTelemetry. The commit then appears below it. */
export function traceContext(): Headers {
  const headers = {};
  const api: OpenTelemetry | undefined = Reflect.get(globalThis, API);
  if (api?.context) api.propagation?.inject(api.context.active(), headers, { set });
  return headers;
}

/** A trace context comes from outside, and must not make the request invalid. */
function set(headers: Headers, name: string, value: string): void {
  if (/^[\w-]+$/.test(name) && /^[ -~]*$/.test(value)) headers[name] = value;
}
