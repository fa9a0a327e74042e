"""The certificate authorities that a client or worker trusts."""

from __future__ import annotations

import logging
import os
import ssl
from pathlib import Path
from typing import Any

from .._errors import UsageError


def trust(ca: str) -> ssl.SSLContext:
    """Trusts the system's authorities and those in `ca`, which is PEM text or the path of a PEM file."""
    # A pipe can be read only once. `Path.is_file` would raise an error for a long text.
    return _FileContext(ssl.PROTOCOL_TLS_CLIENT, ca) if os.path.isfile(ca) else _load(ca)


def is_untrusted(cause: Exception) -> bool:
    """Returns whether a connection failed because the node's certificate was rejected."""
    return "CERTIFICATE_VERIFY_FAILED" in str(cause)


class _FileContext(ssl.SSLContext):
    """Reads its file for each new connection. A context cannot drop an authority, so this one delegates."""

    def __init__(self, _protocol: int, file: str) -> None:
        self._file = Path(file).absolute()
        self._loaded = self._read(), _load(file)

    def wrap_socket(self, *args: Any, **kwargs: Any) -> ssl.SSLSocket:
        return self._current().wrap_socket(*args, **kwargs)

    def wrap_bio(self, *args: Any, **kwargs: Any) -> ssl.SSLObject:
        return self._current().wrap_bio(*args, **kwargs)

    def _current(self) -> ssl.SSLContext:
        known, context = self._loaded
        if (content := self._read()) != known:
            try:
                context = _load(str(self._file))
            except UsageError as error:
                logging.getLogger("orc").warning("the previous authorities stay in use: %s", error.detail)
            else:
                self._loaded = content, context
        return context

    def _read(self) -> bytes | None:
        try:
            return self._file.read_bytes()
        except OSError:
            return None


def _load(ca: str) -> ssl.SSLContext:
    context = ssl.create_default_context()
    is_text = "-----BEGIN" in ca
    try:
        if ca:
            context.load_verify_locations(cafile=None if is_text else ca, cadata=ca if is_text else None)
    except OSError as error:
        origin = "its text" if is_text else ca
        raise UsageError(f"the certificate authority (ORC_CA) cannot be read from {origin}: {error}") from error
    return context
