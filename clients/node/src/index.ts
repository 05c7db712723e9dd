// There is one build, in CommonJS. ESM imports it, so both share the transactions and the classes of errors.

export { type Options, type TransactOptions, Triumvir } from "./client";
export type { Logger, Outcome } from "./cluster/exchange";
export { type ConnectionOf, managed } from "./drivers/sources";
export {
  AlreadyDone,
  type Answer,
  Conflict,
  Malformed,
  NotPrepared,
  Refused,
  TriumvirError,
  Unavailable,
  Unknown,
} from "./errors";
export type { Once } from "./receiving";
export type { SagaDescription, SagaHandle } from "./sagas/handle";
export type { Saga, StepOptions, WaitOptions } from "./sagas/saga";
export type { Call, Step, WorkOptions } from "./sagas/worker";
export type { AtOptions, Isolation, Transaction } from "./transaction";
export type { Message, Part, Statement } from "./values";
export type { Abortable } from "./waiting";
