"""The package's logger."""

import logging

logger = logging.getLogger("vikdb")


class WarnOnce:
    """Reports a problem when it begins, rather than at every retry."""

    def __init__(self, problem: str) -> None:
        self._problem = problem
        self._has_warned = False

    def warn(self, cause: object) -> None:
        if not self._has_warned:
            logger.warning("%s: %s", self._problem, cause)
        self._has_warned = True

    def reset(self) -> None:
        if self._has_warned:
            logger.info("resolved: %s", self._problem)
        self._has_warned = False
