"""Compressed messages and results, unpacked within bounds.

kombu unpacks a message when it arrives, by the header `compression` that its sender wrote, however large it becomes (kombu/message.py,
5.7.0): 1,364 bytes of bzip2 took 1.4 GB in a worker. Here a message is unpacked up to MOST bytes; a larger message becomes a dead
letter, as it came. A codec without such a bound is used only if `task_compression` or a task names it. Results are unpacked
whatever the settings are, since who reads them need not have those of who wrote them, up to MOST_RESULT.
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
from celery_platform.settings import Settings

#: The packages that kombu has found for its codecs, and its names for these.
_kombu: Any = compression

#: Bytes that a message may become: as many as RabbitMQ 4 takes of one that is not compressed (max_message_size).
MAX_MESSAGE_SIZE = 16 * 2**20
#: The same of a result. It is asked for, and one at a time.
MAX_RESULT_SIZE = 256 * 2**20
#: Bytes that a codec may take for itself; the highest preset of xz needs 65 MiB.
MAX_CODEC_MEMORY = 2**27

_apps: WeakSet[Celery] = WeakSet()


def install(app: Celery, _: Settings) -> None:
    """Bound what this process unpacks, which is a service of the site's: it refuses messages for any other application, too."""
    _apps.add(app)
    patches.MESSAGE_DECOMPRESS.apply(lambda _: _decompress_message)
    # Unlike codecs.decode, str() accepts only text encodings. It also rejects a number as a body, where bytes() would allocate that many.
    patches.CONTENT_DECODE.apply(lambda _: str)
    limit_result_size()


def _decompress_message(body: bytes, kind: str) -> Any:
    known = _kombu._aliases.get(kind, kind)
    if known in DECOMPRESSORS:
        return decompress(body, known, MAX_MESSAGE_SIZE)
    used = [app.conf.task_compression for app in _apps] + [
        getattr(task, "compression", None) for app in _apps for task in app.tasks.values()
    ]
    if not any(known == _kombu._aliases.get(name, name) for name in used):
        raise ValueError(f"the message is compressed with {kind!r}, which this application does not use (see task_compression)")
    return _kombu.decompress(body, known)


def limit_result_size() -> None:
    """Bound what this process unpacks of results, and of messages where nothing else does."""
    for name in DECOMPRESSORS.keys() & _kombu._decoders.keys():
        _kombu.register(_kombu._encoders[name], partial(decompress, kind=name, most=MAX_RESULT_SIZE), name)


def decompress(data: bytes, kind: str, most: int) -> bytes:
    """Return what was compressed.

    Raises:
        ValueError: if that is more than so many bytes, or was cut off.
        the errors of the codec, if it is something else.
    """
    parts = []
    while data:
        # One more than may be, by which too many are known. (For zlib, 0 is no bound.)
        text, has_ended, data = DECOMPRESSORS[kind](data, most + 1)
        parts.append(text)
        most -= len(text)
        if most < 0 or not has_ended:
            raise ValueError("the compressed data is truncated or exceeds the size limit when decompressed")
    return b"".join(parts)


def _decompressor(make: Callable[[], Any]) -> Callable[[bytes, int], tuple[bytes, bool, bytes]]:
    """Return a function that gives at most so many bytes of a stream, whether that was all of it, and what follows it."""

    def unpack_some(data: bytes, most: int) -> tuple[bytes, bool, bytes]:
        unpacker = make()
        return unpacker.decompress(data, most), unpacker.eof, unpacker.unused_data

    return unpack_some


def _decompress_brotli(data: bytes, most: int) -> tuple[bytes, bool, bytes]:
    unpacker = _kombu.brotli.Decompressor()
    # Before brotli 1.2 there is no bound, and this is a TypeError.
    return unpacker.process(data, output_buffer_limit=most), unpacker.is_finished(), b""


def _decompress_zstd(data: bytes, most: int) -> tuple[bytes, bool, bytes]:
    # As kombu imports it: Python's own, which is a package before 3.14, or for kombu 5.4 and 5.5 the package zstandard.
    unpacker = _kombu.zstd.ZstdDecompressor()
    if hasattr(unpacker, "stream_reader"):
        with unpacker.stream_reader(data) as reader:
            return reader.read(most), not reader.read(1), b""
    return unpacker.decompress(data, most), unpacker.eof, unpacker.unused_data


#: By kombu's names.
DECOMPRESSORS = {
    "application/x-gzip": _decompressor(zlib.decompressobj),
    "application/x-bz2": _decompressor(bz2.BZ2Decompressor),
    "application/x-lzma": _decompressor(partial(lzma.LZMADecompressor, memlimit=MAX_CODEC_MEMORY)),
    "application/x-brotli": _decompress_brotli,
    "application/zstd": _decompress_zstd,
}
