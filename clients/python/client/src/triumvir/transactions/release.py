"""What the failure of an attempt means for its saga."""

import json
import traceback
from typing import Any

from ..causes import causes, is_unique_violation
from ..cluster.data import CONTROL
from ..errors import AlreadyDone, Conflict, Malformed, Refused
from .later import Later
from .state import State

REASON_MAX = 1000
# The cluster keeps so many bytes from each end of a traceback.
TRACE_END = 2048
# A unique violation may be a race with another transaction. It is taken for a mistake after so many failures.
RACES_MAX = 2


def release(state: State, error: BaseException) -> dict[str, Any]:
    """The field `step` of the abort request."""
    if state.databases.leak or (isinstance(error, Refused) and error._is_ours and error.word == "not-prepared"):
        how, why = "stuck", f"work may be committed outside the transaction: {state.databases.leak or error}"
    elif state.step.is_handed_back and not later(error):
        progress = {"progress": json.loads(state.step.progress)} if state.step.progress else {}
        return {"later": {"after_millis": 0, **progress}}
    elif refused := accepted_refusal(state, error):
        how, why = "refused", str(refused)
    elif fields := asked_later(state, error):
        return {"later": fields}
    elif state.step.took_effect:
        how, why = "took_effect", state.step.took_effect
    else:
        how = "fatal" if is_fatal(state, error) else "error"
        why = "".join(traceback.format_exception_only(type(error), error))
    return {how: reason(why)}


def accepted_refusal(state: State, error: BaseException) -> Refused | None:
    """A call that a heartbeat has interrupted may have done a part of its work, which its compensation must undo."""
    return None if state.retry.conflict or state.step.cancelled is not None else refusal(error)


def asked_later(state: State, error: BaseException) -> dict[str, Any] | None:
    """The field `later`, if the attempt ends without a failure."""
    if state.step.cancelled is not None:
        return {"after_millis": 0}
    return asked._fields if (asked := later(error)) else None


def later(error: BaseException) -> Later | None:
    """Also in a `TaskGroup`."""
    if isinstance(error, Later):
        return error
    group = getattr(error, "exceptions", None)
    found = [later(one) for one in group] if isinstance(group, tuple) else []
    return found[0] if found and all(found) else None


def reason(text: str) -> str:
    return CONTROL.sub(" ", text[:REASON_MAX]).strip() or "the worker gave no reason"


def is_fatal(state: State, error: BaseException) -> bool:
    """Whether a retry cannot help."""
    chain = list(causes(error))
    if state.step.has_wrong_result or any(
        isinstance(one, AlreadyDone) or hasattr(one, "_is_incurable") for one in chain
    ):
        return True
    return state.step.failures >= RACES_MAX and any(map(is_unique_violation, chain))


def trace(error: BaseException) -> str:
    text = "".join(traceback.format_exception(type(error), error, error.__traceback__))
    if len(text) > 4 * TRACE_END:
        text = text[: 2 * TRACE_END] + text[-2 * TRACE_END :]
    return text.encode(errors="replace").decode()


def refusal(error: BaseException) -> Refused | None:
    """The `Refused` that the application has raised on purpose, also in a `TaskGroup`."""
    if isinstance(error, Refused):
        return None if error._is_ours or isinstance(error, (Conflict, Malformed)) else error
    group = getattr(error, "exceptions", None)
    found = [refusal(one) for one in group] if isinstance(group, tuple) else []
    return found[0] if found and all(found) else None
