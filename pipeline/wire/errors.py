"""The one exception that undecodable bytes raise."""


class WireError(ValueError):
    """Bytes do not follow their format. `batch.Damage` lists the values of `reason`."""

    def __init__(self, message: str, reason: str = "bad_record") -> None:
        super().__init__(message)
        self.reason = reason
