"""What the exception of a program's function means, and its text."""

import signal
import threading
import traceback

from synod._core.runtime import log
from synod._errors import InvalidError

_CAUSES_MAX = 16
_TEXT_BYTES_MAX = 1024


def is_interrupt(error: BaseException) -> bool:
    """Returns whether a signal has raised an exception to end the program, in whichever function was running."""
    if isinstance(error, Exception) or threading.current_thread() is not threading.main_thread():
        return False
    handlers = {getattr(signal.getsignal(number), "__code__", None) for number in signal.valid_signals()}
    frames = traceback.walk_tb(error.__traceback__)
    return isinstance(error, KeyboardInterrupt) or any(frame.f_code in handlers for frame, _ in frames)


def _is_from_codec(error: BaseException) -> bool:
    """Returns whether the cause of an error can contain a value."""
    return isinstance(error, InvalidError) and error.__cause__ is not None


def _members(error: BaseException) -> tuple[BaseException, ...]:
    return error.exceptions if isinstance(error, BaseExceptionGroup) else ()


def causes(error: BaseException) -> list[BaseException]:
    """Returns an exception and those that it wraps: its cause, or the only member of a group."""
    chain = [error]
    while len(chain) < _CAUSES_MAX and not _is_from_codec(last := chain[-1]):
        cause = members[0] if len(members := _members(last)) == 1 else last.__cause__
        if cause is None:
            break
        chain.append(cause)
    return chain


def cut(text: str, size: int) -> str:
    """Returns the start of a text that has at most this many bytes of valid UTF-8."""
    return text[:size].encode(errors="replace")[:size].decode(errors="ignore")


def describe(error: BaseException) -> str:
    """Returns the types and messages of an exception and its causes."""
    parts = []
    for cause in causes(error):
        try:
            message = str(cause)
        except Exception:
            message = ""
        parts.append(f"{type(cause).__name__}: {message}" if message else type(cause).__name__)
    return cut("; caused by ".join(parts), _TEXT_BYTES_MAX)


def warn(error: BaseException, message: str, *arguments: object) -> None:
    """Logs a warning with the stack and the causes of an exception, except the exception of a codec."""
    related = [error]
    for each in related:
        if _is_from_codec(each):
            stack = "".join(traceback.format_tb(error.__traceback__))
            log.warning(f"{message}\n%s%s", *arguments, stack, describe(error))
            return
        for other in (each.__cause__, each.__context__, *_members(each)):
            if other is not None and not any(other is known for known in related):
                related.append(other)
    log.warning(message, *arguments, exc_info=error)
