type Headers = Record<string, string>;

/** What every copy of `@opentelemetry/api` 1.x shares through a global. So the package need not depend on one. */
interface OpenTelemetry {
  context?: { active(): unknown; with<R>(context: unknown, work: () => R): R };
  propagation?: {
    inject(context: unknown, carrier: Headers, setter: { set: typeof set }): void;
    extract(context: unknown, carrier: Headers, getter: typeof GETTER): unknown;
  };
}

const API = Symbol.for("opentelemetry.js.api.1");
const GETTER = { keys: Object.keys, get: (headers: Headers, name: string) => headers[name] };

/** The current span of the application, if it uses OpenTelemetry. A commit or a saga then appears below it. */
export function traceContext(): Headers {
  const headers = {};
  const api: OpenTelemetry | undefined = Reflect.get(globalThis, API);
  if (api?.context) api.propagation?.inject(api.context.active(), headers, { set });
  return headers;
}

/** Runs `work` below the span that `traceparent` names, if the application uses OpenTelemetry. */
export function inTrace<R>(traceparent: string | null | undefined, work: () => R): R {
  const api: OpenTelemetry | undefined = Reflect.get(globalThis, API);
  if (!traceparent || !api?.context || !api.propagation) return work();
  return api.context.with(api.propagation.extract(api.context.active(), { traceparent }, GETTER), work);
}

/** A trace context comes from outside, and must not make the request invalid. */
function set(headers: Headers, name: string, value: string): void {
  if (/^[\w-]+$/.test(name) && /^[ -~]*$/.test(value)) headers[name] = value;
}
