"""Decompresses messages and results within size limits.

kombu decompresses a message on arrival, according to the sender's `compression` header and without a limit (kombu/message.py, 5.7.0).
Here a message that exceeds MAX_DECOMPRESSED_SIZE becomes a dead letter, still compressed. A codec that cannot be limited is accepted
only if `task_compression` or a task names it. Results are decompressed up to MAX_RESULT_SIZE regardless of the settings, because the
reader's settings may differ from the writer's.
"""

from __future__ import annotations

import bz2
import lzma
import zlib
from collections.abc import Callable
from functools import partial
from typing import Any
from weakref import WeakSet

from celery import Celery
from kombu import compression

from celery_platform._core import patches
from celery_platform._core.messages import MAX_DECOMPRESSED_SIZE

#: Untyped access to kombu's codec registry, and to the optional codec packages that it imported.
_kombu: Any = compression

#: Maximum bytes of a decompressed result. It is higher than for messages, because results are read on request, one at a time.
MAX_RESULT_SIZE = 256 * 2**20
#: Maximum bytes of a codec's working memory. The highest xz preset needs 65 MiB.
MAX_CODEC_MEMORY = 2**27

_apps: WeakSet[Celery] = WeakSet()


def install(app: Celery) -> None:
    """Limit decompression in this process. It affects every application in the process, so call it only in the deployment's services."""
    _apps.add(app)
    patches.MESSAGE_DECOMPRESS.apply(lambda _: _decompress_message)
    # Unlike codecs.decode, str() accepts only text encodings. It also rejects a number as a body, where bytes() would allocate that many.
    patches.CONTENT_DECODE.apply(lambda _: str)
    limit_result_size()


def _decompress_message(body: bytes, kind: str) -> Any:
    known = _kombu._aliases.get(kind, kind)
    if known in DECOMPRESSORS:
        return decompress(body, known, MAX_DECOMPRESSED_SIZE)
    used = [app.conf.task_compression for app in _apps] + [
        getattr(task, "compression", None) for app in _apps for task in app.tasks.values()
    ]
    if not any(known == _kombu._aliases.get(name, name) for name in used):
        raise ValueError(f"the message is compressed with {kind!r}, which this application does not use (see task_compression)")
    return _kombu.decompress(body, known)


def limit_result_size() -> None:
    """Limit the decompressed size of results in this process, and of messages if `install` has not been called."""
    for name in DECOMPRESSORS.keys() & _kombu._decoders.keys():
        _kombu.register(_kombu._encoders[name], partial(decompress, kind=name, most=MAX_RESULT_SIZE), name)


def decompress(data: bytes, kind: str, most: int) -> bytes:
    """Return the decompressed data. `kind` is a key of DECOMPRESSORS, and `most` is the limit in bytes.

    Raises:
        ValueError: if the data exceeds the limit or is truncated.
        The codec's errors: if the data is invalid.
    """
    parts, left = [], most
    while data:
        # One extra byte reveals that the limit is exceeded. It also avoids 0, which zlib treats as no limit.
        text, eof, data = DECOMPRESSORS[kind](data, left + 1)
        parts.append(text)
        left -= len(text)
        if left < 0:
            raise ValueError(f"the compressed data exceeds the size limit of {most} bytes when decompressed")
        if not eof:
            raise ValueError("the compressed data is truncated")
    return b"".join(parts)


def _decompressor(factory: Callable[[], Any]) -> Callable[[bytes, int], tuple[bytes, bool, bytes]]:
    """Return a function that returns at most `limit` bytes of a stream, whether the stream has ended, and the data that follows it."""

    def decompress_stream(data: bytes, limit: int) -> tuple[bytes, bool, bytes]:
        decompressor = factory()
        return decompressor.decompress(data, limit), decompressor.eof, decompressor.unused_data

    return decompress_stream


def _decompress_brotli(data: bytes, limit: int) -> tuple[bytes, bool, bytes]:
    decompressor = _kombu.brotli.Decompressor()
    # Before brotli 1.2 there is no limit parameter, and this raises TypeError.
    return decompressor.process(data, output_buffer_limit=limit), decompressor.is_finished(), b""


def _decompress_zstd(data: bytes, limit: int) -> tuple[bytes, bool, bytes]:
    # kombu imports Python's zstd module (a backport package before 3.14), or the zstandard package in kombu 5.4 and 5.5.
    decompressor = _kombu.zstd.ZstdDecompressor()
    if hasattr(decompressor, "stream_reader"):
        with decompressor.stream_reader(data) as reader:
            return reader.read(limit), not reader.read(1), b""
    return decompressor.decompress(data, limit), decompressor.eof, decompressor.unused_data


#: The codecs that can be limited, by kombu's content type.
DECOMPRESSORS = {
    "application/x-gzip": _decompressor(zlib.decompressobj),
    "application/x-bz2": _decompressor(bz2.BZ2Decompressor),
    "application/x-lzma": _decompressor(partial(lzma.LZMADecompressor, memlimit=MAX_CODEC_MEMORY)),
    "application/x-brotli": _decompress_brotli,
    "application/zstd": _decompress_zstd,
}
