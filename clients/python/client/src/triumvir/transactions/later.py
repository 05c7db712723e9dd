"""How a function asks for another attempt without a failure."""

import json
from typing import Any

from ..cluster.data import KEEP, Duration, delay, incurable, written


class Later(Exception):
    """Raise it to end an attempt without a failure. Its work is rolled back, and the next attempt comes `after` this.

    That attempt gets `progress`. Without one, the earlier progress stays.
    """

    def __init__(self, after: Duration, *, progress: object = KEEP) -> None:
        super().__init__(after)
        with incurable():
            self._fields: dict[str, Any] = {"after_millis": delay("the time of `Later`", after)}
            if progress is not KEEP:
                self._fields["progress"] = json.loads(written("the progress", progress))
