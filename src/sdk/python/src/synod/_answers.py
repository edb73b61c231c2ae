"""The exceptions with which the function of a worker answers "later" or "never"."""

from synod._core.convert import Duration, seconds
from synod._errors import Code, SynodError

_DELAY_MAX = 10 * 365 * 86_400


class Later(Exception):
    """Lets the message be delivered again after a delay. This delivery does not count toward the maximum.

    Attributes:
        delay: The delay in seconds.
    """

    def __init__(self, delay: Duration) -> None:
        self.delay = seconds("delay", delay)
        if self.delay > _DELAY_MAX:
            raise SynodError(Code.INVALID, f"invalid delay {delay!r}: use 0 to 10 years")
        super().__init__(self.delay)


class Never(Exception):
    """Makes the message a dead letter at once. The text and the causes of the exception become its last error."""
