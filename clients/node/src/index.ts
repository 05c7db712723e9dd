export { type Options, Triumvir } from "./client.js";
export type { TransactOptions } from "./transaction/runner.js";
export type { Logger, Outcome } from "./cluster/exchange.js";
export type { Driver, Gate, Session, StatementDetails } from "./branches/driver.js";
export type { HandleOf } from "./drivers/handles.js";
export { guarded } from "./drivers/sources.js";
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
} from "./common/errors.js";
export { messageId } from "./messages.js";
export { type Outbox, outbox, type OutboxOptions, type OutboxSignalOptions } from "./outbox.js";
export type { Once } from "./common/receiving.js";
export type { Call, CallAttempt, Choices, Heartbeat, Kind, Position, Step, StepAttempt } from "./sagas/context.js";
export type {
  ChildSaga,
  FailedAttempt,
  QueuedSignal,
  SagaDescription,
  SagaEvent,
  SagaHistory,
} from "./sagas/description.js";
export type { FindOptions } from "./sagas/find.js";
export type { SagaHandle } from "./handle.js";
export { Later } from "./sagas/later.js";
export type { JoinOptions, Limits, LocalOptions, SagaOptions, StepOptions, WaitOptions } from "./sagas/plan.js";
export type { Saga } from "./saga.js";
export type { Schedule, ScheduleOptions } from "./sagas/schedules.js";
export type { SignalOptions, SignalOrStartOptions } from "./sagas/signals.js";
export type { Stored, TypedCall, TypedDescription, TypedHandle, TypedSaga, TypedStep } from "./sagas/typed.js";
export type { WorkOptions } from "./sagas/worker.js";
export type { AtOptions, Isolation, Transaction } from "./transaction/transaction.js";
export type { Message, Part, Statement } from "./common/values.js";
export type { Abortable } from "./common/waiting.js";
