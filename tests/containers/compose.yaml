# Settings for the test, in addition to deploy/compose.yaml: no outcome depends on the speed of the machine.
x-replica: &replica
  environment:
    TRIUMVIR_VOTE_TIMEOUT: 1h
    TRIUMVIR_AWAY_AFTER: 1h
  healthcheck: &healthcheck
    interval: 5s
x-participant: &participant
  environment:
    TRIUMVIR_TIMERS_FENCE: 1h
    TRIUMVIR_TIMERS_WORK: 1h
  healthcheck: *healthcheck
services:
  tv1: *replica
  tv2: *replica
  tv3: *replica
  orders: *participant
  stock: *participant
