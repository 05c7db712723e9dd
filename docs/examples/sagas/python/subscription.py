"""A subscription with a trial and a monthly charge, until the customer cancels: python subscription.py CUSTOMER

The program's month lasts a second. test_subscription.py runs a whole year with the test server.
"""

import sys
import time
from datetime import datetime, timedelta

from triumvir import Call, Triumvir, from_json

subscription = Triumvir().saga("subscription")


@subscription.call
def welcome(call: Call) -> datetime:
    print(f"welcome, {call.saga_key}")
    trial_ends = call.now + timedelta(days=call.input["trial_days"])
    call.wake_at(trial_ends)
    return trial_ends


# The step before it sets its time. A cancel that comes during a charge is queued.
subscription.wait("period", signals=["cancel"], otherwise=None)


# After this pivot, the saga keeps only its latest visits, so it can loop for ever.
@subscription.call(pivot=True)
def charge(call: Call) -> None:
    if call.result_of("period"):
        call.go_to("goodbye")
        return
    print(f"charging month {call.visit}")  # Here, call your provider with the idempotency key `call.key`.
    # The times count from the end of the trial, so a late charge does not move the later ones.
    trial_ends = from_json(datetime, call.result_of("welcome"))
    call.wake_at(trial_ends + call.visit * timedelta(days=call.input["period_days"]))
    call.go_to("period")


@subscription.call
def goodbye(call: Call) -> None:
    print(f"goodbye, {call.saga_key}")


if __name__ == "__main__":
    with subscription.working():
        second = 1 / 86400
        saga = subscription.start(sys.argv[1], {"trial_days": second / 2, "period_days": second})
        while (saga.describe().visit or 0) < 3:
            time.sleep(0.1)
        saga.signal("cancel")
        print(saga.wait())
