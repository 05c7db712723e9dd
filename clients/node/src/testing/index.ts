export { type AdvanceOptions, TestServer } from "./server";
export { LocalCluster } from "./cluster";
export { Fake, type Moment } from "../fake/fake";
export type { OutboxRow } from "../fake/relay";
