"""An expense waits for its approval, and is dropped after two reminders: python approval.py NUMBER [yes|no]

The program's manager answers after the first reminder, or never.
"""

import sys
import threading

from triumvir import Call, Refused, Triumvir

REMIND_AFTER = 1.0  # Seconds. A real one would be timedelta(days=2).
REMINDERS = 2

expense = Triumvir().saga("expense")
was_reminded = threading.Event()


@expense.call
def ask(call: Call) -> None:
    print(f"please approve {call.input['amount']} for expense {call.saga_key}")


@ask.undo
def tell_no(call: Call) -> None:
    print(f"expense {call.saga_key} is not paid")


expense.wait("answer", signals=["approve", "reject"], within=REMIND_AFTER, otherwise=None)


@expense.call
def remind(call: Call) -> None:
    answer = call.result_of("answer")
    if answer and answer["signal"] == "reject":
        raise Refused(f"rejected by {answer['value']}")
    if answer:
        return
    if call.visit > REMINDERS:
        raise Refused("nobody has answered")
    print(f"reminder {call.visit}")
    was_reminded.set()
    call.go_to("answer")


@expense.call
def pay(call: Call) -> None:
    print(f"paying {call.input['amount']}, approved by {call.result_of('answer')['value']}")


if __name__ == "__main__":
    with expense.working():
        saga = expense.start(sys.argv[1], {"amount": 120})
        if sys.argv[2:]:
            was_reminded.wait()
            saga.signal("approve" if sys.argv[2] == "yes" else "reject", "ann")
        print(saga.wait(), saga.describe().cause or "")
