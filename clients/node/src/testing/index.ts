export { LocalCluster } from "./cluster";
export { Fake, type Moment } from "./fake";
