"""Errors of several tasks."""

__all__ = ["leaf"]


def leaf(error: BaseException) -> BaseException:
    """The first that is in a group of errors, or the error itself."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
