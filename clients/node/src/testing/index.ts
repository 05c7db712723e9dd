export { LocalCluster } from "./cluster";
export { Fake, type Moment } from "./fake";
export type { OutboxRow } from "./relay";
