"""What the failure of an attempt means for its saga."""

from __future__ import annotations

import traceback

from ..errors import Conflict, Malformed, Refused
from ..transaction import State
from .data import CONTROL

REASON_MAX = 1000


def release(state: State, error: BaseException) -> dict[str, str]:
    """The field `step` of the abort request."""
    if state.leak or (isinstance(error, Refused) and error._is_ours and error.word == "not-prepared"):
        how, why = "stuck", f"work may be committed outside the transaction: {state.leak or error}"
    elif not state.conflict and (refused := refusal(error)):
        how, why = "refused", str(refused)
    else:
        how, why = "error", "".join(traceback.format_exception_only(type(error), error))
    return {how: CONTROL.sub(" ", why[:REASON_MAX]).strip() or "the worker gave no reason"}


def refusal(error: BaseException) -> Refused | None:
    """The `Refused` that the application has raised on purpose, also in a `TaskGroup`."""
    if isinstance(error, Refused):
        return None if error._is_ours or isinstance(error, (Conflict, Malformed)) else error
    group = getattr(error, "exceptions", None)
    found = [refusal(one) for one in group] if isinstance(group, tuple) else []
    return found[0] if found and all(found) else None
