"""An expense waits for its approval, and is dropped some time after a reminder: python approval.py NUMBER [yes|no]

The program's manager answers after the reminder, or never. Its times are seconds, where yours would be days.
"""

import sys
import threading

from triumvir import Call, Refused, Triumvir

expense = Triumvir().saga("expense")
was_reminded = threading.Event()


@expense.call
def ask(call: Call) -> None:
    print(f"please approve {call.input['amount']} for expense {call.saga_key}")


@ask.undo
def tell_no(call: Call) -> None:
    print(f"expense {call.saga_key} is not paid")


expense.wait("answer", signals=["approve", "reject"], within=0.5, otherwise=None)


@expense.call
def remind(call: Call) -> None:
    answer = call.result_of("answer")
    if answer and answer["signal"] == "reject":
        raise Refused(f"rejected by {answer['value']}")
    if answer:
        return
    if call.visit > 1:
        raise Refused("nobody has answered")
    print(f"reminder: expense {call.saga_key} still waits")
    was_reminded.set()
    call.go_to("answer")
    call.wake_after(call.input["grace"])  # This takes the place of the wait's `within`.


@expense.call
def pay(call: Call) -> None:
    print(f"paying {call.input['amount']}, approved by {call.result_of('answer')['value']}")


if __name__ == "__main__":
    with expense.working():
        saga = expense.start(sys.argv[1], {"amount": 120, "grace": 60 if sys.argv[2:] else 0.5})
        if sys.argv[2:]:
            was_reminded.wait()
            saga.signal("approve" if sys.argv[2] == "yes" else "reject", "ann")
        print(saga.wait(), saga.describe().cause or "")
