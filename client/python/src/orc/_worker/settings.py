"""The checked arguments of a worker."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from .._core.nodes import Nodes
from .._values import Encoder
from .handlers import MessageHandler, Task


@dataclass(frozen=True)
class Settings:
    """Durations are in seconds. `hello` has the fields of that message that never change."""

    id: str
    nodes: Nodes
    tasks: Mapping[str, Task[..., Any]]
    messages: Mapping[str, MessageHandler[..., Any]]
    slots: int
    hello: Mapping[str, Any]
    cancel_grace: float
    drain_timeout: float
    encoder: Encoder
    captures_output: bool
