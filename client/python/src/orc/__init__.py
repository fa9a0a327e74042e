"""Client and worker library for the workflow orchestrator `orc`.

`Orchestrator` and `OrchestratorSync` call a cluster. A `Worker` executes the functions that `@task` marks,
and the durable functions that `@function` marks. `orc.testing` runs the latter without a cluster.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._api.orchestrator import Orchestrator as Orchestrator
    from ._api.orchestrator import OrchestratorSync as OrchestratorSync
    from ._api.runs import RunHandle as RunHandle
    from ._api.tasks import TaskHandle as TaskHandle
    from ._core.modes import Async as Async
    from ._core.modes import Stream as Stream
    from ._core.modes import StreamSync as StreamSync
    from ._core.modes import Sync as Sync
    from ._errors import EventsCompactedError as EventsCompactedError
    from ._errors import NotCompletedError as NotCompletedError
    from ._errors import OrcError as OrcError
    from ._errors import UsageError as UsageError
    from ._functions.definition import Function as Function
    from ._functions.definition import function as function
    from ._functions.entries import FlowCancelledError as FlowCancelledError
    from ._functions.entries import StepError as StepError
    from ._functions.flow import Flow as Flow
    from ._functions.flow import Signal as Signal
    from ._functions.flow import Winner as Winner
    from ._values import Priority as Priority
    from ._values import encode_json as encode_json
    from ._worker.context import Context as Context
    from ._worker.failures import TaskError as TaskError
    from ._worker.handlers import MessageHandler as MessageHandler
    from ._worker.handlers import Task as Task
    from ._worker.handlers import message as message
    from ._worker.handlers import task as task
    from ._worker.questions import Question as Question
    from ._worker.worker import Worker as Worker
else:
    # Each module is imported at its first use: a worker does not need httpx, and a client does not need websockets.
    _EXPORTS = {
        "._api.orchestrator": ("Orchestrator", "OrchestratorSync"),
        "._api.runs": ("RunHandle",),
        "._api.tasks": ("TaskHandle",),
        "._core.modes": ("Async", "Stream", "StreamSync", "Sync"),
        "._errors": ("EventsCompactedError", "NotCompletedError", "OrcError", "UsageError"),
        "._functions.definition": ("Function", "function"),
        "._functions.entries": ("FlowCancelledError", "StepError"),
        "._functions.flow": ("Flow", "Signal", "Winner"),
        "._values": ("Priority", "encode_json"),
        "._worker.context": ("Context",),
        "._worker.failures": ("TaskError",),
        "._worker.handlers": ("MessageHandler", "Task", "message", "task"),
        "._worker.questions": ("Question",),
        "._worker.worker": ("Worker",),
    }
    _MODULES = {name: module for module, names in _EXPORTS.items() for name in names}
    __all__ = sorted(_MODULES)

    def __getattr__(name):
        if name not in _MODULES:
            raise AttributeError(f"module 'orc' has no attribute {name!r}")
        globals()[name] = value = getattr(import_module(_MODULES[name], __name__), name)
        return value

    def __dir__():
        return sorted({*globals(), *__all__})


__version__ = "0.3.0"
