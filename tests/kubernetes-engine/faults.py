"""Faults that the proxy injects into one call of a mount."""

import itertools
import threading

from foreign import ForeignObject
from proxy import Call, Response


class Fault:
    """Intercepts the call with this method and number, counted from 1, and forwards all others."""

    def __init__(self, method: str, number: int, hold_until: threading.Event | None = None) -> None:
        """The call's connection is closed without a response: at once, or after `hold_until`."""
        self.method = method
        self.number = number
        self.hold_until = hold_until
        self.counter = itertools.count(1)
        self.is_injected = False

    def __call__(self, call: Call) -> Response | None:
        if call.method == self.method and next(self.counter) == self.number:
            self.inject(call)
            self.is_injected = True
            if self.hold_until:
                self.hold_until.wait()
            return None
        return self.forward(call)

    def inject(self, call: Call) -> None:
        raise NotImplementedError

    def forward(self, call: Call) -> Response:
        return call.forward()


class LostResponse(Fault):
    """Kubernetes executes the call, but Tenure gets no response."""

    def inject(self, call: Call) -> None:
        call.forward()


class LateCreation(Fault):
    """Kubernetes gets the creation only after Tenure has found that the object does not exist."""

    delayed: Call | None = None
    late_status: int | None = None

    def inject(self, call: Call) -> None:
        self.delayed = call

    def forward(self, call: Call) -> Response:
        response = call.forward()
        if self.delayed and call.path == self.delayed.object_path() and self.late_status is None:
            self.late_status = self.delayed.forward()[0]
        return response


class TakenName(Fault):
    """The creation is lost, and someone else creates an object of the same name."""

    def inject(self, call: Call) -> None:
        self.foreign = ForeignObject(call.path, call.body)
