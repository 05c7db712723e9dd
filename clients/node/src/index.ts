// Node.js loads the build in CommonJS, also for ESM. Bundlers take the one with ES modules.

export { type Options, Triumvir } from "./client";
export type { TransactOptions } from "./transaction/runner";
export type { Logger, Outcome } from "./cluster/exchange";
export type { Driver, Gate, Session, StatementDetails } from "./branches/driver";
export type { ConnectionOf, HandleOf } from "./drivers/handles";
export { guarded } from "./drivers/sources";
export { managed } from "./passed/sources";
export {
  AlreadyDone,
  type Answer,
  Conflict,
  Malformed,
  NotPrepared,
  Refused,
  Terminated,
  TriumvirError,
  Unavailable,
  Unknown,
} from "./common/errors";
export { messageId } from "./messages";
export { type Outbox, outbox, type OutboxOptions, type OutboxSignalOptions } from "./outbox";
export type { Once } from "./common/receiving";
export type { Call, CallAttempt, Choices, Heartbeat, Kind, Position, Step, StepAttempt } from "./sagas/context";
export type {
  ChildSaga,
  FailedAttempt,
  QueuedSignal,
  SagaDescription,
  SagaEvent,
  SagaHistory,
} from "./sagas/description";
export type { FindOptions } from "./sagas/find";
export type { SagaHandle } from "./handle";
export { Later } from "./sagas/later";
export type { JoinOptions, Limits, LocalOptions, SagaOptions, StepOptions, WaitOptions } from "./sagas/plan";
export type { Saga } from "./saga";
export type { Schedule, ScheduleOptions } from "./sagas/schedules";
export type { SignalOptions, SignalOrStartOptions } from "./sagas/signals";
export type { Stored, TypedCall, TypedDescription, TypedHandle, TypedSaga, TypedStep } from "./sagas/typed";
export type { WorkOptions } from "./sagas/worker";
export type { AtOptions, Isolation, Transaction } from "./transaction/transaction";
export type { Message, Part, Statement } from "./common/values";
export type { Abortable } from "./common/waiting";
