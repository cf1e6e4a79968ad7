"""Compressed messages and results, unpacked within bounds.

kombu unpacks a message when it arrives, by the header `compression` that its sender wrote, however large it becomes (kombu/message.py,
5.7.0): 1,364 bytes of bzip2 took 1.4 GB in a worker. Here a message is unpacked up to MOST bytes; a larger message becomes a dead
letter, as it came. A codec without such a bound is used only if `task_compression` or a task names it. Results are unpacked
whatever the settings are, since who reads them need not have those of who wrote them, up to MOST_RESULT.

Owns `decompress` in kombu/message.py, the decoders in kombu/compression.py, and `_decode` in kombu/serialization.py, which unpacks as
well: by the content encoding, for Python has codecs named bz2 and zlib. They can go when kombu has bounds.
"""

from __future__ import annotations

import bz2
import lzma
import zlib
from collections.abc import Callable
from functools import partial
from itertools import chain
from typing import Any

from celery import Celery
from kombu import compression, message, serialization

from celery_platform.settings import Settings

#: The packages that kombu has found for its codecs, and its names for these.
_kombu: Any = compression

#: Bytes that a message may become: as many as RabbitMQ 4 takes of one that is not compressed (max_message_size).
MOST = 16 * 2**20
#: The same of a result. It is asked for, and one at a time.
MOST_RESULT = 256 * 2**20
#: Bytes that a codec may take for itself; the highest preset of xz needs 65 MiB.
MOST_OF_CODEC = 2**27


def install(app: Celery, _: Settings) -> None:
    """Bound what this process unpacks, which is a service of the site's: it refuses messages for any other application, too."""

    def unpack_message(body: Any, kind: str) -> Any:
        known = _kombu._aliases.get(kind, kind)
        if known in UNPACKERS:
            return unpack(body, known, MOST)
        used = chain([app.conf.task_compression], (getattr(task, "compression", None) for task in app.tasks.values()))
        if not any(known == _kombu._aliases.get(name, name) for name in used):
            raise ValueError(f"the message is compressed with {kind!r}, which this application does not use (see task_compression)")
        return _kombu.decompress(body, known)

    message.decompress = unpack_message  # type: ignore[attr-defined]
    # For texts alone, unlike codecs.decode; and a number, which who writes to Redis can send as a body, is not that many bytes.
    serialization._decode = str  # type: ignore[assignment]
    bound_results()


def bound_results() -> None:
    """Bound what this process unpacks of results, and of messages where nothing else does."""
    for name in UNPACKERS.keys() & _kombu._decoders.keys():
        _kombu._decoders[name] = partial(unpack, kind=name, most=MOST_RESULT)


def unpack(data: bytes, kind: str, most: int) -> bytes:
    """Return what was compressed.

    Raises:
        ValueError: if that is more than so many bytes, or was cut off.
        the errors of the codec, if it is something else.
    """
    parts = []
    while data:
        # One more than may be, by which too many are known. (For zlib, 0 is no bound.)
        text, has_ended, data = UNPACKERS[kind](data, most + 1)
        parts.append(text)
        most -= len(text)
        if most < 0 or not has_ended:
            raise ValueError("the compressed data is truncated or exceeds the size limit when decompressed")
    return b"".join(parts)


def _unpacker(make: Callable[[], Any]) -> Callable[[bytes, int], tuple[bytes, bool, bytes]]:
    """Return a function that gives at most so many bytes of a stream, whether that was all of it, and what follows it."""

    def unpack_some(data: bytes, most: int) -> tuple[bytes, bool, bytes]:
        unpacker = make()
        return unpacker.decompress(data, most), unpacker.eof, unpacker.unused_data

    return unpack_some


def _unpack_brotli(data: bytes, most: int) -> tuple[bytes, bool, bytes]:
    unpacker = _kombu.brotli.Decompressor()
    # Before brotli 1.2 there is no bound, and this is a TypeError.
    return unpacker.process(data, output_buffer_limit=most), unpacker.is_finished(), b""


def _unpack_zstd(data: bytes, most: int) -> tuple[bytes, bool, bytes]:
    # As kombu imports it: Python's own, which is a package before 3.14, or for kombu 5.4 and 5.5 the package zstandard.
    unpacker = _kombu.zstd.ZstdDecompressor()
    if hasattr(unpacker, "stream_reader"):
        with unpacker.stream_reader(data) as reader:
            return reader.read(most), not reader.read(1), b""
    return unpacker.decompress(data, most), unpacker.eof, unpacker.unused_data


#: By kombu's names.
UNPACKERS = {
    "application/x-gzip": _unpacker(zlib.decompressobj),
    "application/x-bz2": _unpacker(bz2.BZ2Decompressor),
    "application/x-lzma": _unpacker(partial(lzma.LZMADecompressor, memlimit=MOST_OF_CODEC)),
    "application/x-brotli": _unpack_brotli,
    "application/zstd": _unpack_zstd,
}
