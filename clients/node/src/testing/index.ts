export { type AdvanceOptions, TestServer } from "./server.js";
export { LocalCluster } from "./cluster.js";
